#!/usr/bin/env python3
"""Measures what a record costs in a share group with key ordering, on one node at 127.0.0.1.

    perf/ordering.py BINARY turns       bytes sent and CPU time for each record of 256 B, by batch size, codec and keys
    perf/ordering.py BINARY backlog     bytes written and CPU time for each acknowledgement, with 1,000 and 100,000 waiting records

SCALE=0.01 shortens both, to try the script.
"""

import contextlib
import gzip
import itertools
import random
import struct
import sys
import time
import urllib.request
from collections.abc import Callable, Iterable
from pathlib import Path

from launcher import PORT, Lab
from queues import SCALE, SHARE_FLAGS, TURNS, Worker, summary, text, varint

RECORDS = max(200, int(20_000 * SCALE))
# Records in a batch of the default size: 1 MB in librdkafka, and 16 KB in Java.
BATCHES = {"librdkafka": 3_600, "Java": 60}
KEYS: dict[str, Callable[[], Iterable[int]]] = {
    "all different": lambda: range(RECORDS),
    "uniform": lambda: random.choices(range(1000), k=RECORDS),
    "Zipf": lambda: random.choices(range(1000), [1 / rank for rank in range(1, 1001)], k=RECORDS),
    "bursts of 20": lambda: (number // 20 for number in range(RECORDS)),
}
WORKERS = 4
STALL_SECONDS = 30


def crc_of_byte(crc: int) -> int:
    for _ in range(8):
        crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc


CRC_TABLE = [crc_of_byte(byte) for byte in range(256)]


def batch(keys: list[int], value_bytes: int, codec: str) -> bytes:
    """The values compress to about half."""
    def sized(data: bytes) -> bytes:
        return varint(2 * len(data)) + data

    values = (random.randbytes(value_bytes // 2).hex().encode() for _ in keys)
    records = b"".join(sized(b"\0\0" + varint(2 * at) + sized(b"%d" % key) + sized(next(values)) + b"\0") for at, key in enumerate(keys))
    now = int(time.time() * 1000)
    covered = struct.pack(">hiqqqhii", codec == "gzip", len(keys) - 1, now, now, -1, -1, -1, len(keys))
    covered += gzip.compress(records) if codec == "gzip" else records
    crc = 0xFFFFFFFF
    for byte in covered:
        crc = crc >> 8 ^ CRC_TABLE[(crc ^ byte) & 0xFF]
    return struct.pack(">qiibI", 0, len(covered) + 9, -1, 2, crc ^ 0xFFFFFFFF) + covered


class Node:
    def __init__(self, lab: Lab) -> None:
        self.lab, self.groups = lab, itertools.count()
        self.pid = lab.single(0, PORT, f"--admin-port {PORT + 1} --shards 1 {SHARE_FLAGS}").pid
        lab.command(PORT, "topic create jobs --partitions 1")

    def produce(self, keys: Iterable[int], each: int, value_bytes: int, codec: str = "none") -> None:
        client, rest = Worker(PORT), iter(keys)
        while some := list(itertools.islice(rest, each)):
            data = batch(some, value_bytes, codec)
            head = b"\0" + struct.pack(">hi", -1, 30_000) + b"\2" + text("jobs") + b"\2" + bytes(4)
            response = client.call(0, 9, head + varint(len(data) + 1) + data + bytes(3)).read()
            if response.partition(text("jobs"))[2][5:7] != bytes(2):
                sys.exit(f"error: the broker has refused a batch: {response!r}")

    def group(self, is_ordered: bool) -> str:
        """It starts at the end of the topic."""
        name = f"group-{next(self.groups)}"
        self.lab.command(PORT, f"group reset-offsets {name} --share-group --topic jobs --to-latest")
        self.lab.command(PORT, f"group config {name} share.key.ordering.enable={str(is_ordered).lower()} share.record.lock.duration.ms=60000")
        return name

    def cpu_us(self) -> float:
        return sum(int(it.read_text().split()[0]) for it in Path(f"/proc/{self.pid}/task").glob("*/schedstat")) / 1000

    def written_bytes(self) -> float:
        with urllib.request.urlopen(f"http://127.0.0.1:{PORT + 1}/metrics") as page:
            lines = page.read().decode().splitlines()
        return sum(float(it.split()[-1]) for it in lines if it.startswith(("chronik_wal_body_bytes_total", "chronik_staged_bytes_total")))


def finish(workers: list[Worker], records: int) -> None:
    """The workers take turns. Each accepts its records before the next one fetches."""
    progress_at = time.monotonic()
    for worker in itertools.cycle(workers):
        if held := worker.fetch([]):
            worker.fetch(held, most=0)
            records, progress_at = records - len(held), time.monotonic()
        if records <= 0:
            return
        if time.monotonic() > progress_at + STALL_SECONDS:
            sys.exit(f"error: {records} records were not delivered")


def turns(node: Node) -> None:
    def cost(group: str) -> tuple[float, float]:
        workers, before = [Worker(PORT, group, str(number)) for number in range(WORKERS)], node.cpu_us()
        finish(workers, RECORDS)
        return sum(it.received_bytes for it in workers) / RECORDS, (node.cpu_us() - before) / RECORDS

    print("batches of, codec, keys: bytes for each record, ratio to an unordered group without compression; CPU µs for each record")
    for client, each in BATCHES.items():
        group = node.group(is_ordered=False)
        node.produce(range(RECORDS), each, 256)
        # Like Kafka's clients by default, these workers take whole batches.
        workers = [Worker(PORT, group, is_exact=False)]
        finish(workers, RECORDS)
        usual = workers[0].received_bytes / RECORDS
        for codec, (name, keys) in itertools.product(("none", "gzip"), KEYS.items()):
            group = node.group(is_ordered=True)
            node.produce(keys(), each, 256, codec)
            sent, cpu = cost(group)
            print(f"{client}, {codec}, {name}: {sent:,.0f} B, {sent / usual:.2f}; {cpu:.1f} µs", flush=True)


def backlog(node: Node) -> None:
    def cost(waiting: int, count: int) -> tuple[float, float]:
        """One key is stuck while other keys pass. Each fourth record is its own. Then it catches up."""
        group = node.group(is_ordered=True)
        slow, other = Worker(PORT, group, "slow"), Worker(PORT, group, "other")
        node.produce([0], 1, 8)
        while not (held := slow.fetch([])):
            pass
        node.produce((number % 4 and number for number in range(4 * waiting)), 1000, 8)
        finish([other], 3 * waiting)
        written, cpu = node.written_bytes(), node.cpu_us()
        for _ in range(count):
            held = slow.fetch(held)
            while not held:
                held = slow.fetch([])
        cpu = node.cpu_us() - cpu
        return (node.written_bytes() - written) / count, cpu / count

    # The longer run includes full states.
    sizes = [(max(40, int(waiting * SCALE)), max(20, int(count * SCALE))) for waiting, count in ((1_000, 500), (100_000, 6_000))]
    rounds = [[cost(*size) for size in sizes] for _ in range(TURNS)]
    for column, unit in enumerate(("bytes written", "CPU µs")):
        few, many = ([it[size][column] for it in rounds] for size in (0, 1))
        ratios = [b / a for a, b in zip(few, many, strict=True)]
        print(f"{unit} for each acknowledgement: {summary(few, 0)} with {sizes[0][0]:,}, {summary(many, 0)} with {sizes[1][0]:,}; ratio {summary(ratios, 2)}")


def main() -> None:
    with contextlib.ExitStack() as stack:
        match sys.argv[1:]:
            case [binary, "turns"]:
                turns(Node(Lab(binary, stack)))
            case [binary, "backlog"]:
                backlog(Node(Lab(binary, stack)))
            case _:
                sys.exit(__doc__)


if __name__ == "__main__":
    main()
