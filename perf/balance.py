#!/usr/bin/env python3
"""Measures the balancer: a fourth node joins three under load, with `auto.balance.enable`.

Each partition has three replicas and its own producer. Their rates, and the records that they begin with, differ by up to four times.
Latency counts from the time at which a batch was due. The run fails if the cluster does not settle, or if a record is lost.
"""

import argparse
import contextlib
import itertools
import json
import statistics
import sys
import threading
import time
import urllib.request
from typing import Any

from launcher import PORT, Lab, port_of
from wire import Connection, batch

PORTS = {node: port_of(node) for node in (1, 2, 3, 4)}
TOPIC = "load"
BATCH_RECORDS = 16
SETTLE_SECONDS = 600
CALM_SECONDS = 14


class Producer(threading.Thread):
    def __init__(self, partition: int, is_done: threading.Event) -> None:
        super().__init__(daemon=True)
        self.partition = partition
        self.weight = 1 + partition * 7 % 11 * 0.3
        self.is_done = is_done
        self.connections: dict[int, Connection] = {}
        self.node = 1
        self.records = 0
        self.latencies: list[tuple[float, float]] = []

    def write(self) -> None:
        """Tries the nodes in turn, until the leader acknowledges the batch."""
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                if self.node not in self.connections:
                    self.connections[self.node] = Connection(PORTS[self.node], TOPIC)
                self.connections[self.node].send_batch(self.partition, BATCH_RECORDS)
                if not self.connections[self.node].produced():
                    self.records += BATCH_RECORDS
                    return
            self.node = self.node % len(PORTS) + 1
            time.sleep(0.002)

    def run(self) -> None:
        due = time.monotonic() + self.partition * 0.037
        while not self.is_done.wait(max(due - time.monotonic(), 0)):
            self.write()
            self.latencies.append((due, time.monotonic() - due))
            due += 0.5 / self.weight


def get(path: str) -> Any:
    with urllib.request.urlopen(f"http://127.0.0.1:{PORT}{path}", timeout=30) as response:
        return json.load(response)


def partitions(lab: Lab) -> Any:
    return json.loads(lab.command(PORT, f"topic describe {TOPIC} --output json"))["topics"][0]["partitions"]


def settle(lab: Lab, calm_seconds: float = CALM_SECONDS) -> int:
    """Waits until the balancer has had nothing to do for a while, and returns the number of replicas that it has created."""
    deadline = time.monotonic() + SETTLE_SECONDS
    busy_at = time.monotonic()
    replicas: list[set[tuple[int, int]]] = []
    while time.monotonic() < busy_at + calm_seconds:
        replicas.append({(number, node) for number, partition in enumerate(partitions(lab)) for node in partition["replicas"]})
        status = get("/cluster/balancer")
        if status["state"] not in ("balanced", "limited"):
            busy_at = time.monotonic()
        if busy_at > deadline:
            sys.exit(f"error: the cluster has not settled: {status}")
        time.sleep(2)
    return sum(len(after - before) for before, after in itertools.pairwise(replicas))


def count_records(leader: int, partition: int) -> int:
    """Reads a partition to its end."""
    consumer = Connection(PORTS[leader], TOPIC)
    offset = 0
    while True:
        consumer.ask({partition: offset}, has_session=False)
        if not (size := consumer.fetched()):
            return offset
        offset += size // len(batch(BATCH_RECORDS)) * BATCH_RECORDS


def deviation(amounts: list[float]) -> str:
    return f"{max(abs(amount / statistics.mean(amounts) - 1) for amount in amounts):.0%}"


def main(lab: Lab, options: argparse.Namespace) -> None:
    def start(node: int) -> None:
        lab.join(node, "--shards 1 --wal-budget-bytes 128MiB --auto-balance-enable true")

    for node in 1, 2, 3:
        start(node)
    lab.command(PORT, f"topic create {TOPIC} --partitions {options.partitions} --replication-factor 3")
    is_done = threading.Event()
    producers = [Producer(partition, is_done) for partition in range(options.partitions)]
    for producer in producers:
        for _ in range(round(options.mebibytes * 1024 / BATCH_RECORDS * producer.weight)):
            producer.write()
    for producer in producers:
        producer.start()
    settle(lab)
    quiet_from = time.monotonic()
    # The same requests run meanwhile as during the moves.
    settle(lab, options.seconds)
    joined = time.monotonic()
    start(4)
    copies = settle(lab)
    settled = time.monotonic() - CALM_SECONDS
    if not all(producer.is_alive() for producer in producers):
        sys.exit("error: a producer has failed")
    # Reading the records is traffic, for which leaders would move.
    lab.command(PORT, "broker config set auto.balance.enable=false")
    is_done.set()
    for producer in producers:
        producer.join()
    placed = list(zip(producers, partitions(lab)))
    for producer, partition in placed:
        if (read := count_records(partition["leader"], producer.partition)) < producer.records:
            sys.exit(f"error: partition {producer.partition} has {read} of {producer.records} records")
    if not copies:
        sys.exit("error: the new node has stayed empty")

    def p99(since: float, until: float) -> float:
        times = [time for producer in producers for due, time in producer.latencies if since <= due < until]
        return 1000 * statistics.quantiles(times, n=100)[-1]

    held = [[producer for producer, partition in placed if node in partition["replicas"]] for node in PORTS]
    led = [sum(producer.weight for producer, partition in placed if partition["leader"] == node) for node in PORTS]
    print(f"settled after {settled - joined:.0f} s, with {copies} copies; a quarter of the replicas is {options.partitions * 3 / 4:.0f}")
    print(f"furthest from even: replicas {deviation([len(some) for some in held])}, leader traffic {deviation(led)},", end=" ")
    print(f"bytes {deviation([sum(producer.records for producer in some) for some in held])}")
    print(f"p99 before {p99(quiet_from, joined):.1f} ms, meanwhile {p99(joined, settled):.1f} ms; no record is lost")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("--seconds", type=int, default=60, help="of load before the node joins")
    parser.add_argument("--partitions", type=int, default=36)
    parser.add_argument("--mebibytes", type=float, default=8, help="that the smallest partition begins with")
    arguments = parser.parse_args()
    with contextlib.ExitStack() as stack:
        main(Lab(arguments.binary, stack), arguments)
