"""The clients that cause trouble. They are ordinary but heavy, and speak the protocol themselves so that many of them cost little."""

import contextlib
import functools
import random
import socket
import string
import threading
import time
from collections.abc import Iterator
from typing import Any

from cluster import TROUBLED, WITNESS, leadership
from kafka.protocol.metadata import FindCoordinatorRequest
from kafka.protocol.producer import (
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    InitProducerIdRequest,
    ProduceRequest,
    ProduceResponse,
)
from kafka.record.memory_records import MemoryRecordsBuilder
from launcher import LIMIT_SECONDS, wait_until
from nodes import PORT, Connection, address, ask, build

CLIENT_ID = "neighbour"
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR and CONCURRENT_TRANSACTIONS.
COORDINATOR_RETRIES = (14, 15, 16, 51)


def batch(value_bytes: int, **producer: int) -> bytes:
    builder = MemoryRecordsBuilder(2, 0, 2 * value_bytes + 1024, **producer)
    builder.append(None, b"neighbour", bytes(value_bytes))
    builder.close()
    return bytes(builder.buffer())


def produce_fields(topic: str, records: bytes, partition: int = 0) -> dict[str, Any]:
    return {"acks": -1, "timeout_ms": 30_000, "topic_data": [{"name": topic, "partition_data": [{"index": partition, "records": records}]}]}


@functools.cache
def produce_frame(value_bytes: int) -> bytes:
    request = build(ProduceRequest, produce_fields(TROUBLED, batch(value_bytes)), version=8)
    request.with_header(client_id=CLIENT_ID)
    return bytes(request.encode(header=True, framed=True))


class Writers:
    """While it is entered, each of its connections sends one large batch after the other to the troubled topic.

    A connection waits for each response, and then for `pause_seconds`. `line_bytes` limits what it sends in a second.
    """

    def __init__(self, connections: int, value_bytes: int = 900_000, pause_seconds: float = 0, line_bytes: int = 0) -> None:
        self.frame, self.pause_seconds, self.line_bytes = produce_frame(value_bytes), pause_seconds, line_bytes
        self.stopping = threading.Event()
        self.sockets: list[socket.socket] = []
        # Connections on a slow line begin at different times, or all their requests would end together.
        spread_seconds = value_bytes / line_bytes / connections if line_bytes else 0
        self.threads = [threading.Thread(target=self.run, args=(nth * spread_seconds,), daemon=True) for nth in range(connections)]

    def __enter__(self) -> None:
        for thread in self.threads:
            thread.start()

    def __exit__(self, *_: object) -> None:
        self.stopping.set()
        for connection in self.sockets:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def run(self, delay_seconds: float) -> None:
        while not self.stopping.wait(delay_seconds):
            delay_seconds = 1
            with contextlib.suppress(OSError), socket.create_connection((address(leadership(TROUBLED)[0]), PORT), LIMIT_SECONDS) as line:
                self.sockets.append(line)
                while self.is_accepted(line) and not self.stopping.wait(self.pause_seconds):
                    pass

    def is_accepted(self, line: socket.socket) -> bool:
        step = self.line_bytes // 4 or len(self.frame)
        for start in range(0, len(self.frame), step):
            line.sendall(self.frame[start : start + step])
            time.sleep(0.25 if self.line_bytes else 0)
        with line.makefile("rb") as reader:
            size = int.from_bytes(reader.read(4), "big")
            body = reader.read(size)
        if not size or len(body) < size:
            return False
        return not ProduceResponse.decode(body, version=8, header=True).responses[0].partition_responses[0].error_code


class Coordinator:
    """Sends requests to the coordinator of all transactional ids, and repeats them as clients do."""

    def __init__(self) -> None:
        self.connection: Connection | None = None

    def error_of(self, kind: type, **fields: Any) -> tuple[int, Any]:
        def attempt() -> tuple[int, Any] | None:
            connection, self.connection = self.connection or self.connect(), None
            response = connection.ask(kind, 1, **fields)
            is_addition = kind is AddPartitionsToTxnRequest
            error = response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code if is_addition else response.error_code
            if error in COORDINATOR_RETRIES:
                connection.__exit__()
                return None
            self.connection = connection
            return error, response

        result: tuple[int, Any] = wait_until("the coordinator responds", attempt, OSError)
        return result

    @staticmethod
    def connect() -> Connection:
        response = ask(WITNESS, FindCoordinatorRequest, 1, key="any", key_type=1)
        if response.error_code:
            raise ConnectionRefusedError
        return Connection(response.node_id)

    def initialise(self, name: str) -> tuple[int, Any]:
        return self.error_of(InitProducerIdRequest, transactional_id=name, transaction_timeout_ms=60_000)


class Workers:
    """A service with more transactional ids than a node always keeps of one series. All of them commit in turn."""

    COUNT = 120

    def __init__(self) -> None:
        self.coordinator = Coordinator()
        self.producers = {f"worker-{nth}": self.coordinator.initialise(f"worker-{nth}")[1] for nth in range(self.COUNT)}
        self.errors: dict[str, int] = {}
        self.turns = self.take_turns()

    def take_turns(self) -> Iterator[None]:
        while True:
            for name, producer in self.producers.items():
                if error := self.commit(name, producer.producer_id, producer.producer_epoch):
                    self.errors[name] = error
                yield

    def commit(self, name: str, producer_id: int, epoch: int) -> int:
        fields = {"transactional_id": name, "producer_id": producer_id, "producer_epoch": epoch}
        addition = {f"v3_and_below_{key}": value for key, value in {**fields, "topics": [{"name": "jobs", "partitions": [0]}]}.items()}
        return self.coordinator.error_of(AddPartitionsToTxnRequest, **addition)[0] or self.coordinator.error_of(EndTxnRequest, **fields, committed=True)[0]


class Jobs:
    """An application that takes a new, random transactional id or a new producer id for each job."""

    def __init__(self) -> None:
        self.coordinator = Coordinator()

    def take_transactional_id(self) -> None:
        # Without digits, the broker cannot tell that these ids belong together.
        self.coordinator.initialise("job-" + "".join(random.choices(string.ascii_letters, k=20)))

    @staticmethod
    def take_producer_id() -> None:
        with contextlib.suppress(OSError), Connection(leadership(TROUBLED)[0]) as connection:
            producer = connection.ask(InitProducerIdRequest, 1, transactional_id=None, transaction_timeout_ms=60_000)
            if not producer.error_code:
                records = batch(1, producer_id=producer.producer_id, producer_epoch=producer.producer_epoch, base_sequence=0)
                connection.ask(ProduceRequest, 8, **produce_fields(TROUBLED, records))
