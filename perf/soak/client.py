"""A Kafka client that finds leaders and coordinators, and retries as the usual libraries do.

Each thread has its own connections. A request has no timeout, because a retry on a new connection could evade a stall.
"""

import contextlib
import socket
import struct
import threading
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from scale import PORTS, array, string

from .worker import Failure

Result = TypeVar("Result")
Partition = tuple[str, int]
Coordinator = tuple[bytes, int]

PRODUCE, FETCH, METADATA, OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR = 0, 1, 3, 8, 9, 10
CREATE_TOPICS, DELETE_TOPICS, INIT_PRODUCER_ID, ADD_PARTITIONS_TO_TXN, END_TXN = 19, 20, 22, 24, 26
UNKNOWN_TOPIC, TOPIC_ALREADY_EXISTS = 3, 36
# The error codes after which Kafka's clients send a request again.
RETRIABLE = {UNKNOWN_TOPIC, 5, 6, 7, 9, 13, 14, 15, 16, 19, 20, 41, 51, 56, 74, 75, 78}
GROUP, TRANSACTION = 0, 1
TIMEOUT_MS = 30_000
RETRY_SECONDS = 0.1


class Retry(Exception):
    """A request has failed with a retriable error."""


class Response:
    def __init__(self, data: bytes) -> None:
        self.data = data
        # After the correlation id.
        self.at = 4

    def take(self, layout: str) -> tuple[int, ...]:
        values = struct.unpack_from(">" + layout, self.data, self.at)
        self.at += struct.calcsize(">" + layout)
        return values

    def skip_string(self) -> None:
        self.take(f"{max(self.take('h')[0], 0)}x")

    def skip_to_partition(self) -> None:
        """Skips the start of a list with one topic and one partition."""
        self.take("4x")
        self.skip_string()
        self.take("8x")

    def check(self, what: str) -> None:
        """Reads an error code."""
        (code,) = self.take("h")
        if code in RETRIABLE:
            raise Retry(f"{what} has failed with error code {code}")
        if code:
            raise Failure(f"{what} has failed with error code {code}")


def only(partition: Partition, fields: bytes = b"") -> bytes:
    """A list with one topic and one partition."""
    return array([string(partition[0]) + array([struct.pack(">i", partition[1]) + fields])])


def fetch_request(partition: Partition, offset: int, max_bytes: int) -> bytes:
    """Version 4."""
    return struct.pack(">iiiib", -1, 500, 1, max_bytes, 0) + only(partition, struct.pack(">qi", offset, max_bytes))


