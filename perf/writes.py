#!/usr/bin/env python3
"""Measures producers with acks=all. Each node has its own capped volume.

one    one producer with batches of 16 KB, five in flight
many   16 such producers and partitions
wide   500 producers and partitions, one batch in flight for each
slow   1,000 partitions get 5,000 records of 1 KB a second

The last subject may be kafka=KAFKA_LIB.
Retention keeps about 2 GiB. Each turn has new brokers and volumes, and Kafka first warms up without the caps.
Needs root, Linux 6.2, xfsprogs, the blkio controller of cgroup v1, and 10 GiB in TMPDIR for each node.
"""

import argparse
import collections
import contextlib
import functools
import json
import os
import select
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NamedTuple

from launcher import PORT, Lab, Process, peers, port_of
from queues import KAFKA_WARM_UP_SECONDS, cpu_seconds, summary
from reads import Results, isolate, p99
from volume import FORMAT, THROTTLE, Volume
from wire import MIB, Connection

RETAINED_BYTES = 2 << 30
NOT_LEADER = (3, 6)
NO_ROOM = (7, 19, 20)


class Row(NamedTuple):
    partitions: int
    batch_records: int
    in_flight: int = 0
    requests_per_second: int = 0


ROWS = {"one": Row(1, 15, 5), "many": Row(16, 15, 5), "wide": Row(500, 15, 1), "slow": Row(1000, 1, requests_per_second=5000)}


class Load:
    """One connection for each partition, which tries the next node if its own does not lead."""

    def __init__(self, row: Row, ports: list[int], leaders: list[int]) -> None:
        self.row = row
        self.ports = ports
        self.poller = select.epoll()
        self.connections: dict[int, Connection] = {}
        self.partitions: dict[int, int] = {}
        self.sent_at: dict[int, collections.deque[float]] = {}
        for partition, leader in enumerate(leaders):
            self.connect(partition, leader - 1)

    def connect(self, partition: int, node: int) -> None:
        connection = self.connections[partition] = Connection(self.ports[node % len(self.ports)], "load")
        self.partitions[connection.fileno()] = partition
        self.poller.register(connection, select.EPOLLIN)
        self.sent_at[partition] = collections.deque()
        for _ in range(self.row.in_flight):
            self.send(partition, time.monotonic())

    def send(self, partition: int, due: float) -> None:
        self.sent_at[partition].append(due)
        self.connections[partition].send_batch(partition, self.row.batch_records)

    def run(self, seconds: float) -> list[float]:
        """The milliseconds of each acknowledged batch, from the time at which it was due."""
        began = time.monotonic()
        delays = []
        paced = 0
        while (now := time.monotonic()) < began + seconds:
            while paced < (now - began) * self.row.requests_per_second:
                self.send(paced % self.row.partitions, began + paced / self.row.requests_per_second)
                paced += 1
            for partition in [self.partitions[descriptor] for descriptor, _ in self.poller.poll(0.001)]:
                code = self.connections[partition].produced()
                due = self.sent_at[partition].popleft()
                if code in NOT_LEADER:
                    with self.connections[partition].socket as old:
                        self.connect(partition, self.ports.index(old.getpeername()[1]) + 1)
                    continue
                if code == 0:
                    delays.append((time.monotonic() - due) * 1000)
                elif code not in NO_ROOM:
                    sys.exit(f"error: Produce has failed with {code}")
                if self.row.in_flight:
                    self.send(partition, time.monotonic())
        return delays


def start_kafka(lab: Lab, lib: str, node: int, ports: list[int]) -> Process:
    voters = ",".join(f"{number}@127.0.0.1:{port + 1}" for number, port in enumerate(ports, 1))
    settings = f"""process.roles=broker,controller node.id={node} controller.quorum.voters={voters} controller.listener.names=CONTROLLER
        listeners=PLAINTEXT://127.0.0.1:{ports[node - 1]},CONTROLLER://127.0.0.1:{ports[node - 1] + 1} log.dirs={lab.directory}/{node}/data
        log.retention.check.interval.ms=1000 log.segment.delete.delay.ms=0 log.initial.task.delay.ms=0"""
    properties = Path(lab.directory, f"{node}.properties")
    properties.write_text("\n".join(settings.split()))
    java = ["java", "-Xms1G", "-Xmx1G", "-cp", f"{lib}/*"]
    subprocess.check_output([*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties], stderr=subprocess.STDOUT)
    return lab.start([*java, "kafka.Kafka", str(properties)])


