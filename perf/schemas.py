#!/usr/bin/env python3
"""Measures the schema registry on single nodes with one shard, and prints the results. It takes less than three minutes.

    perf/schemas.py BINARY [OTHER_BINARY]

OTHER_BINARY is a build without the registry, to compare with BINARY while that is switched off.
SCALE=0.05 shrinks all sizes and times, to try the script.
"""

import concurrent.futures
import contextlib
import itertools
import json
import os
import random
import re
import signal
import socket
import statistics
import struct
import sys
import time
from collections.abc import Callable
from pathlib import Path

from launcher import PORT, Lab
from links import string, wait_until
from queues import SCALE, summary

FEW, MANY = 100, int(100_000 * SCALE)
# The numbers of versions, and of fields in each schema.
SIZES = [(FEW, 10), (MANY // 10, 10), (MANY // 10, 100), (MANY // 2, 10), (MANY, 10)]
VERSIONS_PER_SUBJECT = 10
ROUNDS, ROUND_SECONDS = 7, 3 * SCALE
LOOKUPS_PER_ROUND, LOOKUPS_PER_SECOND, PRODUCES_PER_SECOND = int(5000 * SCALE), 1000, 500
IDLE_SECONDS = 15 * SCALE
MIB = 2**20
PORTS = itertools.count(PORT, 3)


class Node:
    def __init__(self, lab: Lab, has_registry: bool = False) -> None:
        self.lab, self.port = lab, next(PORTS)
        self.start(has_registry)
        lab.command(self.port, "topic create load --partitions 1")

    def start(self, has_registry: bool) -> None:
        flags = "--shards 1 --cache-memory-bytes 16MiB --wal-budget-bytes 256MiB"
        registry = f" --schema-registry-port {self.port + 2} --schemas-max-bytes 1GiB"
        self.process = self.lab.single(self.port, self.port, flags + registry * has_registry)

    def stop(self) -> None:
        self.process.stop(signal.SIGTERM)

    def cpu_seconds(self) -> float:
        """From the clock that clock_getcpuclockid names, because the ticks in /proc are too coarse."""
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def resident_mib(self) -> float:
        """Without the pages of the binary, whose number depends on the page cache."""
        return int(Path(f"/proc/{self.process.pid}/status").read_text().partition("RssAnon:")[2].split()[0]) / 1024


class Connection:
    """One request at a time on a bare socket, since an HTTP or Kafka library would take more CPU time than the node."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def receive(self) -> bytes:
        return self.socket.recv(1 << 16) or sys.exit("error: the node has closed the connection")

    def http(self, line: str, body: str = "") -> None:
        self.socket.sendall(f"{line} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        response = self.receive()
        while not (head := re.search(rb"(?is)content-length: (\d+).*?\r\n\r\n", response)) or len(response) < head.end() + int(head[1]):
            response += self.receive()
        if not response.startswith(b"HTTP/1.1 200"):
            sys.exit(f"error: {line}: {response.decode()}")

    def look_up(self, versions: int) -> None:
        self.http(f"GET /schemas/ids/{random.randint(1, versions)}")

    def produce(self, request: bytes) -> None:
        self.socket.sendall(request)
        response = self.receive()
        if len(response) != 48 or any(response[26:28]):
            sys.exit(f"error: a produce has failed: {response.hex()}")


def produce_request() -> bytes:
    """Version 3 with acks=all, and one record of 1,000 bytes for the topic `load`."""
    record = b"\xde\x0f\0\0\0\x01\xd0\x0f" + b"x" * 1000 + b"\0"
    now_ms = int(time.time() * 1000)
    checked, crc = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, -1, -1, -1, 1) + record, 0xFFFFFFFF
    for byte in checked:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    batch = struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc ^ 0xFFFFFFFF) + checked
    body = struct.pack(">hhihhhii", 0, 3, 0, 0, -1, -1, 30_000, 1) + string("load") + struct.pack(">iii", 1, 0, len(batch)) + batch
    return struct.pack(">i", len(body)) + body


def schema(number: int, fields: int) -> str:
    each = ",".join(f'{{"name":"field_{it}","type":"string","default":""}}' for it in range(fields))
    return f'{{"type":"record","name":"Event{number}","fields":[{each}]}}'


def filled(lab: Lab, versions: int, fields: int) -> tuple[Node, float, float]:
    """A node that has replayed `_schemas`, the MiB of its schemas, and the seconds from opening its port to the first lookup."""
    node, lines, size = Node(lab), list[str](), 0
    for number in range(versions):
        place = {"subject": f"topic-{number // VERSIONS_PER_SUBJECT}-value", "version": number % VERSIONS_PER_SUBJECT + 1}
        key, text = json.dumps({"keytype": "SCHEMA", **place, "magic": 1}, separators=(",", ":")), schema(number, fields)
        lines.append(f"{key}|{json.dumps({**place, 'id': number + 1, 'schema': text, 'deleted': False})}\n")
        size += len(text)
    lab.command(node.port, "topic create _schemas --partitions 1 --config cleanup.policy=compact")
    lab.command(node.port, "produce _schemas -k |", "".join(lines).encode())
    node.stop()
    node.start(has_registry=True)

    def is_open() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", node.port + 2)) == 0

    wait_until(is_open)
    started = time.monotonic()
    Connection(node.port + 2).http(f"GET /schemas/ids/{versions}")
    return node, size / MIB, time.monotonic() - started


def memory(lab: Lab) -> dict[int, Node]:
    """Returns the nodes with the fewest and the most versions."""
    nodes, base = dict[int, Node](), 0.0
    for versions, fields in SIZES:
        node, size, seconds = filled(lab, versions, fields)
        base = base or node.resident_mib()
        growth = node.resident_mib() - base
        print(f"{versions:,} versions with {size:.1f} MiB: replayed in {seconds:.2f} s; {base:.0f} + {growth:.1f} MiB resident, or {growth / size:.2f} per MiB")
        if versions in (FEW, MANY):
            nodes[versions] = node
        else:
            node.stop()
    return nodes


def idle(nodes: dict[str, Node]) -> None:
    before = {name: node.cpu_seconds() for name, node in nodes.items()}
    time.sleep(IDLE_SECONDS)
    for name, node in nodes.items():
        print(f"idle, {name}: {(node.cpu_seconds() - before[name]) * 1000 / IDLE_SECONDS:.2f} CPU-ms per second, {node.resident_mib():.1f} MiB resident")


def lookups(nodes: dict[int, Node]) -> None:
    results = {versions: list[tuple[float, float]]() for versions in nodes}
    for _, (versions, node) in itertools.product(range(ROUNDS), nodes.items()):
        connection, started, cpu = Connection(node.port + 2), time.monotonic(), node.cpu_seconds()
        for _ in range(LOOKUPS_PER_ROUND):
            connection.look_up(versions)
        results[versions].append((time.monotonic() - started, node.cpu_seconds() - cpu))
    for versions, rounds in results.items():
        trip, cost = (summary([it[column] * 1e6 / LOOKUPS_PER_ROUND for it in rounds], 1) for column in (0, 1))
        print(f"lookup by id among {versions:,} versions: round trip {trip} µs, CPU time of the node {cost} µs")


def paced(per_second: int, request: Callable[[], None]) -> list[float]:
    """The milliseconds of each request in a round. Their times are random, so that two clients do not fall into step."""
    started, latencies = time.monotonic(), list[float]()
    due = started
    # Quantiles need two values, also in a short round.
    while max(due := due + random.expovariate(per_second), time.monotonic()) < started + ROUND_SECONDS or len(latencies) < 2:
        time.sleep(max(0.0, due - time.monotonic()))
        sent = time.monotonic()
        request()
        latencies.append((time.monotonic() - sent) * 1000)
    return latencies


def lookup_load(port: int) -> float:
    """Runs in a process of its own, and returns the rate that it has reached."""
    connection, started = Connection(port), time.monotonic()
    return len(paced(LOOKUPS_PER_SECOND, lambda: connection.look_up(MANY))) / (time.monotonic() - started)


def produce_load(node: Node) -> list[float]:
    connection, request = Connection(node.port), produce_request()
    return paced(PRODUCES_PER_SECOND, lambda: connection.produce(request))


def produces(nodes: dict[str, Node], large: Node) -> None:
    busy = f"{MANY:,} versions and {LOOKUPS_PER_SECOND:,} lookups per second"
    subjects = [*nodes.items(), (f"{MANY:,} versions", large), (busy, large)]
    results, rates = {name: list[list[float]]() for name, _ in subjects}, list[float]()
    with concurrent.futures.ProcessPoolExecutor(1) as pool:
        # The first round only warms up.
        for number in range(1 + ROUNDS):
            for name, node in subjects[:: 1 if number % 2 else -1]:
                load = pool.submit(lookup_load, node.port + 2) if name == busy else None
                results[name].append(produce_load(node))
                rates += [load.result()] if load else []
    for name, (_, *rounds) in results.items():
        whole, each = statistics.quantiles(itertools.chain(*rounds), n=100), [statistics.quantiles(it, n=100)[98] for it in rounds]
        print(f"produce, {name}: p50 {whole[49]:.2f} ms, p99 {whole[98]:.2f} ms of {sum(map(len, rounds)):,}; p99 of a round {summary(each, 2)} ms")
    print(f"lookups per second beside them: {summary(rates[1:], 0)}")


def registrations(node: Node) -> None:
    connection, numbers, rates = Connection(node.port + 2), itertools.count(MANY), list[float]()
    for _ in range(ROUNDS):
        started, count = time.monotonic(), 0
        while time.monotonic() < started + ROUND_SECONDS / 3:
            number, count = next(numbers), count + 1
            connection.http(f"POST /subjects/new-{number}/versions", json.dumps({"schema": schema(number, 10)}))
        rates.append(count / (time.monotonic() - started))
    print(f"registrations per second, beside {MANY:,} versions: {summary(rates, 0)}")


def main() -> None:
    if len(sys.argv) not in (2, 3) or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    with contextlib.ExitStack() as stack:
        lab = Lab(sys.argv[1], stack)
        without = {name: Node(Lab(binary, stack)) for name, binary in zip(("registry off", "other binary"), sys.argv[1:])}
        empty, nodes = Node(lab, has_registry=True), memory(lab)
        os.sync()
        idle({**without, "empty registry": empty, f"{MANY:,} versions": nodes[MANY]})
        empty.stop()
        lookups(nodes)
        nodes[FEW].stop()
        produces(without, nodes[MANY])
        registrations(nodes[MANY])


if __name__ == "__main__":
    main()
