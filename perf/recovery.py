#!/usr/bin/env python3
"""Measures a Chronik node that returns after `kill -9`, on a capped volume. Batches have 16 KB.

restart   the time until every partition has acknowledged a record, the memory then, and the rate of reads from disk
catch-up  the rate at which one of three nodes replicates the records that it has missed

The records are written without the caps. The requirements are those of writes.py, but a volume has twice --gibibytes and 6 GiB more.
SCALE=0.01 writes fewer records, to try the script.
"""

import argparse
import contextlib
import json
import select
import sys
import time
from pathlib import Path

from launcher import PORT, Lab, Process, port_of
from queues import SCALE
from reads import BATCH_RECORDS, Results
from volume import Volume
from wire import MIB, Connection, batch
from writes import Load, Row, main, start_chronik

BATCH_BYTES = BATCH_RECORDS * 1024
READ_SECONDS = 10
LIMIT_SECONDS = 1800


class Cluster:
    """Nodes that all have the topic `load`. Only the last one has a volume."""

    def __init__(self, options: argparse.Namespace, subject: str, nodes: int, stack: contextlib.ExitStack) -> None:
        binary, _, flags = subject.partition(" ")
        self.options = options
        self.flags = f"--shards {options.shards} {flags}"
        self.lab = Lab(binary, stack)
        self.ports = [port_of(node) for node in range(1, nodes + 1)]
        self.volume = Volume(Path(self.lab.directory, str(nodes)), options.file_system, stack, 2 * options.gibibytes + 6)
        *_, self.last = (self.start(node) for node in range(1, nodes + 1))
        self.lab.command(PORT, f"topic create load --partitions {options.partitions} --replication-factor {nodes}")
        self.await_replicas()

    def start(self, node: int) -> Process:
        return start_chronik(self.lab, self.flags, node, self.ports)

    def await_replicas(self) -> None:
        deadline = time.monotonic() + LIMIT_SECONDS
        while time.monotonic() < deadline:
            described = json.loads(self.lab.command(PORT, "topic describe load --output json"))
            if all(len(it["isr"]) == len(self.ports) for it in described["topics"][0]["partitions"]):
                return
            time.sleep(0.2)
        sys.exit(f"error: the replicas are not in sync after {LIMIT_SECONDS} s")

    def fill(self, ports: list[int], gibibytes: int) -> int:
        """Returns the acknowledged bytes. The load is that of writes.py's rows `many` and `wide`."""
        partitions = self.options.partitions
        load = Load(Row(partitions, BATCH_RECORDS, 5 if partitions < 100 else 1), ports, [1] * partitions)
        deadline = time.monotonic() + LIMIT_SECONDS
        stored = 0
        while stored < (gibibytes << 30) * SCALE:
            if time.monotonic() > deadline:
                sys.exit(f"error: only {stored} bytes were acknowledged in {LIMIT_SECONDS} s")
            stored += len(load.run(0.1)) * BATCH_BYTES
        return stored

    def restart(self) -> float:
        """Returns the time at which it began."""
        self.volume.cap(self.options.megabytes, self.options.iops)
        began = time.monotonic()
        self.last = self.start(len(self.ports))
        return began


def read_rates(volume: Volume, partitions: int, most_bytes: int) -> Results:
    """Reads with one connection for each partition."""
    consumers = {Connection(PORT, "load"): partition for partition in range(partitions)}
    offsets = [0] * partitions
    reads, read_bytes = volume.read()
    began = time.monotonic()
    for consumer, partition in consumers.items():
        consumer.ask({partition: 0})
    while sum(offsets) * 1024 < most_bytes and time.monotonic() < began + READ_SECONDS:
        for consumer in select.select([*consumers], [], [], 1)[0]:
            partition = consumers[consumer]
            offsets[partition] += consumer.fetched() // len(batch(BATCH_RECORDS)) * BATCH_RECORDS
            consumer.ask({partition: offsets[partition]})
    seconds = time.monotonic() - began
    return {
        "MB/s read": sum(offsets) * 1024 / MIB / seconds,
        "disk reads per second": (volume.read()[0] - reads) / seconds,
        "MB/s from the disk": (volume.read()[1] - read_bytes) / MIB / seconds,
    }


def restart(options: argparse.Namespace, subjects: dict[str, str], name: str) -> Results:
    with contextlib.ExitStack() as stack:
        cluster = Cluster(options, subjects[name], 1, stack)
        stored = cluster.fill(cluster.ports, options.gibibytes)
        cluster.last.stop()
        kept = {it.st_ino: it.st_size for it in map(Path.stat, Path(cluster.lab.directory).rglob("*.kept"))}
        _, read_bytes = cluster.volume.read()
        began = cluster.restart()
        while True:
            try:
                Connection(PORT, "load").produce([*range(options.partitions)], 1)
                break
            except ConnectionError as error:
                if cluster.last.poll() is not None or time.monotonic() > began + LIMIT_SECONDS:
                    sys.exit(f"error: {name} does not serve after its restart: {error}")
                time.sleep(0.01)
        seconds = time.monotonic() - began
        replayed = (cluster.volume.read()[1] - read_bytes) / MIB
        resident = int(Path(f"/proc/{cluster.last.pid}/status").read_text().split("VmRSS:")[1].split()[0])
        # The flush of the replayed records must not slow down the reads.
        time.sleep(8)
        rates = read_rates(cluster.volume, options.partitions, stored // 2)
        return {"GiB kept": sum(kept.values()) / 2**30, "seconds": seconds, "MB read until then": replayed, "resident MiB": resident / 1024, **rates}


def catch_up(options: argparse.Namespace, subjects: dict[str, str], name: str) -> Results:
    with contextlib.ExitStack() as stack:
        cluster = Cluster(options, subjects[name], 3, stack)
        # A new node writes its WAL files once before it uses them.
        cluster.fill(cluster.ports, 1)
        written = 0
        while (now := cluster.volume.written()[1]) > written + MIB:
            written = now
            time.sleep(2)
        cluster.last.stop()
        missed = cluster.fill(cluster.ports[:-1], options.gibibytes)
        _, written = cluster.volume.written()
        began = cluster.restart()
        cluster.await_replicas()
        return {"MB/s": missed / MIB / (time.monotonic() - began), "bytes written per byte": (cluster.volume.written()[1] - written) / missed}


if __name__ == "__main__":
    main(__doc__, {"restart": restart, "catch-up": catch_up}, gibibytes=2, partitions=16)