def start_chronik(lab: Lab, flags: str, node: int, ports: list[int]) -> Process:
    flags += f" --peers {peers(ports)}" if len(ports) > 1 else f" --kafka-port {PORT} --advertised-addr 127.0.0.1"
    return lab.broker(f"--data-dir {lab.directory}/{node}/data --node-id {node} --log-retention-check-interval-ms 1000 {flags}")


def turn(row: Row, options: argparse.Namespace, subjects: dict[str, str], name: str) -> Results:
    is_kafka = name == "kafka"
    # The first binary also creates Kafka's topic.
    binary, _, flags = (next(iter(subjects.values())) if is_kafka else subjects[name]).partition(" ")
    nodes = range(1, options.nodes + 1)
    ports = [port_of(node) for node in nodes]
    with contextlib.ExitStack() as stack:
        lab = Lab(binary, stack)
        volumes = [Volume(Path(lab.directory, str(node)), options.file_system, stack) for node in nodes]
        start, settings = (start_kafka, subjects[name]) if is_kafka else (start_chronik, f"--shards {options.shards} {flags}")
        pids = [start(lab, settings, node, ports).pid for node in nodes]
        lab.await_serving(*ports)
        sizes = " ".join(f"--config {it}.bytes={RETAINED_BYTES // row.partitions * 2 // 3}" for it in ("retention", "segment"))
        lab.command(PORT, f"topic create load --partitions {row.partitions} --replication-factor {options.nodes} {sizes}")
        described = json.loads(lab.command(PORT, "topic describe load --output json"))
        load = Load(row, ports, [it["replicas"][0] for it in described["topics"][0]["partitions"]])
        load.run(KAFKA_WARM_UP_SECONDS if is_kafka else options.seconds / 6)
        os.sync()
        for volume in volumes:
            volume.cap(options.megabytes, options.iops)
        load.run(options.seconds / 3)

        def counters() -> list[float]:
            return [time.monotonic(), sum(map(cpu_seconds, pids)), *map(sum, zip(*(it.written() for it in volumes)))]

        before = counters()
        delays = load.run(options.seconds) or sys.exit(f"error: {name} has acknowledged nothing")
        seconds, cpu, operations, written = (new - old for new, old in zip(counters(), before))
    payload = len(delays) * row.batch_records * 1024
    return {
        "MB/s": payload / MIB / seconds,
        "p99 ms": p99(iter(delays)),
        "CPU-s/GB": cpu / payload * 2**30,
        "bytes written per byte and node": written / payload / options.nodes,
        "writes per second and node": operations / seconds / options.nodes,
    }


def main(usage: str, known: Mapping[str, Callable[[argparse.Namespace, dict[str, str], str], Results]], **counts: int) -> None:
    """`counts` are further flags with their defaults."""
    counts.update(shards=1, turns=3)
    parser = argparse.ArgumentParser(description=usage, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", metavar="ROW,ROW…")
    parser.add_argument("subjects", nargs="+", metavar="SUBJECT", help="NAME=BINARY or 'NAME=BINARY FLAG…'")
    parser.add_argument("--file-system", choices=FORMAT, default="xfs")
    for flag, default in ("megabytes", 100), ("iops", 3000):
        parser.add_argument(f"--{flag}", type=int, default=default, help=f"the cap per second, or 0 for none (default: {default})")
    for flag, default in counts.items():
        parser.add_argument(f"--{flag}", type=int, default=default, help=f"default: {default}")
    options = parser.parse_args()
    rows = options.rows.split(",")
    subjects = {name: value for name, _, value in (it.partition("=") for it in options.subjects)}
    if not (set(rows) <= known.keys() and all(subjects.values())) or next(iter(subjects)) == "kafka":
        parser.error(f"expected rows from {', '.join(known)}, and then NAME=BINARY")
    if min(getattr(options, it) for it in counts) < 1 or min(options.megabytes, options.iops) < 0:
        parser.error("the caps must be at least 0, and the other numbers at least 1")
    if not os.access(THROTTLE, os.W_OK) or ":blkio:/\n" not in Path("/proc/self/cgroup").read_text():
        parser.error(f"run this as root, in the root group of {THROTTLE} (cgroup v1)")
    isolate()
    for row in rows:
        turns = [{name: known[row](options, subjects, name) for name in subjects} for _ in range(options.turns)]
        for name in subjects:
            for result in turns[0][name]:
                print(f"{row}, {name}, {result}: {summary([it[name][result] for it in turns], 2)}", flush=True)


if __name__ == "__main__":
    main(__doc__, {name: functools.partial(turn, row) for name, row in ROWS.items()}, nodes=1, seconds=60)
