#!/usr/bin/env python3
"""Measures what schema validation costs, on single nodes with one shard.

    perf/validation.py BINARY [cpu|neighbour]

cpu        the broker's CPU time for a batch of 16 KB with records of 256 B, against the same topic without validation
neighbour  the p99 of another topic, while a producer sends records that are built to be expensive

SCALE=0.05 shrinks all times, to try the script.
"""

import contextlib
import functools
import json
import multiprocessing
import os
import random
import socket
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from launcher import Lab
from links import string
from paired import compare
from queues import SCALE, summary
from schemas import Connection, Node, produce_request

ROUNDS, ROUND_SECONDS = max(2, int(10 * SCALE)), 3 * SCALE
RECORD_BYTES, RECORDS_PER_BATCH, IN_FLIGHT = 256, 61, 5
PRODUCES_PER_SECOND = 1000
INVALID_RECORD = 87
TEXTS = {"customer": "customer-0123456", "product": "product-01234567", "city": "Frankfurt am Main", "note": ""}
NUMBERS = {"id": 1 << 40, "time": 1_700_000_000_000, "quantity": 3, "cents": 129_900, "shop": 17, "status": 1}


class Load(NamedTuple):
    schema_type: str
    schema: str
    payload: bytes


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def usual(schema_type: str) -> Load:
    """An order with six numbers and four strings. The last string fills the record."""

    def load(texts: dict[str, str]) -> Load:
        if schema_type == "AVRO":
            fields = [{"name": it, "type": "long"} for it in NUMBERS] + [{"name": it, "type": ["null", "string"]} for it in texts]
            parts = [varint(2 * it) for it in NUMBERS.values()] + [b"\2" + varint(2 * len(it)) + it.encode() for it in texts.values()]
            return Load(schema_type, json.dumps({"type": "record", "name": "Order", "fields": fields}), b"".join(parts))
        if schema_type == "PROTOBUF":
            lines = [f"{'int64' if name in NUMBERS else 'string'} {name} = {number};" for number, name in enumerate([*NUMBERS, *texts], 1)]
            parts = [varint(8 * number) + varint(it) for number, it in enumerate(NUMBERS.values(), 1)]
            parts += [varint(8 * number + 2) + varint(len(it)) + it.encode() for number, it in enumerate(texts.values(), len(NUMBERS) + 1)]
            return Load(schema_type, f'syntax = "proto3"; message Order {{ {" ".join(lines)} }}', b"\0" + b"".join(parts))
        properties = {it: {"type": "integer" if it in NUMBERS else "string"} for it in [*NUMBERS, *texts]}
        schema = {"type": "object", "properties": properties, "required": list(NUMBERS)}
        return Load(schema_type, json.dumps(schema), json.dumps({**NUMBERS, **texts}, separators=(",", ":")).encode())

    return next(it for length in range(RECORD_BYTES) if 5 + len((it := load(TEXTS | {"note": "x" * length})).payload) >= RECORD_BYTES)


def expensive(schema_type: str, size_bytes: int) -> Load:
    """A record that takes all the work that it may have. A longer one gets more of it."""
    if schema_type == "AVRO":
        return Load(schema_type, '{"type": "array", "items": "null"}', varint(1 << 62).ljust(size_bytes, b"\0"))
    levels = {str(it): {"allOf": [{"$ref": f"#/definitions/{it + 1}"}] * 2} for it in range(30)}
    # The last keyword keeps the validator from remembering its verdicts.
    schema = {"$schema": "https://json-schema.org/schema", "$ref": "#/definitions/0", "definitions": levels | {"30": {"minItems": 1}}, "unevaluatedItems": False}
    return Load(schema_type, json.dumps(schema), b"[1]".ljust(size_bytes))


def request(topic: str, payload: bytes, count: int) -> bytes:
    """Version 3 with acks=all. Each value names the schema with id 1."""
    value, now_ms = b"\0\0\0\0\1" + payload, int(time.time() * 1000)
    records = [b"\0\0" + varint(2 * it) + b"\1" + varint(2 * len(value)) + value + b"\0" for it in range(count)]
    checked = struct.pack(">hiqqqhii", 0, count - 1, now_ms, now_ms, -1, -1, -1, count) + b"".join(varint(2 * len(it)) + it for it in records)
    crc = 0xFFFFFFFF
    for byte in checked:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    batch = struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc ^ 0xFFFFFFFF) + checked
    body = struct.pack(">hhihhhii", 0, 3, 0, 0, -1, -1, 60_000, 1) + string(topic) + struct.pack(">iii", 1, 0, len(batch)) + batch
    return struct.pack(">i", len(body)) + body


