"""Records what three nodes of a broker show to clients through a stop, a kill, an isolation and the return from each.

Each fault hits one node, the victim. It leads the partitions `three`, `two-led` and `one`, and follows `two-followed`, which are named
after their number of replicas. Probes ask every node about them all the time, each on a connection of its own.
"""

import contextlib
import signal
import threading
import time

from kafka.protocol.admin import (
    CreateTopicsRequest,
    DescribeQuorumRequest,
    ElectLeadersRequest,
)
from kafka.protocol.consumer import (
    FetchRequest,
    ListOffsetsRequest,
    OffsetForLeaderEpochRequest,
)
from kafka.protocol.metadata import MetadataRequest
from kafka.protocol.producer import ProduceRequest
from kafka.record.memory_records import MemoryRecordsBuilder
from launcher import wait_until
from nodes import IDS, Connection, Nodes, ask, create_network, isolate

# The fault, and whether the victim is the controller.
FAULTS = [("stop", False), ("stop", True), ("kill", True), ("isolation", False), ("isolation", True)]
PROBES = ["Produce", "Fetch", "Fetch with the old epoch", "ListOffsets", "OffsetForLeaderEpoch"]
# The survivors get this long to serve all partitions again, and are then watched for a while more.
RECOVERY_SECONDS = 30
SETTLED_SECONDS = 8


def one_record():
    builder = MemoryRecordsBuilder(2, 0, 1024)
    builder.append(None, None, b"probe")
    builder.close()
    return bytes(builder.buffer())