class Client(threading.local):
    def __init__(self, client_id: str) -> None:
        self.client_id = client_id
        self.sockets: dict[int, socket.socket] = {}
        self.leaders: dict[Partition, int] = {}
        self.coordinators: dict[Coordinator, int] = {}
        # The node that is asked for metadata.
        self.node = 1

    def retry(self, request: Callable[[], Result], on_error: Callable[[Exception], None] = lambda _: None) -> Result:
        while True:
            try:
                return request()
            except (Retry, OSError) as error:
                on_error(error)
                self.leaders.clear()
                self.coordinators.clear()
                time.sleep(RETRY_SECONDS)

    def frame(self, key: int, version: int, body: bytes) -> bytes:
        head = struct.pack(">hhi", key, version, 0) + string(self.client_id)
        return struct.pack(">i", len(head) + len(body)) + head + body

    @contextlib.contextmanager
    def connection(self, node: int) -> Iterator[socket.socket]:
        """It stays open for the next request, unless this one fails with responses unread."""
        own = self.sockets.pop(node, None) or socket.socket()
        try:
            if not own.getsockname()[1]:
                own.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                own.connect(("127.0.0.1", PORTS[node]))
            yield own
        except OSError:
            own.close()
            if node == self.node:
                # Never the third node: a hanging disk may stop all of it, and a request here has no timeout.
                self.node = 2 if node == 1 else 1
            raise
        self.sockets[node] = own

    def ask_each(self, node: int, key: int, version: int, body: bytes, count: int) -> list[Response]:
        """Has so many copies of a request in flight."""

        def read(length: int) -> bytes:
            data = own.recv(length, socket.MSG_WAITALL)
            if len(data) < length:
                raise ConnectionError(f"node {node} has closed the connection")
            return data

        frame = self.frame(key, version, body)
        with self.connection(node) as own:
            for _ in range(count):
                own.sendall(frame)
            return [Response(read(int.from_bytes(read(4), "big"))) for _ in range(count)]

    def ask(self, node: int, key: int, version: int, body: bytes) -> Response:
        return self.ask_each(node, key, version, body, 1)[0]

    def find_leader(self, partition: Partition) -> int:
        response = self.ask(self.node, METADATA, 1, array([string(partition[0])]))
        for _ in range(response.take("i")[0]):
            response.take("4x")
            response.skip_string()
            response.take("4x")
            response.skip_string()
        response.take("8x")
        response.check("Metadata")
        response.skip_string()
        for _ in range(response.take("xi")[0]):
            number, leader = response.take("2xii")
            for _ in "replicas", "in sync":
                response.take(f"{4 * response.take('i')[0]}x")
            if number == partition[1] and leader > 0:
                return leader
        raise Retry(f"{partition} has no leader")

    def leader(self, partition: Partition) -> int:
        if partition not in self.leaders:
            self.leaders[partition] = self.find_leader(partition)
        return self.leaders[partition]

    def coordinator(self, name: str, kind: int) -> int:
        key = (string(name), kind)
        if key not in self.coordinators:
            response = self.ask(self.node, FIND_COORDINATOR, 1, key[0] + struct.pack(">b", kind))
            response.take("4x")
            response.check("FindCoordinator")
            response.skip_string()
            # Only the last one is kept, because some clients never use a name twice.
            self.coordinators = {key: response.take("i")[0]}
        return self.coordinators[key]

    def produce(self, partition: Partition, batch: bytes, count: int = 1, transactional_id: str = "") -> int:
        """Sends so many copies of a batch with acks=all, and returns the offset of the last."""
        owner = string(transactional_id) if transactional_id else struct.pack(">h", -1)
        body = owner + struct.pack(">hi", -1, TIMEOUT_MS) + only(partition, struct.pack(">i", len(batch)) + batch)
        responses = self.ask_each(self.leader(partition), PRODUCE, 3, body, count)
        for response in responses:
            response.skip_to_partition()
            response.check("Produce")
        return responses[-1].take("q")[0]

    def fetch(self, partition: Partition, offset: int, max_bytes: int) -> list[bytes]:
        """Returns at least one batch."""
        response = self.ask(self.leader(partition), FETCH, 4, fetch_request(partition, offset, max_bytes))
        response.take("4x")
        response.skip_to_partition()
        response.check(f"Fetch at offset {offset}")
        response.take(f"{16 * max(response.take('16xi')[0], 0) + 4}x")
        batches, rest = [], memoryview(response.data)[response.at :]
        while len(rest) >= 12 and len(rest) >= (length := 12 + int.from_bytes(rest[8:12], "big")):
            batches.append(bytes(rest[:length]))
            rest = rest[length:]
        if not batches:
            raise Retry(f"{partition} has no record at offset {offset}")
        return batches

    def commit(self, group: str, partition: Partition, offset: int) -> None:
        body = string(group) + struct.pack(">ihq", -1, 0, -1) + only(partition, struct.pack(">qh", offset, 0))
        response = self.ask(self.coordinator(group, GROUP), OFFSET_COMMIT, 2, body)
        response.skip_to_partition()
        response.check("OffsetCommit")

    def committed(self, group: str, partition: Partition) -> int:
        response = self.ask(self.coordinator(group, GROUP), OFFSET_FETCH, 1, string(group) + only(partition))
        response.skip_to_partition()
        (offset,) = response.take("q")
        response.skip_string()
        response.check("OffsetFetch")
        return offset

    def change_topic(self, key: int, version: int, body: bytes, done_code: int) -> None:
        """`done_code` is the error that a retry gets if an earlier attempt has succeeded."""

        def attempt() -> None:
            response = self.ask(self.node, key, version, body)
            response.take("8x")
            response.skip_string()
            if struct.unpack_from(">h", response.data, response.at)[0] != done_code:
                response.check("CreateTopics" if key == CREATE_TOPICS else "DeleteTopics")

        self.retry(attempt)

    def create_topic(self, topic: str, replicas: list[list[int]], configs: dict[str, object]) -> None:
        placed = [struct.pack(">i", number) + array([struct.pack(">i", node) for node in nodes]) for number, nodes in enumerate(replicas)]
        settings = [string(name) + string(str(value)) for name, value in configs.items()]
        topics = array([string(topic) + struct.pack(">ih", -1, -1) + array(placed) + array(settings)])
        self.change_topic(CREATE_TOPICS, 2, topics + struct.pack(">i?", TIMEOUT_MS, False), TOPIC_ALREADY_EXISTS)

    def delete_topic(self, topic: str) -> None:
        self.change_topic(DELETE_TOPICS, 1, array([string(topic)]) + struct.pack(">i", TIMEOUT_MS), UNKNOWN_TOPIC)
