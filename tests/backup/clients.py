"""Producing, consuming and committing with confluent-kafka."""

import collections
import contextlib
import logging
import random
import socket
import struct
import time

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from harness import LIMIT_SECONDS, equal, require

Record = collections.namedtuple("Record", "partition offset key value timestamp headers")
# The clients would report each node that is killed.
QUIET = logging.getLogger("kafka")
QUIET.disabled = True


def settings(address, more=None):
    return {"bootstrap.servers": address, "logger": QUIET, **(more or {})}


def consumer(address, group="reader", more=None):
    own = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "error", "fetch.wait.max.ms": 50}
    return contextlib.closing(Consumer(settings(address, own | (more or {}))))


def record(message, headers):
    return Record(message.partition(), message.offset(), message.key(), message.value(), message.timestamp()[1], headers)


def values(count, size=50):
    """Pairs of a key and a value that occurs nowhere else."""
    return [(b"key-%d" % number, random.randbytes(size)) for number in range(count)]


def write(address, topic, pairs, partitions=1):
    """Returns the records as they were acknowledged, in the order of `read`."""
    producer, outcomes = Producer(settings(address, {"enable.idempotence": True, "batch.size": 100_000})), []
    headers = [("origin", topic.encode())]
    for number, (key, value) in enumerate(pairs):
        producer.produce(topic, value, key, number % partitions, lambda *outcome: outcomes.append(outcome), headers=headers)
    equal(producer.flush(LIMIT_SECONDS), 0, f"records for {topic} without an answer")
    equal([error for error, _ in outcomes if error], [], f"errors of the producer for {topic}")
    return sorted(record(message, headers) for _, message in outcomes)


def read(address, topic, partitions=1, start=0, more=None):
    """All committed records from this offset on, by partition and offset."""
    found, ended, until = [], set(), time.monotonic() + LIMIT_SECONDS
    with consumer(address, more={"enable.partition.eof": True, "check.crcs": True, **(more or {})}) as client:
        client.assign([TopicPartition(topic, partition, start) for partition in range(partitions)])
        while len(ended) < partitions:
            require(time.monotonic() < until, f"{topic} is not read to its end within {LIMIT_SECONDS} s")
            if (message := client.poll(0.1)) is None:
                continue
            if not message.error():
                found.append(record(message, message.headers()))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                ended.add(message.partition())
            else:
                raise KafkaException(message.error())
    return sorted(found)


def commit(address, group, topic, offsets):
    """One offset for each partition."""
    with consumer(address, group) as client:
        # This waits for the coordinator.
        client.committed([TopicPartition(topic, 0)], LIMIT_SECONDS)
        client.commit(offsets=[TopicPartition(topic, *place) for place in enumerate(offsets)], asynchronous=False)
    equal(committed(address, group, topic, len(offsets)), offsets, f"the offsets of {group}")


def committed(address, group, topic, partitions):
    """The offset of each partition, or None."""
    with consumer(address, group) as client:
        places = client.committed([TopicPartition(topic, partition) for partition in range(partitions)], LIMIT_SECONDS)
    equal([place.error for place in places if place.error], [], f"errors in the offsets of {group}")
    return [place.offset if place.offset >= 0 else None for place in places]


def is_served(node):
    """Whether the node answers a request for metadata, with which every client begins."""
    body = struct.pack(">hhihi", 3, 1, 0, -1, -1)
    with socket.create_connection(("127.0.0.1", node.port), LIMIT_SECONDS) as connection:
        try:
            connection.sendall(struct.pack(">i", len(body)) + body)
            return bool(connection.recv(1))
        except ConnectionError:
            return False
