"""A minimal Kafka client for the scripts beside it. It never looks at records, so the broker is the limit."""

import functools
import random
import socket
import ssl
import struct
import time

from queues import varint

MIB = 1 << 20


def crc32c(data: bytes, before: int = 0) -> int:
    """`before` is the checksum of the bytes that precede these."""
    crc = before ^ 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


@functools.cache
def batch(count: int) -> bytes:
    """A batch of so many records of 1 KB."""
    now = time.time_ns() // 10**6
    body = struct.pack(">hiqqqhii", 0, count - 1, now, now, -1, -1, -1, count)
    for number in range(count):
        record = b"\0\0" + varint(2 * number) + b"\1" + varint(2048) + random.randbytes(1024) + b"\0"
        body += varint(2 * len(record)) + record
    return struct.pack(">qiibI", 0, len(body) + 9, 0, 2, crc32c(body)) + body


class Connection:
    """Produces to one topic, or fetches from it in a session. An error code raises OSError."""

    def __init__(self, port: int, topic: str, authority: str = "") -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 60, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if authority:
            context = ssl.create_default_context(cafile=authority)
            self.socket = context.wrap_socket(self.socket, server_hostname="localhost")
        self.topic = struct.pack(">ih", 1, len(topic)) + topic.encode()
        self.buffer = memoryview(bytearray(4))
        self.session = 0
        self.epoch = 0

    def fileno(self) -> int:
        return self.socket.fileno()

    def send(self, key: int, version: int, body: bytes) -> None:
        self.socket.sendall(struct.pack(">ihhih", len(body) + 10, key, version, 0, 0) + body)

    def receive(self) -> memoryview:
        return self.read(int.from_bytes(self.read(4), "big"))[4:]

    def read(self, length: int) -> memoryview:
        if len(self.buffer) < length:
            self.buffer = memoryview(bytearray(length))
        filled = 0
        while filled < length:
            if not (count := self.socket.recv_into(self.buffer[filled:length])):
                raise ConnectionError("the broker has closed the connection")
            filled += count
        return self.buffer[:length]

    def produce(self, partitions: list[int], records: int) -> None:
        """Pipelines one request for each entry."""
        for partition in partitions:
            self.send_batch(partition, records)
        codes = [self.produced() for _ in partitions]
        if any(codes):
            raise ConnectionError(f"Produce has failed with {set(codes)}")

    def send_batch(self, partition: int, records: int) -> None:
        head = struct.pack(">hhi", -1, -1, 30_000) + self.topic
        self.send(0, 3, head + struct.pack(">iii", 1, partition, len(batch(records))) + batch(records))

    def produced(self) -> int:
        """The error code of the next response."""
        return int(struct.unpack_from(">h", self.receive(), len(self.topic) + 8)[0])

    def ask(self, offsets: dict[int, int], has_session: bool = True) -> None:
        """In a session, only the offsets that have changed are needed."""
        head = struct.pack(">iiiibii", -1, 500, 1, 50 * MIB, 0, self.session, self.epoch if has_session else -1)
        asks = b"".join(struct.pack(">iiqqi", partition, -1, offset, -1, MIB) for partition, offset in offsets.items())
        self.send(1, 11, head + self.topic + struct.pack(">i", len(offsets)) + asks + bytes(6))

    def fetched(self) -> int:
        """The bytes of records in the next response."""
        response = self.receive()
        code, self.session, topics = struct.unpack_from(">hii", response, 4)
        self.epoch += self.session != 0
        at = 10 + len(self.topic)
        total = 0
        for _ in range(topics and struct.unpack_from(">i", response, at)[0]):
            error, length = struct.unpack_from(">4xh32xi", response, at + 4)
            code = code or error
            total += length
            at += 42 + length
        if code:
            raise ConnectionError(f"Fetch has failed with {code}")
        return total
