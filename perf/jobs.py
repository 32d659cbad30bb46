#!/usr/bin/env python3
"""Times everyday jobs on a small input and on one that is ten times larger, and prints a table.

    perf/jobs.py BINARY

Each size gets two new nodes. The second one copies the first through a link, and has a backup.
A job runs once, through a command, the HTTP API or Kafka's protocol. SCALE=0.02 shortens it, to try the script.
"""

import contextlib
import functools
import json
import random
import re
import struct
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

from launcher import PORT, Lab
from queues import SCALE, SHARE_FLAGS, text, varint
from wire import Connection

SECOND_PORT = PORT + 2
REGISTRY_PORT = PORT + 4
RECORDS_PER_ITEM = 400
type Job = tuple[str, Callable[[], object]]


def get(path: str, body: object = None, port: int = PORT) -> bytes:
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", None if body is None else json.dumps(body).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=60) as response:
        return bytes(response.read())


def cpu_ms(pids: list[int]) -> float:
    """The number of the clock is that of clock_getcpuclockid(3)."""
    return 1000 * sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def string(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


def commit(connection: Connection, group: str, topics: list[str]) -> None:
    """Commits offset 0 in partition 0 of each topic, as soon as the group has a coordinator."""
    offsets = b"".join(string(topic) + struct.pack(">iiqh", 1, 0, 0, 0) for topic in topics)
    for _ in range(600):
        connection.send(8, 2, string(group) + struct.pack(">ihqi", -1, 0, -1, len(topics)) + offsets)
        if connection.receive()[-2:] == bytes(2):
            return
        connection.send(10, 0, string(group))
        connection.receive()
        time.sleep(0.1)
    sys.exit(f"error: group {group} takes no commit")


def join(connection: Connection, kind: str, members: int, topics: list[str]) -> None:
    names, timeout = varint(len(topics) + 1) + b"".join(map(text, topics)), struct.pack(">i", 60_000)
    topology = b"\1" + bytes(4) + b"\2" + text("0") + names + b"\1" * 5 + b"\0\0"
    for member in range(members):
        key, version, rest = {
            "consumer": (68, 1, b"\0\0" + timeout + names + b"\0\0\1\0"),
            "share": (76, 1, b"\0" + names + b"\0"),
            "streams": (88, 0, bytes(6) + timeout + topology + b"\1\1\1" + text(f"process-{member}") + b"\xff\1" + bytes(4)),
        }[kind]
        connection.send(key, version, b"\0" + text(f"joining-{kind}") + text(f"member-{member}") + bytes(4) + rest)
        if code := int.from_bytes(connection.receive()[5:7], "big"):
            sys.exit(f"error: a member is refused with {code}")


def transact(connection: Connection, name: str, topics: list[str]) -> None:
    """Commits a transaction with partition 0 of each topic, as soon as the id has a coordinator."""
    for _ in range(600):
        connection.send(22, 0, string(name) + struct.pack(">i", 60_000))
        response = bytes(connection.receive())
        if response[4:6] == bytes(2):
            break
        connection.send(10, 1, string(name) + b"\1")
        connection.receive()
        time.sleep(0.1)
    producer = string(name) + response[6:16]
    connection.send(24, 0, producer + struct.pack(">i", len(topics)) + b"".join(string(topic) + struct.pack(">ii", 1, 0) for topic in topics))
    connection.receive()
    connection.send(26, 0, producer + b"\1")
    if code := int.from_bytes(connection.receive()[4:6], "big"):
        sys.exit(f"error: a transaction is refused with {code}")


def ends(lab: Lab, port: int) -> int:
    """The sum of the end offsets of the topics that are not internal."""
    topics = json.loads(lab.command(port, "topic describe --output json"))["topics"]
    return sum(partition["next_offset"] or 0 for topic in topics if not topic["internal"] for partition in topic["partitions"])


def copies(lab: Lab) -> Iterator[Job]:
    Path(lab.directory, "link.properties").write_text(f"bootstrap.servers=127.0.0.1:{PORT}\n")
    wanted = ends(lab, PORT)

    def link() -> None:
        lab.command(SECOND_PORT, "link create link")
        for _ in range(300):
            time.sleep(0.5)
            if ends(lab, SECOND_PORT) == wanted:
                return
        sys.exit("error: the link has not copied all records")

    def command(line: str, flags: str = "") -> Job:
        return f"`{line}`", lambda: lab.command(SECOND_PORT, f"{line} {flags}")

    yield "a link copies all topics", link
    yield command("link status")
    yield command("link promote", "link --force")
    yield "the next two restore points", lambda: time.sleep(12 * SCALE)
    yield command("backup status")
    yield command("backup restore", "--topic wide --as restored --download")


def pages(start: str, cursor: str, remaining: str, query: str = "") -> None:
    while True:
        page = json.loads(get(f"/api/v1/topics/wide/records?limit=1000&{start}{query}"))
        if not page[remaining]:
            return
        start = f"{cursor}={page[cursor]}"


def jobs(lab: Lab, count: int) -> Iterator[Job]:
    """Each needs the ones before it."""
    connection, topics = Connection(PORT, ""), [f"topic-{number}" for number in range(count)]
    words = ["заказ", "оплата", "order", "payment", "shipped", "invoice", "refund"]
    values = (json.dumps({"id": random.getrandbits(64), "note": " ".join(random.choices(words, k=20))}, ensure_ascii=False) for _ in range(count * RECORDS_PER_ITEM))
    records = "".join(f"key-{number}|{value}\n" for number, value in enumerate(values)).encode()
    schemas = [json.dumps({"type": "record", "name": f"R{number}", "fields": [{"name": "id", "type": "long"}]}) for number in range(count)]
    each = " ".join(f"--topic {topic}" for topic in topics)

    def command(name: str, line: str, given: bytes = b"") -> Job:
        return name, lambda: lab.command(PORT, line, given)

    def api(path: str) -> Job:
        return f"`GET {path}`", lambda: get(path)

    def produce_to_each() -> None:
        for topic in topics:
            Connection(PORT, topic).produce([0], 4)

    def transact_for_each() -> None:
        for topic in topics:
            transact(connection, topic, [topic])

    def commit_for_each() -> None:
        for topic in topics:
            commit(connection, f"group-{topic}", [topic])

    yield command("`topic create`", f"topic create {' '.join(topics)} --partitions 2")
    yield command("`topic describe`", "topic describe")
    yield "a Produce request for each topic", produce_to_each
    lab.command(PORT, "topic create wide --partitions 30")
    commit(connection, "all", topics)
    yield "a commit for each group", commit_for_each
    yield command("`group list`", "group list")
    yield command("`group describe`", "group describe all")
    yield command("`group reset-offsets`", "group reset-offsets all --all-topics --to-earliest")
    yield from map(api, ["/metrics", "/metrics/kafka-exporter", "/health", "/api/v1/topics", "/api/v1/groups", "/api/v1/groups/all/offsets"])
    yield command("`cluster status`", "cluster status")
    yield command("`consume` of all topics", f"consume {' '.join(topics)} --from-beginning -e -f %o")
    for kind in ("consumer", "share", "streams"):
        yield f"joining a {kind} group", functools.partial(join, connection, kind, count, topics[:20])
    transact(connection, "first", topics[:1])
    yield "a transaction for each topic", transact_for_each
    yield "a transaction with all topics", lambda: transact(connection, "all", topics)
    yield command("`transaction list`", "transaction list")
    yield command("`produce` with keys and zstd", "produce wide -k | -z zstd", records)
    yield command("`consume` as JSON", "consume wide --from-beginning -e --output json")
    yield command("`consume --last`", f"consume wide --last {count} -e")
    yield "pages of records, forwards", lambda: pages("from=oldest", "cursor", "remaining")
    yield "pages of records, backwards", lambda: pages("from=newest", "before", "remaining_before")
    yield "a search in records", lambda: pages("from=oldest", "cursor", "remaining", "&search=absent")
    yield command("`acl create`", f"acl create --principal User:app --operation Read {each}")
    yield command("`acl list`", "acl list")
    yield command("`acl delete`", f"acl delete --principal User:app --operation Read {each} --yes")
    yield "registering schemas", lambda: [get(f"/subjects/s{number}/versions", {"schema": it}, REGISTRY_PORT) for number, it in enumerate(schemas)]
    yield command("`schema list`", f"schema list --schema-registry http://127.0.0.1:{REGISTRY_PORT}")
    yield from copies(lab)
    yield command("`broker config set`", "broker config set log.retention.ms=1d --yes")
    yield command("`group delete`", f"group delete {' '.join(f'group-{topic}' for topic in topics)}")
    yield command("`topic delete`", f"topic delete {' '.join(topics)} --yes")


def requests() -> int:
    metrics = b"".join(get("/metrics/topics", port=port) for port in (PORT, SECOND_PORT)).decode()
    return int(sum(map(float, re.findall(r"^chronik_requests_total\S* (\S+)", metrics, re.MULTILINE))))


def measure(binary: str, count: int) -> dict[str, tuple[float, float, int]]:
    """For each job: its time and the brokers' CPU time in ms, and the number of Kafka requests."""
    with contextlib.ExitStack() as stack:
        lab, results = Lab(binary, stack), {}
        flags = "--wal-budget-bytes 128MiB --acls-enabled=true --super-users User:ANONYMOUS --group-share-max-size 1000"
        node = lab.single(0, PORT, f"--schema-registry-port {REGISTRY_PORT} {flags} {SHARE_FLAGS}")
        flags = f"--wal-budget-bytes 128MiB --link-sources-dir {lab.directory} --object-store-path {lab.directory}/bucket"
        pids = [node.pid, lab.single(1, SECOND_PORT, flags).pid]
        lab.await_serving(PORT, SECOND_PORT)
        for name, job in jobs(lab, count):
            asked, cpu, began = requests(), cpu_ms(pids), time.monotonic()
            job()
            results[name] = (1000 * (time.monotonic() - began), cpu_ms(pids) - cpu, requests() - asked)
        return results


def main() -> None:
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        print(__doc__)
        sys.exit(0 if "--help" in sys.argv else 2)
    count = max(1, int(50 * SCALE))
    small, large = (measure(sys.argv[1], size) for size in (count, 10 * count))
    print(f"| {count} and {10 * count} items | ms | the brokers' CPU-ms | growth | requests |\n|---|---:|---:|---:|---:|")
    for (name, (ms, cpu, asked)), (more_ms, more_cpu, more_asked) in zip(small.items(), large.values(), strict=True):
        print(f"| {name} | {ms:,.0f}; {more_ms:,.0f} | {cpu:,.1f}; {more_cpu:,.0f} | {more_cpu / cpu:.1f} | {asked:,}; {more_asked:,} |")


if __name__ == "__main__":
    main()
