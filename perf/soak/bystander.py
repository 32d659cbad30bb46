"""The client that must not notice its neighbours: it produces, consumes, commits and asks for metadata."""

import collections
import functools
import time
from collections.abc import Callable

from wire import MIB

from .client import GROUP, Client, Partition, Result
from .cluster import WITNESS, Cluster
from .records import CONTENT_START, numbered
from .worker import Failure, Worker

TOPIC = "bystander"
# The bound of a request with its retries. It leaves room for a failover on a busy host, and judges no speed.
STALL_SECONDS = 15
VALUE_BYTES = 50_000
# Each record is read again after so many steps, which include a restart. Retention keeps half as many again.
REREAD_STEPS = 180
RETENTION_BYTES = 7 * MIB
NO_WAIT = (0.0, "nothing")


class Bystander(Worker):
    name = "bystander"
    period_seconds = 0.5

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.client = Client(self.name)
        self.client.create_topic(TOPIC, [[1, 2, 3], [2, 1, 3]], {"retention.bytes": RETENTION_BYTES})
        # Its coordinator is not on the disk that hangs.
        groups = (f"bystander-{number}" for number in range(1000))
        self.group = next(it for it in groups if self.client.retry(functools.partial(self.client.coordinator, it, GROUP)) == WITNESS)
        self.acknowledged: collections.deque[tuple[Partition, int, int]] = collections.deque()
        # Since when it waits, and for what.
        self.waiting: tuple[float, str] | None = None
        self.longest = NO_WAIT

    def step(self, number: int) -> bool:
        client, partition = self.client, (TOPIC, number % 2)
        self.timed("Metadata", lambda: client.find_leader(partition))
        offset = self.timed("Produce", lambda: client.produce(partition, numbered(number, VALUE_BYTES)))
        self.acknowledged.append((partition, offset, number))
        self.verify(*self.acknowledged[-1])
        if len(self.acknowledged) > REREAD_STEPS:
            self.verify(*self.acknowledged.popleft())
        self.timed("OffsetCommit", lambda: client.commit(self.group, partition, offset + 1))
        if (committed := self.timed("OffsetFetch", lambda: client.committed(self.group, partition))) != offset + 1:
            raise Failure(f"it has committed offset {offset + 1} of {partition}, but gets {committed}")
        return True

    def verify(self, partition: Partition, offset: int, number: int) -> None:
        found = self.timed("Fetch", lambda: self.client.fetch(partition, offset, 1))[0]
        if int.from_bytes(found[:8], "big") != offset or found[CONTENT_START:] != numbered(number, VALUE_BYTES)[CONTENT_START:]:
            raise Failure(f"the acknowledged record at offset {offset} of {partition} is lost")

    def timed(self, what: str, request: Callable[[], Result]) -> Result:
        began = time.monotonic()

        def note(error: Exception) -> None:
            self.waiting = (began, f"{what} (last error: {error})")

        self.waiting = (began, what)
        result = self.client.retry(request, note)
        self.check()
        self.longest = max(self.longest, (time.monotonic() - began, self.waiting[1]))
        self.waiting = None
        return result

    def take_longest(self) -> str:
        (seconds, what), self.longest = self.longest, NO_WAIT
        return f"{seconds:.1f} s for {what}"

    def check(self) -> None:
        super().check()
        if (waiting := self.waiting) and time.monotonic() - waiting[0] > STALL_SECONDS:
            raise Failure(f"the bystander has waited more than {STALL_SECONDS} s for {waiting[1]}")