class Recording:
    """`events` has the responses, each with the times of its request and of its arrival. `marks` has the times of the actions."""

    def __init__(self, nodes, fault, of_controller):
        self.nodes, self.fault = nodes, fault
        self.name = f"{fault} of {'the controller' if of_controller else 'a broker'}"
        controller = wait_until("there is a controller", self.controller, OSError, IndexError)
        self.victim = controller if of_controller else controller % 3 + 1
        self.survivors = [node for node in IDS if node != self.victim]
        first, second = self.survivors
        self.replicas = {"three": [self.victim, first, second], "two-led": [self.victim, first], "two-followed": [first, self.victim]}
        self.replicated = list(self.replicas)
        self.replicas["one"] = [self.victim]
        self.topics = {name: f"{name}.{self.name.replace(' ', '-')}" for name in self.replicas}
        self.events, self.marks, self.latest, self.done = [], {}, {}, threading.Event()

    def controller(self):
        topics = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
        return max(0, ask(1, DescribeQuorumRequest, 0, topics=topics).topics[0].partitions[0].leader_id)

    def run(self):
        wait_until("the cluster is formed", lambda: len(ask(1, MetadataRequest, 12, topics=[]).brokers) == len(IDS), OSError)
        wait_until("the topics are created", self.create_topics, OSError)
        threads = [self.watch(node, "Metadata", None) for node in IDS]
        wait_until("the preferred replicas lead", self.elect, OSError, KeyError)
        self.before = {name: self.latest[self.victim, "Metadata", name] for name in self.topics}
        threads += [self.watch(node, probe, name) for node in IDS for probe in PROBES for name in self.topics]
        wait_until("all partitions are served", lambda: self.is_served(self.topics), KeyError)
        time.sleep(2)
        self.marks["fault"] = time.monotonic()
        if self.fault == "isolation":
            isolate(self.victim, True)
        else:
            self.nodes.stop(self.victim, signal.SIGTERM if self.fault == "stop" else signal.SIGKILL)
        while time.monotonic() < self.marks["fault"] + RECOVERY_SECONDS and not self.has_recovered():
            time.sleep(0.1)
        self.marks["settled"] = time.monotonic()
        time.sleep(SETTLED_SECONDS)
        self.marks["return"] = time.monotonic()
        if self.fault == "isolation":
            isolate(self.victim, False)
        else:
            self.nodes.start(self.victim)
        wait_until("the victim leads again", lambda: self.elect() and self.is_served(self.topics), OSError, KeyError)
        self.marks["whole"] = time.monotonic()
        time.sleep(SETTLED_SECONDS)
        self.done.set()
        for thread in threads:
            thread.join()
        events = sorted(self.events, key=lambda event: event["at"])
        return {"name": self.name, "fault": self.fault, "victim": self.victim, "marks": self.marks, "events": events}

    def create_topics(self):
        topics = [
            {"name": self.topics[name], "num_partitions": -1, "replication_factor": -1, "configs": [],
             "assignments": [{"partition_index": 0, "broker_ids": replicas}]}
            for name, replicas in self.replicas.items()
        ]
        response = ask(1, CreateTopicsRequest, 4, topics=topics, timeout_ms=4000)
        return all(topic.error_code in (0, 36) for topic in response.topics)

    def views(self, nodes):
        return [(name, self.latest[node, "Metadata", name]) for node in nodes for name in self.topics]

    def is_whole(self):
        return all(
            view["leader"] == self.replicas[name][0] and set(view["isr"]) >= set(self.replicas[name]) and len(view["brokers"]) == 3
            for name, view in self.views(IDS)
        )

    def is_served(self, names):
        leaders = {name: self.latest[self.survivors[0], "Metadata", name]["leader"] for name in names}
        return all(self.latest[leader, "Produce", name]["error"] == 0 for name, leader in leaders.items())

    def has_recovered(self):
        with contextlib.suppress(KeyError):
            views = [view for name, view in self.views(self.survivors) if name in self.replicated]
            return all(self.victim not in view["brokers"] + view["isr"] for view in views) and self.is_served(self.replicated)

    def elect(self):
        """Returns the leaderships to the preferred replicas, which Kafka would do only after five minutes. True once they lead."""
        if all(self.victim in view["isr"] for _, view in self.views(self.survivors)) and not self.is_whole():
            partitions = [{"topic": topic, "partitions": [0]} for topic in self.topics.values()]
            ask(self.survivors[0], ElectLeadersRequest, 2, election_type=0, topic_partitions=partitions, timeout_ms=4000)
            time.sleep(1)
        return self.is_whole()

    def watch(self, node, probe, name):
        def note(sent, states):
            for partition, state in states.items():
                self.latest[node, probe, partition] = state
                self.events.append({"sent": sent, "at": time.monotonic(), "node": node, "probe": probe, "partition": partition, **state})

        def repeat():
            while not self.done.wait(0.05):
                sent = time.monotonic()
                try:
                    with Connection(node) as connection:
                        while not self.done.wait(0.25 if name else 0.025):
                            sent = time.monotonic()
                            note(sent, {name: self.probe(connection, probe, name)} if name else self.metadata(connection))
                except OSError as error:
                    outcome = {"error": "silent" if isinstance(error, TimeoutError) else "closed"}
                    note(sent, dict.fromkeys([name] if name else self.topics, outcome))
                    self.done.wait(0.1)

        thread = threading.Thread(target=repeat, daemon=True)
        thread.start()
        return thread

    def metadata(self, connection):
        names = {topic: name for name, topic in self.topics.items()}
        response = connection.ask(MetadataRequest, 12, topics=[{"name": topic} for topic in names], allow_auto_topic_creation=False)
        states = {}
        for topic in response.topics:
            brokers = sorted(broker.node_id for broker in response.brokers)
            state = states[names[topic.name]] = {"error": topic.error_code, "brokers": brokers, "controller": response.controller_id}
            for found in topic.partitions:
                state.update(error=topic.error_code or found.error_code, leader=found.leader_id, epoch=found.leader_epoch, id=topic.topic_id)
                state.update(isr=sorted(found.isr_nodes), offline=found.offline_replicas, replicas=found.replica_nodes)
        return states

    def probe(self, connection, probe, name):
        topic, before = self.topics[name], self.before[name]
        if probe == "ListOffsets":
            topics = [{"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": -1}]}]
            found = connection.ask(ListOffsetsRequest, 7, replica_id=-1, topics=topics).topics[0].partitions[0]
            return {"error": found.error_code, "offset": found.offset, "epoch": found.leader_epoch}
        if probe == "OffsetForLeaderEpoch":
            topics = [{"topic": topic, "partitions": [{"partition": 0, "current_leader_epoch": -1, "leader_epoch": before["epoch"]}]}]
            found = connection.ask(OffsetForLeaderEpochRequest, 4, replica_id=-1, topics=topics).topics[0].partitions[0]
            return {"error": found.error_code, "offset": found.end_offset, "epoch": found.leader_epoch}
        if probe == "Produce":
            topics = [{"name": topic, "partition_data": [{"index": 0, "records": one_record()}]}]
            response = connection.ask(ProduceRequest, 11, acks=-1, timeout_ms=3000, topic_data=topics)
            found = response.responses[0].partition_responses[0]
            offset = found.base_offset
        else:
            epoch = -1 if probe == "Fetch" else before["epoch"]
            partitions = [{"partition": 0, "current_leader_epoch": epoch, "fetch_offset": 0, "partition_max_bytes": 1}]
            response = connection.ask(FetchRequest, 16, max_wait_ms=0, topics=[{"topic_id": before["id"], "partitions": partitions}])
            found = response.responses[0].partitions[0]
            offset = found.high_watermark
        state = {"error": found.error_code, "offset": offset}
        if (hint := found.current_leader) and (hint.leader_id, hint.leader_epoch) != (-1, -1):
            state.update(leader=hint.leader_id, epoch=hint.leader_epoch, endpoints=[it.node_id for it in response.node_endpoints or []])
        return state


def record(program, directory):
    create_network()
    with Nodes(program, directory) as nodes:
        return [Recording(nodes, *fault).run() for fault in FAULTS]
