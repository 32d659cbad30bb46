"""The three nodes of one run, and what the run asks them."""

import collections
import subprocess
import urllib.request
from collections.abc import Iterable, Iterator
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from kafka.protocol.metadata import MetadataRequest
from launcher import LIMIT_SECONDS, Process, broker, wait_until
from nodes import IDS, PORT, Nodes, address, ask

BROKERS = ",".join(f"{address(node)}:{PORT}" for node in IDS)
TOPICS = TROUBLED, HEALTHY = "troubled", "healthy"
# No trouble affects this node or its disk.
WITNESS = 3


class Cluster(Nodes):
    """Each node has its data directory on the disk that the caller mounts at `directory`/ID. `settings` become flags."""

    def __init__(self, binary: str, directory: Path, settings: dict[str, str]) -> None:
        super().__init__(binary, directory)
        self.settings = {
            "peers": ",".join(f"{node}@{address(node)}:{PORT}" for node in IDS),
            "shards": "1",
            "wal-budget-bytes": "64MiB",
            "cache-memory-bytes": "32MiB",
            "disk-reserve-bytes": "0",
            "offsets-topic-num-partitions": "1",
            "transaction-state-log-num-partitions": "1",
            **settings,
        }

    def start_chronik(self, node: int, prefix: list[str], data: Path, log: Path) -> Process:
        settings = {**self.settings, "node-id": node, "advertised-addr": address(node), "data-dir": data / "data"}
        return broker(self.program, *(f"--{name}={value}" for name, value in settings.items()), prefix=prefix, log=log)

    def must_run(self) -> None:
        for process in self.processes.values():
            process.must_run()

    def await_formed(self) -> None:
        def is_formed() -> bool:
            self.must_run()
            return all(len(ask(node, MetadataRequest, 12, topics=[]).brokers) == len(IDS) for node in IDS)

        wait_until("the cluster is formed", is_formed, OSError)

    def command(self, *arguments: str) -> None:
        command = [self.program, *arguments, "-b", f"{address(WITNESS)}:{PORT}"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=LIMIT_SECONDS)


def create_topic(name: str, replicas: Iterable[int], config: dict[str, str], partitions: int = 1) -> None:
    """The first replica is the preferred leader."""
    admin = AdminClient({"bootstrap.servers": BROKERS})
    topic = NewTopic(name, partitions, replica_assignment=[list(replicas)] * partitions, config=config)
    wait_until(f"the topic {name} is created", lambda: admin.create_topics([topic])[name].result() is None, KafkaException)


def leadership(topic: str) -> tuple[int, int]:
    """The leader of the first partition, and its epoch."""
    response = ask(WITNESS, MetadataRequest, 12, topics=[{"name": topic}], allow_auto_topic_creation=False)
    partition = response.topics[0].partitions[0]
    return partition.leader_id, partition.leader_epoch


def metric(name: str, *labels: str, nodes: Iterable[int] = IDS) -> float:
    """The sum of the samples that have all these texts in their labels."""
    return sum(value for series, value in samples(name, nodes) if all(label in series for label in labels))


def refusals() -> dict[str, int]:
    """How many batches of any client got NOT_ENOUGH_REPLICAS, by cause."""
    counts: collections.Counter[str] = collections.Counter()
    for series, value in samples("chronik_produce_refusals_total", IDS):
        counts[series.split('"')[1]] += int(value)
    return dict(+counts)


def samples(name: str, nodes: Iterable[int]) -> Iterator[tuple[str, float]]:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for node in nodes:
        with opener.open(f"http://{address(node)}:{PORT}/metrics", timeout=LIMIT_SECONDS) as response:
            for line in response.read().decode().splitlines():
                if line.startswith((f"{name} ", f"{name}{{")):
                    series, value = line.rsplit(" ", 1)
                    yield series, float(value)
