"""Ordinary clients that hold what the bystander needs too: memory, the disk, the limits on state, and disk space.

Each may wait for long, but none may get an error that applications treat as fatal. Together they write about 2 MB/s.
"""

import functools
import socket
import struct
import time
from collections.abc import Callable

from scale import PORTS, string
from wire import MIB, batch

from . import records
from .client import (
    ADD_PARTITIONS_TO_TXN,
    END_TXN,
    FETCH,
    INIT_PRODUCER_ID,
    TRANSACTION,
    Client,
    Response,
    fetch_request,
    only,
)
from .cluster import HARMED, WITNESS, Cluster
from .worker import Worker

EVERYWHERE = [1, 2, 3]
# The records of 1 KB in a batch of 1 MB.
LARGE = 1000


class Neighbour(Worker):
    """It has a topic of its own name."""

    def __init__(self, replicas: list[list[int]], configs: dict[str, object]) -> None:
        super().__init__()
        self.client = Client(self.name)
        self.client.create_topic(self.name, replicas, configs)
        self.partition = (self.name, 0)

    def write(self, records: bytes, partition: int = 0, count: int = 1) -> bool:
        self.client.retry(lambda: self.client.produce((self.name, partition), records, count))
        return True


class Throttled(Neighbour):
    """Many connections under a quota, whose requests together exceed the request memory."""

    name = "throttled"
    threads = 48

    def __init__(self, cluster: Cluster) -> None:
        super().__init__([[WITNESS]], {"retention.bytes": 4 * MIB})
        cluster.command(f"quota create --client-id {self.name} --producer-byte-rate 500000")
        self.batch = batch(LARGE)

    def step(self, number: int) -> bool:
        return self.write(self.batch)


class Stuck(Neighbour):
    """Producers of a partition whose only follower has the hanging disk. They too could fill the request memory."""

    name = "stuck"
    threads = 12

    def __init__(self, cluster: Cluster) -> None:
        super().__init__([[WITNESS, HARMED]], {"retention.bytes": 4 * MIB, "spare.replica": "false"})
        self.cluster = cluster
        self.batch = batch(LARGE)

    def step(self, number: int) -> bool:
        # A healthy partition would take their batches as fast as the disk does.
        return self.cluster.is_hanging.is_set() and self.write(self.batch, count=4)


class Reader(Neighbour):
    """Its topic is larger than the cache."""

    STORED_MIB = 24

    def __init__(self, cluster: Cluster) -> None:
        super().__init__([EVERYWHERE], {})
        for _ in range(self.STORED_MIB):
            self.write(batch(LARGE))


class SlowReaders(Reader):
    """They ask for more than the response memory. Half of them read slowly, and the others not at all."""

    name = "slow-readers"
    threads = 8
    PATIENCE_SECONDS = 25

    def step(self, number: int) -> bool:
        leader = self.client.retry(lambda: self.client.find_leader(self.partition))
        with socket.socket() as own:
            own.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
            own.settimeout(self.PATIENCE_SECONDS)
            try:
                own.connect(("127.0.0.1", PORTS[leader]))
                own.sendall(self.client.frame(FETCH, 4, fetch_request(self.partition, 0, 16 * MIB)))
                deadline = time.monotonic() + self.PATIENCE_SECONDS
                while time.monotonic() < deadline and (number % 2 or own.recv(1 << 16)):
                    time.sleep(0.5)
            except OSError:
                return False
        return True


class ColdReader(Reader):
    """Replays its topic again and again."""

    name = "cold-reader"
    period_seconds = 0.5

    def step(self, number: int) -> bool:
        self.client.retry(lambda: self.client.fetch(self.partition, number % self.STORED_MIB * LARGE, MIB))
        return True


class Jobs(Neighbour):
    """Takes a new transactional id and producer for each checkpoint, as Flink does, and a new group for each job."""

    name = "jobs"
    period_seconds = 0.2
    CHECKPOINTS = 20
    # Long ids reach transactions_max_bytes within minutes.
    PREFIX = "sink-" + "x" * 1000

    def __init__(self, cluster: Cluster) -> None:
        super().__init__([EVERYWHERE], {"retention.ms": 10_000, "segment.ms": 10_000})
        # The first use creates each internal topic.
        self.step(next(self.numbers))
        for topic in "__transaction_state", "__consumer_offsets":
            cluster.command(f"topic alter {topic} --config segment.bytes={MIB} --yes")

    def step(self, number: int) -> bool:
        client, name = self.client, f"{self.PREFIX}-{number}"

        def ask(what: str, key: int, fields: bytes) -> Response:
            response = client.ask(client.coordinator(name, TRANSACTION), key, 1, string(name) + fields)
            response.take("4x")
            if key == ADD_PARTITIONS_TO_TXN:
                response.skip_to_partition()
            response.check(what)
            return response

        producer_id, epoch = client.retry(lambda: ask("InitProducerId", INIT_PRODUCER_ID, struct.pack(">i", 600_000))).take("qh")
        producer = struct.pack(">qh", producer_id, epoch)
        client.retry(lambda: ask("AddPartitionsToTxn", ADD_PARTITIONS_TO_TXN, producer + only(self.partition)))
        row = records.seal(records.body([(b"", b"row")], (producer_id, epoch)))
        client.retry(lambda: client.produce(self.partition, row, transactional_id=name))
        client.retry(lambda: ask("EndTxn", END_TXN, producer + struct.pack(">?", number % 5 > 0)))
        if number % self.CHECKPOINTS == 0:
            client.retry(lambda: client.commit(f"job-{number}", self.partition, number))
        return True


class Changelog(Neighbour):
    """Overwrites a few keys, so that only compaction frees its space."""

    name = "changelog"
    period_seconds = 0.25

    def __init__(self, cluster: Cluster) -> None:
        super().__init__([EVERYWHERE] * 4, {"cleanup.policy": "compact"})

    def step(self, number: int) -> bool:
        return self.write(records.keyed(16, 8000), number % 4)


class ShortRetention(Neighbour):
    """Its records expire after ten seconds."""

    name = "short-retention"
    period_seconds = 0.25

    def __init__(self, cluster: Cluster) -> None:
        super().__init__([EVERYWHERE] * 2, {"retention.ms": 10_000, "message.timestamp.type": "LogAppendTime"})

    def step(self, number: int) -> bool:
        return self.write(batch(64), number % 2)


class PassingTopics(Worker):
    """Creates a topic, writes to it, and deletes an older one."""

    name = "passing-topics"
    period_seconds = 4
    KEPT = 3

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.client = Client(self.name)

    def step(self, number: int) -> bool:
        topic = f"passing-{number}"
        self.client.create_topic(topic, [EVERYWHERE] * 2, {})
        for partition in range(2):
            self.client.retry(functools.partial(self.client.produce, (topic, partition), batch(256)))
        if number >= self.KEPT:
            self.client.delete_topic(f"passing-{number - self.KEPT}")
        return True


NEIGHBOURS: dict[str, Callable[[Cluster], Worker]] = {
    kind.name: kind for kind in (Throttled, Stuck, SlowReaders, ColdReader, Jobs, Changelog, ShortRetention, PassingTopics)
}