def prepared(lab: Lab, load: Load, level: str | None) -> Node:
    """Its topic `test` validates at this level."""
    node = Node(lab, has_registry=True)
    rules = f" --config confluent.value.schema.validation=true --config schema.validation.level={level}" if level else ""
    lab.command(node.port, f"topic create test --partitions 1{rules}")
    Connection(node.port + 2).http("POST /subjects/test-value/versions", json.dumps({"schemaType": load.schema_type, "schema": load.schema}))
    return node


def produce(port: int, frame: bytes, seconds: float, error: int = 0) -> int:
    """Keeps five requests in flight, as an idempotent producer does. Returns their number."""
    with socket.create_connection(("127.0.0.1", port)) as connection, connection.makefile("rb") as responses:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        until, sent, received = time.monotonic() + seconds, 0, 0
        while (goes_on := time.monotonic() < until) or received < sent:
            if goes_on and sent - received < IN_FLIGHT:
                connection.sendall(frame)
                sent += 1
                continue
            response, received = responses.read(48), received + 1
            if response[26:28] != error.to_bytes(2, "big"):
                sys.exit(f"error: unexpected response to a produce: {response.hex()}")
    return sent


def cpu_per_batch(binary: str, load: Load, levels: list[str | None]) -> list[float]:
    """In microseconds. The brokers share one core and the clients another, as in paired.py."""
    cpus, frame = sorted(os.sched_getaffinity(0)), request("test", load.payload, RECORDS_PER_BATCH)

    def measure(node: Node) -> float:
        os.sched_setaffinity(0, cpus[-1:])
        produce(node.port, frame, ROUND_SECONDS / 6)
        before = node.cpu_seconds()
        count = produce(node.port, frame, ROUND_SECONDS)
        return 1e6 * (node.cpu_seconds() - before) / count

    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
        os.sched_setaffinity(0, cpus[:1])
        nodes = [prepared(Lab(binary, stack), load, level) for level in levels]
        os.sched_setaffinity(0, cpus)
        return list(pool.map(measure, nodes))


def cpu(binary: str) -> None:
    for schema_type, level in (("AVRO", "id"), ("AVRO", "contents"), ("PROTOBUF", "contents"), ("JSON", "contents")):
        levels: list[str | None] = [None, level]
        ratio = compare(ROUNDS, levels, functools.partial(cpu_per_batch, binary, usual(schema_type)))
        print(f"CPU time for a batch, {schema_type} at level {level}: {ratio}", flush=True)


def p99_ms(port: int) -> float:
    """Of single records of 1 KB, at random times."""
    connection, frame, times = Connection(port), produce_request(), []
    for _ in range(int(ROUND_SECONDS * PRODUCES_PER_SECOND)):
        time.sleep(random.expovariate(PRODUCES_PER_SECOND))
        start = time.perf_counter()
        connection.produce(frame)
        times.append(time.perf_counter() - start)
    return 1e3 * sorted(times)[len(times) * 99 // 100]


def neighbour(binary: str) -> None:
    for schema_type, size_bytes in (("AVRO", 16), ("JSON", 16), ("JSON", 100_000)):
        load, alone, beside = expensive(schema_type, size_bytes), [], []
        with contextlib.ExitStack() as stack:
            node, frame = prepared(Lab(binary, stack), load, "contents"), request("test", load.payload, 1)
            for _ in range(ROUNDS):
                alone.append(p99_ms(node.port))
                other = multiprocessing.Process(target=produce, args=(node.port, frame, 3600, INVALID_RECORD))
                other.start()
                beside.append(p99_ms(node.port))
                if not other.is_alive():
                    sys.exit("error: the expensive producer has ended")
                other.terminate()
                other.join()
                # Its requests in flight end before one that comes later.
                produce(node.port, frame, 0.001, INVALID_RECORD)
        print(f"p99 of another topic in ms: {summary(alone, 2)} alone, {summary(beside, 2)} beside {schema_type} records of {size_bytes} B", flush=True)


def main() -> None:
    parts = {"cpu": cpu, "neighbour": neighbour}
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(parts):
        sys.exit(__doc__)
    for name in sys.argv[2:] or parts:
        parts[name](sys.argv[1])


if __name__ == "__main__":
    main()
