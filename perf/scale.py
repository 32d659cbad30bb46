#!/usr/bin/env python3
"""Measures three nodes with many topics. Each topic has two partitions with three replicas.

For each event it prints the CPU time of all nodes until they are idle again, the time until Metadata shows the result, the
leader elections, and the p99 of a bystander that produces to node 1 every 10 ms. A late request counts from its due time.
The run fails if a record is lost. 50,000 topics need about 6 GiB of memory.
"""

import argparse
import contextlib
import multiprocessing
import selectors
import statistics
import struct
import sys
import time
from collections.abc import Callable, Iterator
from multiprocessing.connection import Connection as Pipe
from pathlib import Path
from typing import NamedTuple

from launcher import PORT, Lab, Process, port_of
from wire import Connection

PORTS = {node: port_of(node) for node in (1, 2, 3)}
PARTITIONS = 2
PER_REQUEST = 500
BURST_CLIENTS = 600
PACE_SECONDS = 0.01
CHANGES = 15
ALL_TOPICS = struct.pack(">ib", -1, 0)


class Partition(NamedTuple):
    leader: int
    epoch: int
    preferred: int
    in_sync: int


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(items: list[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def call(node: int, key: int, version: int, body: bytes) -> memoryview:
    connection = Connection(PORTS[node], "")
    with connection.socket:
        connection.send(key, version, body)
        return connection.receive()


def partitions(node: int) -> dict[tuple[str, int], Partition]:
    """Reads a Metadata response of version 7."""
    response = call(node, 3, 7, ALL_TOPICS)
    at = 4

    def take(layout: str) -> tuple[int, ...]:
        nonlocal at
        values = struct.unpack_from(layout, response, at)
        at += struct.calcsize(layout)
        return values

    def text() -> str:
        length = max(take(">h")[0], 0)
        take(f"{length}x")
        return str(response[at - length : at], "ascii")

    for _ in range(take(">i")[0]):
        take("4x"), text(), take("4x"), text()
    text()
    found = {}
    for _ in range(take(">4xi")[0]):
        take("2x")
        name = text()
        for _ in range(take(">xi")[0]):
            number, leader, epoch, preferred, in_sync = take(">2xiii4xi8xi")
            take(f"{4 * take(f'>{4 * in_sync}xi')[0]}x")
            found[name, number] = Partition(leader, epoch, preferred, in_sync)
    return found


def create(names: list[str], layout: bytes = struct.pack(">ihi", PARTITIONS, 3, 0)) -> None:
    response = call(1, 19, 2, array([string(name) + layout + bytes(4) for name in names]) + struct.pack(">ib", 50_000, 0))
    # An error has a message.
    if len(response) != 8 + sum(len(name) + 6 for name in names):
        sys.exit(f"error: CreateTopics has failed: {bytes(response[:300])!r}")


def allow(names: list[str]) -> None:
    acls = [b"\2" + string(name) + b"\3" + string("User:reader") + string("*") + b"\3\3" for name in names]
    if call(1, 30, 1, array(acls))[8:10] != bytes(2):
        sys.exit("error: CreateAcls has failed")


def configure(names: list[str]) -> None:
    change = array([string("retention.ms") + b"\0" + string("999999999")])
    if call(1, 44, 0, array([b"\2" + string(name) + change for name in names]) + b"\0")[8:10] != bytes(2):
        sys.exit("error: IncrementalAlterConfigs has failed")


def burst() -> None:
    """Many clients request all metadata at the same time, and discard the responses."""
    buffer = bytearray(1 << 20)
    with contextlib.ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        clients = [Connection(PORTS[1], "") for _ in range(BURST_CLIENTS)]
        for client in clients:
            selector.register(stack.enter_context(client.socket), selectors.EVENT_READ, client)
            client.send(3, 7, ALL_TOPICS)
        left: dict[Connection, int] = {}
        while selector.get_map():
            for key, _ in selector.select(60) or sys.exit("error: no Metadata response in 60 s"):
                client = key.data
                if client not in left:
                    left[client] = int.from_bytes(client.read(4), "big")
                left[client] -= client.socket.recv_into(buffer) or sys.exit("error: the broker has closed a connection")
                if not left[client]:
                    selector.unregister(client.socket)


def stand_by(pipe: Pipe) -> None:
    """Produces until the pipe has a message, and then sends the latencies."""
    producer = Connection(PORTS[1], "bystander")
    latencies = []
    due = time.monotonic()
    while not pipe.poll(max(due - time.monotonic(), 0)):
        producer.send_batch(0, 1)
        if producer.produced():
            time.sleep(PACE_SECONDS)
            continue
        # All records that became due during the request would have gone into the next batch.
        while due <= (now := time.monotonic()):
            latencies.append(now - due)
            due += PACE_SECONDS
    pipe.send(latencies + [time.monotonic() - due])


class Cluster:
    def __init__(self, options: argparse.Namespace, stack: contextlib.ExitStack) -> None:
        self.options = options
        self.lab = Lab(options.binary, stack)
        self.nodes: dict[int, Process] = {}
        self.ended_cpu = 0.0
        for node in PORTS:
            self.start(node)
        self.lab.command(PORT, "topic create first --replication-factor 3")
        create(["bystander"], struct.pack(">ihiiiiii", -1, -1, 1, 0, 3, *PORTS))
        self.shown = self.wait_until_whole()

    def start(self, node: int) -> None:
        flags = f"--shards {self.options.shards} --acls-enabled true --super-users User:ANONYMOUS"
        self.nodes[node] = self.lab.peer(node, PORTS.values(), flags)

    def kill(self, node: int) -> None:
        before = self.cpu()
        process = self.nodes.pop(node)
        self.ended_cpu += before - self.cpu()
        process.stop()

    def cpu(self) -> float:
        # This is the id of a process's CPU clock, which is finer than /proc.
        return self.ended_cpu + sum(time.clock_gettime(~process.pid << 3 | 2) for process in self.nodes.values())

    def cores(self, seconds: float) -> float:
        """The load of one node during this time."""
        before = self.cpu()
        time.sleep(seconds)
        return (self.cpu() - before) / seconds / len(self.nodes)

    def resident_kib(self) -> float:
        texts = (Path(f"/proc/{process.pid}/status").read_text() for process in self.nodes.values())
        return statistics.mean(int(text.partition("RssAnon:")[2].split()[0]) for text in texts)

    def wait_until_whole(self) -> dict[tuple[str, int], Partition]:
        """Until all running nodes are in sync, and lead what they prefer."""
        deadline = time.monotonic() + self.options.limit
        while True:
            shown = partitions(2)
            unsettled = sum(
                partition.in_sync < len(self.nodes)
                or partition.leader not in self.nodes
                or (partition.preferred in self.nodes and partition.leader != partition.preferred)
                for partition in shown.values()
            )
            if not unsettled:
                return shown
            if time.monotonic() > deadline:
                sys.exit(f"error: {unsettled} partitions have not settled in {self.options.limit} s")
            time.sleep(0.5 + len(shown) / 30_000)

    @contextlib.contextmanager
    def event(self, name: str) -> Iterator[None]:
        ours, theirs = multiprocessing.Pipe()
        bystander = multiprocessing.Process(target=stand_by, args=(theirs,), daemon=True)
        bystander.start()
        theirs.close()
        cpu = self.cpu()
        began = time.monotonic()
        yield
        before = self.shown
        self.wait_until_whole()
        seconds = time.monotonic() - began
        while self.cores(1) > 0.1 and time.monotonic() < began + seconds + self.options.limit:
            pass
        cpu = self.cpu() - cpu
        ours.send(None)
        p99 = statistics.quantiles(ours.recv(), n=100, method="inclusive")[-1]
        bystander.join()
        self.shown = partitions(2)
        # A new partition needs one election.
        unelected = min(partition.epoch for partition in before.values()) - 1
        elections = sum(now.epoch - (before[key].epoch if key in before else unelected) for key, now in self.shown.items())
        print(f"  {name}: {cpu:.1f} CPU-s, {seconds:.1f} s, {elections:,} elections, bystander's p99 {1000 * p99:.0f} ms", flush=True)

    def price(self, name: str, change: Callable[[list[str]], None]) -> None:
        """The cost of one change, with the periodic work in the 100 ms after it."""
        costs = []
        for number in range(CHANGES):
            before = self.cpu()
            change([f"more-{number}"])
            time.sleep(0.1)
            costs.append(1000 * (self.cpu() - before))
        print(f"  one more {name}: median {statistics.median(costs):.1f} CPU-ms, mean {statistics.mean(costs):.1f}", flush=True)


def measure(cluster: Cluster, topics: int) -> None:
    names = [f"team.service.events-{number}" for number in range(topics)]
    requests = [names[first : first + PER_REQUEST] for first in range(0, topics, PER_REQUEST)]
    empty_kib = cluster.resident_kib()
    with cluster.event("creating all"):
        for some in requests:
            create(some)
    time.sleep(2)
    load = cluster.cores(cluster.options.idle)
    each_kib = (cluster.resident_kib() - empty_kib) / topics / PARTITIONS
    print(f"  idle: {100 * load:.1f}% of a core, {each_kib:.1f} KiB for each replica", flush=True)
    for some in requests:
        allow(some)
    for name, change in (("ACL", allow), ("topic", create), ("configuration", configure)):
        cluster.price(name, change)
    cluster.shown = cluster.wait_until_whole()
    written = names[::100]
    for name in written:
        Connection(PORTS[cluster.shown[name, 0].leader], name).produce([0], 1)
    with cluster.event(f"{BURST_CLIENTS} requests for all metadata"):
        burst()
    with cluster.event("failover after a kill"):
        cluster.kill(3)
    with cluster.event("restart"):
        cluster.start(3)
    for name in written:
        consumer = Connection(PORTS[cluster.shown[name, 0].leader], name)
        consumer.ask({0: 0}, has_session=False)
        if not consumer.fetched():
            sys.exit(f"error: {name} has lost its record")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary")
    parser.add_argument("topics", type=int, nargs="*", default=[500, 5_000, 50_000])
    parser.add_argument("--shards", type=int, default=1, help="of each node")
    parser.add_argument("--idle", type=float, default=15, help="the seconds for which the idle load is measured")
    parser.add_argument("--limit", type=float, default=300, help="the seconds in which the cluster must settle")
    options = parser.parse_args()
    for topics in options.topics:
        print(f"{topics:,} topics, {PARTITIONS * topics:,} partitions", flush=True)
        with contextlib.ExitStack() as stack:
            measure(Cluster(options, stack), topics)


if __name__ == "__main__":
    main()
