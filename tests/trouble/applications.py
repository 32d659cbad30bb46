"""The applications whose records are counted: producers on four client libraries, and a consumer of each topic.

A program in tests/clients sends a record for each line `TOPIC KEY` of its input. The key is `CLIENT/INSTANCE/NUMBER`. The program
prints `sent TOPIC KEY` or `failed TOPIC KEY REASON`, and before that `aborted TOPIC KEY REASON` for each transaction that it repeats.
Each producer writes the same numbers to both topics, so they share its connection wherever they have the same leader.
"""

import collections
import contextlib
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from cluster import BROKERS, TOPICS
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from launcher import Process, wait_until
from nodes import JAVA

PROGRAMS = {
    "java": [*JAVA, "Numbered"],
    "librdkafka": [sys.executable, str(Path(__file__).parents[1] / "clients/python/numbered.py")],
    "franz-go": ["franz-go"],
    "sarama": ["sarama"],
}
# An acknowledged record is lost if the log has not grown for this long without it. With acks=0 it may still be on its way.
SETTLED_SECONDS = 10


@dataclass(frozen=True)
class Client:
    program: str
    period_seconds: float
    is_idempotent: bool = False
    # How long the library lets the broker work on a Produce request, by default.
    timeout_seconds: int = 30
    # Several producers take turns within the period, so that a trouble meets them in different states.
    instances: int = 1
    # After three lookups that find no leader, Sarama fails all records of the partition for so long without asking a broker.
    circuit_breaker_seconds: int = 0


CLIENTS = {
    "java": Client("java", 0.5, is_idempotent=True),
    "java-plain": Client("java", 0.5),
    "rdkafka": Client("librdkafka", 0.2),
    "rdkafka-light": Client("librdkafka", 6, instances=6),
    "rdkafka-large": Client("librdkafka", 1),
    "rdkafka-acks1": Client("librdkafka", 0.5),
    "rdkafka-acks0": Client("librdkafka", 0.2),
    "rdkafka-txn": Client("librdkafka", 1, is_idempotent=True),
    "franz-go": Client("franz-go", 0.5, is_idempotent=True, timeout_seconds=10),
    "sarama": Client("sarama", 0.5, timeout_seconds=10, circuit_breaker_seconds=10),
}


@dataclass
class Record:
    produced_at: float
    ended_at: float | None = None
    is_acknowledged: bool = False
    error: str = ""


@dataclass
class Cell:
    """What happened to the records of one client in one topic."""

    records: int = 0
    # Acknowledged, but not in the log. With acks=0, the library acknowledges a record when it has written it to the socket.
    lost: int = 0
    # Further copies in the log.
    doubled: int = 0
    # Acknowledged, and first stored after a later record of the same producer.
    reordered: int = 0
    # Reported to the application as failed or aborted.
    failed: int = 0
    wait_seconds: float = 0
    errors: list[str] = field(default_factory=list)


class Background(threading.Thread):
    """As a context manager, it repeats `step`, and raises on exit what that has raised."""

    def __init__(self, step: Callable[[], object], pause_seconds: float = 0) -> None:
        super().__init__(daemon=True)
        self.step, self.pause_seconds = step, pause_seconds
        self.stopping = threading.Event()
        self.failure: Exception | None = None

    def __enter__(self) -> None:
        self.start()

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        self.join()
        if self.failure:
            raise self.failure

    def run(self) -> None:
        try:
            while not self.stopping.wait(self.pause_seconds):
                self.step()
        except Exception as failure:  # noqa: BLE001
            self.failure = failure


