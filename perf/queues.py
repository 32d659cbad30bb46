#!/usr/bin/env python3
"""Measures share groups on 127.0.0.1, and prints the results.

    perf/queues.py BINARY rate KAFKA_LIB    ShareConsumerPerformance with 1 and 50 partitions, in turns with Apache Kafka 4.4
    perf/queues.py BINARY failover          from kill -9 of a leader or a coordinator to the next confirmed acknowledgement
    perf/queues.py BINARY order             16 workers of 5 ms a record on 1,000 keys, with and without key ordering
    perf/queues.py BINARY memory            resident memory during ten million acknowledgements of single records

KAFKA_LIB is a directory with Kafka's jars, such as the one that perf/run fills.
SCALE=0.01 shortens failover, order and memory, to try the script.
"""

import contextlib
import io
import itertools
import json
import os
import random
import socket
import statistics
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import PORT, Lab, Process

SCALE = float(os.environ.get("SCALE", "1"))
RECORDS = 500_000
ACKNOWLEDGEMENTS = max(1, int(1000 * SCALE)) * 10_000
TURNS = 3
KAFKA_WARM_UP_SECONDS = 60
# A member of Kafka gets its partitions with its second heartbeat, and the tool counts that wait.
SETTINGS = {"group.share.heartbeat.interval.ms": 100, "group.share.min.heartbeat.interval.ms": 100, "group.share.assignment.interval.ms": 0}
SHARE_FLAGS = " ".join(f"--{name.replace('.', '-')} {value}" for name, value in SETTINGS.items())
PORTS = {node: PORT + 2 * node for node in (1, 2, 3)}
KAFKA_PROPERTIES = f"""process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:{PORT + 9}
listeners=PLAINTEXT://127.0.0.1:{PORT + 8},CONTROLLER://127.0.0.1:{PORT + 9}
controller.listener.names=CONTROLLER
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
"""


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def summary(values: list[float], decimals: int) -> str:
    return f"{statistics.median(values):,.{decimals}f} ({min(values):,.{decimals}f} to {max(values):,.{decimals}f})"


def rate(lab: Lab, kafka_lib: str) -> None:
    java, properties, groups = ["java", "-Xmx2G", "-cp", f"{kafka_lib}/*"], f"{lab.directory}/kafka.properties", itertools.count()
    settings = {**SETTINGS, "log.dirs": f"{lab.directory}/kafka"}
    Path(properties).write_text(KAFKA_PROPERTIES + "".join(f"{name}={value}\n" for name, value in settings.items()))
    subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties], check=True, capture_output=True)
    brokers = {"Chronik": (lab.single(0, PORT, SHARE_FLAGS).pid, PORT), "Kafka": (lab.start([*java, "kafka.Kafka", properties]).pid, PORT + 8)}

    def tool(name: str, port: int, flags: str) -> str:
        command = [*java, f"org.apache.kafka.tools.{name}", "--bootstrap-server", f"127.0.0.1:{port}", *flags.split()]
        ended = subprocess.run(command, check=False, capture_output=True, text=True)
        if ended.returncode != 0:
            sys.exit(f"error: {name}: {ended.stdout[-1000:]}{ended.stderr[-1000:]}")
        return ended.stdout

    def turn(pid: int, port: int, topic: str) -> tuple[float, float]:
        group = f"group-{next(groups)}"
        lab.command(port, f"group config {group} share.auto.offset.reset=earliest")
        before = cpu_seconds(pid)
        fields = tool("ShareConsumerPerformance", port, f"--topic {topic} --group {group} --num-records {RECORDS} --timeout 60000").splitlines()[-1].split(",")
        if int(fields[5]) < RECORDS:
            sys.exit(f"error: the tool has stopped early: {fields}")
        return float(fields[4]), cpu_seconds(pid) - before

    payload = Path(lab.directory, "payload")
    payload.write_text("x" * 1024 + "\n")
    for (_, port), partitions in itertools.product(reversed(brokers.values()), (1, 50)):
        lab.command(port, f"topic create queue-{partitions} --partitions {partitions}")
        tool("ProducerPerformance", port, f"--topic queue-{partitions} --num-records {RECORDS} --throughput -1 --payload-file {payload}")
    os.sync()
    warm_at = time.monotonic() + KAFKA_WARM_UP_SECONDS
    while time.monotonic() < warm_at:
        for topic in ("queue-1", "queue-50"):
            turn(*brokers["Kafka"], topic)
    for topic in ("queue-1", "queue-50"):
        turns = [{name: turn(*broker, topic) for name, broker in brokers.items()} for _ in range(TURNS)]
        for name in brokers:
            rates, cpu = ([it[name][column] for it in turns] for column in (0, 1))
            print(f"{topic}, {name}: {summary(rates, 0)} records/s, {summary(cpu, 2)} CPU-seconds per {RECORDS:,} records")


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def text(value: str) -> bytes:
    return varint(len(value) + 1) + value.encode()


