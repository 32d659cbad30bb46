"""Record batches for the clients of the soak. Python computes checksums slowly, so large batches are made once."""

import functools
import random
import struct
import time

from queues import varint
from wire import crc32c

TRANSACTIONAL = 16
# Before it are the offset and the leader epoch, which the broker sets.
CONTENT_START = 16


def body(records: list[tuple[bytes, bytes]], producer: tuple[int, int] | None = None) -> bytes:
    """The part of a batch after its checksum. A producer's id and epoch make it the first batch of a transaction."""
    now = time.time_ns() // 10**6
    attributes, writer = (TRANSACTIONAL, (*producer, 0)) if producer else (0, (-1, -1, -1))
    encoded = struct.pack(">hiqqqhii", attributes, len(records) - 1, now, now, *writer, len(records))
    for number, (key, value) in enumerate(records):
        record = b"\0\0" + varint(2 * number) + varint(2 * len(key)) + key + varint(2 * len(value)) + value + b"\0"
        encoded += varint(2 * len(record)) + record
    return encoded


def seal(encoded: bytes, checksum: int | None = None) -> bytes:
    return struct.pack(">qiibI", 0, len(encoded) + 9, 0, 2, crc32c(encoded) if checksum is None else checksum) + encoded


@functools.cache
def keyed(keys: int, value_bytes: int) -> bytes:
    return seal(body([(b"key-%d" % number, random.randbytes(value_bytes)) for number in range(keys)]))


def numbered(number: int, value_bytes: int) -> bytes:
    """One record, whose value ends with the number."""
    head, checksum = numbered_head(value_bytes)
    tail = struct.pack(">qx", number)
    return seal(head + tail, crc32c(tail, checksum))


@functools.cache
def numbered_head(value_bytes: int) -> tuple[bytes, int]:
    head = body([(b"", random.randbytes(value_bytes))])[: -struct.calcsize(">qx")]
    return head, crc32c(head)