class Producers:
    def __init__(self, directory: Path, stack: contextlib.ExitStack) -> None:
        self.records: dict[tuple[str, str], Record] = {}
        self.numbers: collections.Counter[str] = collections.Counter()
        self.due: dict[str, float] = {}
        self.processes: dict[str, Process] = {}
        for name, command in PROGRAMS.items():
            process = Process([*command, BROKERS], directory / f"{name}.log", stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
            self.processes[name] = stack.enter_context(process)
            threading.Thread(target=self.collect, args=(process,), daemon=True).start()

    def collect(self, process: Process) -> None:
        assert process.stdout
        with open(process.stdout.fileno(), closefd=False) as lines:
            for line in lines:
                outcome, topic, key, *reason = line.split()
                record = self.records[topic, key]
                record.error = record.error or " ".join(reason)
                if outcome != "aborted":
                    record.is_acknowledged, record.ended_at = outcome == "sent", time.monotonic()

    def produce(self, name: str, instance: int) -> None:
        producer, pipe = f"{name}/{instance}", self.processes[CLIENTS[name].program].stdin
        self.numbers[producer] += 1
        key = f"{producer}/{self.numbers[producer]}"
        self.records.update({(topic, key): Record(time.monotonic()) for topic in TOPICS})
        assert pipe
        pipe.write("".join(f"{topic} {key}\n" for topic in TOPICS).encode())

    def produce_due(self) -> None:
        now = time.monotonic()
        for name, client in CLIENTS.items():
            for instance in range(client.instances):
                producer = f"{name}/{instance}"
                if self.due.setdefault(producer, now + client.period_seconds * instance / client.instances) <= now:
                    self.due[producer] += client.period_seconds
                    self.produce(name, instance)

    def await_results(self) -> None:
        def have_ended() -> bool:
            for process in self.processes.values():
                process.must_run()
            return all(record.ended_at for record in self.records.values())

        wait_until("each record is acknowledged or has failed", have_ended)

    def prove_working(self, is_after_pause: bool = False) -> None:
        """Has each producer deliver a record to both topics. Its wait does not count, because it may have to connect."""
        self.await_results()
        known = set(self.records)
        for name, client in sorted(CLIENTS.items(), key=lambda item: item[1].circuit_breaker_seconds):
            time.sleep(client.circuit_breaker_seconds if is_after_pause else 0)
            for instance in range(client.instances):
                self.produce(name, instance)
        self.await_results()
        for place in self.records.keys() - known:
            record = self.records[place]
            assert record.is_acknowledged, f"the record {place} has failed without any trouble: {record.error}"
            record.produced_at = record.ended_at or 0

    def count(self, topic: str) -> dict[str, Cell]:
        records = {key: record for (name, key), record in self.records.items() if name == topic}
        acknowledged = {key for key, record in records.items() if record.is_acknowledged}
        cells = {name: Cell() for name in CLIENTS}
        seen: set[str] = set()
        highest: collections.Counter[str] = collections.Counter()
        for key in read_committed(topic, acknowledged):
            assert key in records, f"the topic {topic} has the record {key}, which nobody has produced"
            producer, number = key.rsplit("/", 1)
            cell = cells[key.split("/")[0]]
            if key in seen:
                cell.doubled += 1
            elif key in acknowledged:
                cell.reordered += int(number) < highest[producer]
                highest[producer] = max(highest[producer], int(number))
            seen.add(key)
        for key, record in records.items():
            assert record.ended_at
            cell = cells[key.split("/")[0]]
            cell.records += 1
            cell.lost += record.is_acknowledged and key not in seen
            cell.wait_seconds = max(cell.wait_seconds, record.ended_at - record.produced_at)
            if record.error:
                cell.failed += 1
                cell.errors = sorted({*cell.errors, record.error})
        return cells


@contextlib.contextmanager
def consumer(topic: str, isolation: str, partition: int = 0, reports_end: bool = False) -> Iterator[Consumer]:
    settings = {"group.id": "unused", "enable.auto.commit": False, "isolation.level": isolation, "enable.partition.eof": reports_end}
    with contextlib.closing(Consumer({"bootstrap.servers": BROKERS, "log_level": 0, **settings})) as client:
        client.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        yield client


def read_committed(topic: str, expected: set[str]) -> list[str]:
    """The keys of the numbered records, in the order of the log."""
    keys: list[str] = []
    end_reached_at: float | None = None

    def is_complete() -> bool:
        nonlocal end_reached_at
        while (message := client.poll(0.1)) is not None:
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, f"reading {topic} has failed: {error}"
                end_reached_at = time.monotonic()
                continue
            end_reached_at = None
            if b"/" in (key := message.key() or b""):
                keys.append(key.decode())
        return end_reached_at is not None and (expected <= set(keys) or time.monotonic() > end_reached_at + SETTLED_SECONDS)

    with consumer(topic, "read_committed", reports_end=True) as client:
        wait_until(f"{topic} is read to its end", is_complete)
    return keys


class Reader:
    """A consumer that notes its longest wait for a record. It reads uncommitted records, or it would wait for the transactions."""

    def __init__(self, topic: str, stack: contextlib.ExitStack, partition: int = 0) -> None:
        self.client = stack.enter_context(consumer(topic, "read_uncommitted", partition))
        self.received_at: float | None = None
        self.longest_seconds = 0.0
        stack.enter_context(Background(self.poll))

    def poll(self) -> None:
        message = self.client.poll(0.2)
        if message is not None and not message.error():
            self.longest_seconds, self.received_at = self.wait_seconds(), time.monotonic()

    def wait_seconds(self) -> float:
        return max(self.longest_seconds, time.monotonic() - self.received_at if self.received_at else 0)