class Response(io.BytesIO):
    def number(self, size: int) -> int:
        return int.from_bytes(self.read(size), "big", signed=True)

    def varint(self) -> int:
        byte = self.read(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def skip_bytes(self) -> None:
        self.read(max(self.varint() - 1, 0))


class Worker:
    """A share session for partition 0 of `jobs`. Unlike a client library, it never backs off."""

    def __init__(self, port: int, group: str = "workers", member: str = "only", is_exact: bool = True) -> None:
        self.names, self.is_exact, self.received_bytes = text(group) + text(member), is_exact, 0
        self.socket, self.epoch = socket.create_connection(("127.0.0.1", port), timeout=10), 0
        self.file = self.socket.makefile("rb")
        self.topic = self.call(3, 12, b"\2" + bytes(16) + text("jobs") + bytes(4)).read().partition(text("jobs"))[2][:16]

    def call(self, key: int, version: int, body: bytes) -> Response:
        self.socket.sendall(struct.pack(">ihhihb", len(body) + 11, key, version, 0, 0, 0) + body)
        size = int.from_bytes(self.file.read(4), "big")
        self.received_bytes += 4 + size
        return Response(self.file.read(size)[5:])

    def fetch(self, accepted: list[int], most: int = 100) -> list[int]:
        """Accepts each offset as a range of its own, and returns the next ones. An error raises ConnectionError."""
        ranges = varint(len(accepted) + 1) + b"".join(struct.pack(">qqbbb", offset, offset, 2, 1, 0) for offset in accepted)
        head = self.names + struct.pack(">6ibb", self.epoch, 20, 1, 1 << 20, most, 100, self.is_exact, 0)
        response = self.call(78, 2, head + b"\2" + self.topic + b"\2" + bytes(4) + ranges + b"\0\0\1\0")
        self.epoch += 1
        codes, offsets = [response.number(6)], list[int]()
        response.skip_bytes()
        response.read(4)
        if response.varint() > 1:
            response.read(21)
            for _ in range(2):
                codes.append(response.number(2))
                response.skip_bytes()
            response.read(9)
            response.skip_bytes()
            for _ in range(response.varint() - 1):
                offsets += range(response.number(8), response.number(8) + 1)
                response.read(3)
        if any(codes):
            raise ConnectionError(codes)
        return offsets


def confirmations(ports: list[int]) -> Iterator[int]:
    """The number of records in each confirmed request. After an error, the next node is tried."""
    for port in itertools.cycle(ports):
        with contextlib.suppress(OSError, IndexError):
            worker, held = Worker(port), list[int]()
            while True:
                accepted, held = len(held), worker.fetch(held)
                if accepted:
                    yield accepted
        time.sleep(0.005)


def fill(lab: Lab, port: int, flags: str, records: int) -> None:
    lab.command(port, f"topic create jobs --partitions 1 {flags}")
    lab.command(port, "group reset-offsets workers --share-group --topic jobs --to-earliest")
    for _ in range(records // 10_000):
        lab.command(port, "produce jobs", b"job\n" * 10_000)


def three_nodes(lab: Lab) -> dict[int, Process]:
    nodes = {node: start_peer(lab, node) for node in PORTS}
    for port in PORTS.values():
        lab.command(port, "cluster status")
    return nodes


def start_peer(lab: Lab, node: int) -> Process:
    return lab.peer(node, PORTS.values(), f"--shards 1 {SHARE_FLAGS}")


def work(worker: Worker, end: float) -> int:
    """The records that it has processed until then."""
    done, held = 0, list[int]()
    while True:
        held = worker.fetch(held)
        for _ in held:
            time.sleep(0.005)
            if time.monotonic() > end:
                return done
            done += 1
        if time.monotonic() > end:
            return done


def order(lab: Lab) -> None:
    three_nodes(lab)
    seconds = max(1.0, 20 * SCALE)
    lab.command(PORTS[1], "topic create jobs --partitions 1 --replication-factor 3")
    for _ in range(int(seconds * 3300) // 60):
        lab.command(PORTS[1], "produce jobs -k :", b"".join(b"%d:%s\n" % (random.randrange(1000), b"x" * 256) for _ in range(60)))

    def rate_of(group: str, flags: str) -> float:
        lab.command(PORTS[1], f"group reset-offsets {group} --share-group --topic jobs --to-earliest")
        lab.command(PORTS[1], f"group config {group} {flags}")
        leader = json.loads(lab.command(PORTS[1], "topic describe jobs --output json"))["topics"][0]["partitions"][0]["leader"]
        workers = [Worker(PORTS[leader], group, str(number)) for number in range(16)]
        with ThreadPoolExecutor(len(workers)) as threads:
            return sum(threads.map(work, workers, itertools.repeat(time.monotonic() + seconds))) / seconds

    # The unordered group gets the largest window, in which all its workers have room.
    groups = {"unordered": "share.partition.max.record.locks=4000", "ordered": "share.key.ordering.enable=true"}
    turns = [[rate_of(f"{name}-{turn}", flags) for name, flags in groups.items()] for turn in range(TURNS)]
    for name, rates in zip(groups, zip(*turns, strict=True), strict=True):
        print(f"{name}: {summary(list(rates), 0)} records/s")
    print(f"ordered to unordered: {summary([ordered / unordered for unordered, ordered in turns], 2)}")


def failover(lab: Lab) -> None:
    nodes = three_nodes(lab)
    fill(lab, PORTS[1], "--replication-factor 3", 100_000)
    confirmed, seconds = confirmations(list(PORTS.values())), dict[str, list[float]]()
    for role in ["leader", "coordinator", "both"] * max(1, int(4 * SCALE)):
        coordinator = json.loads(lab.command(PORTS[1], "group describe workers --output json"))["coordinator"]
        leader = coordinator if role == "both" else coordinator % 3 + 1
        for replicas in ([leader], [leader, *(PORTS.keys() - {leader})]):
            lab.command(PORTS[1], f"partition move jobs 0 --yes --to {','.join(map(str, replicas))}")
        victim = leader if role == "leader" else coordinator
        next(confirmed)
        killed_at = time.monotonic()
        nodes[victim].stop()
        next(confirmed)
        seconds.setdefault(role, []).append(time.monotonic() - killed_at)
        nodes[victim] = start_peer(lab, victim)
        lab.command(PORTS[victim], "cluster status")
        time.sleep(2)
    for role, values in seconds.items():
        print(f"{role}, {len(values)} kills: {summary(values, 2)} s")


def memory(lab: Lab) -> None:
    pid, total, shown = lab.single(0, PORT, SHARE_FLAGS).pid, 0, 0
    fill(lab, PORT, "", ACKNOWLEDGEMENTS)
    for count in confirmations([PORT]):
        total += count
        if total >= shown:
            resident = int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
            print(f"{total:,} acknowledgements: {resident / 2**20:.1f} MiB")
            shown += ACKNOWLEDGEMENTS // 10
        if total >= ACKNOWLEDGEMENTS:
            return


def main() -> None:
    with contextlib.ExitStack() as stack:
        match sys.argv[1:]:
            case [binary, "rate", kafka_lib]:
                rate(Lab(binary, stack), kafka_lib)
            case [binary, "failover"]:
                failover(Lab(binary, stack))
            case [binary, "order"]:
                order(Lab(binary, stack))
            case [binary, "memory"]:
                memory(Lab(binary, stack))
            case _:
                sys.exit(__doc__)


if __name__ == "__main__":
    main()
