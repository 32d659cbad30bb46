"""The troubles. Each is a function that returns when its trouble is over, and fails if the trouble did not take place."""

import contextlib
import functools
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from applications import Background, Reader
from cluster import Cluster, create_topic, metric
from device import Device
from kafka.protocol.producer import ProduceRequest
from launcher import wait_until
from neighbours import CLIENT_ID, Jobs, Workers, Writers, batch, produce_fields
from nodes import IDS, Connection

# Longer than the request timeouts of the clients, so that a client which is stopped meanwhile reaches them.
LASTS_SECONDS = 45
COLD_READERS = 4


@dataclass
class Scene:
    cluster: Cluster
    device: Device | None
    pause_seconds: int
    # What the trouble itself has seen go wrong.
    violations: list[str] = field(default_factory=list)

    def expect(self, condition: object, otherwise: str) -> None:
        if not condition:
            self.violations.append(otherwise)


def pause_disk(scene: Scene) -> None:
    """The neighbours' batches wait for the disk too. They are more than the scarce memory, and far less than the ample one."""
    assert scene.device
    neighbours = Writers(24, pause_seconds=15)
    with scene.device.paused(), neighbours:
        time.sleep(scene.pause_seconds)


def write_history(_: Scene) -> None:
    """Fills a topic with more than the cache holds."""
    create_topic("history", [1], {}, COLD_READERS)
    records = batch(250_000)

    def append(partition: int) -> bool:
        response = connection.ask(ProduceRequest, 8, **produce_fields("history", records, partition))
        return not response.responses[0].partition_responses[0].error_code

    with Connection(1) as connection:
        connection.socket.settimeout(60)
        for nth in range(100 * COLD_READERS):
            wait_until("a batch is stored", functools.partial(append, nth % COLD_READERS))


def saturate_disk(scene: Scene, cold_readers: int = 0) -> None:
    assert scene.device
    with scene.device.slow(), Writers(12), contextlib.ExitStack() as stack:
        time.sleep(5)
        readers = [Reader("history", stack, partition) for partition in range(cold_readers)]
        time.sleep(LASTS_SECONDS)
        scene.expect(all(reader.received_at for reader in readers), "a consumer of old records has received none")
    errors = metric("chronik_request_errors_total", '"Fetch"', "KAFKA_STORAGE_ERROR")
    scene.expect(not errors, f"consumers got KAFKA_STORAGE_ERROR {errors:.0f} times from a disk that was only busy")


def exceed_quota(scene: Scene) -> None:
    scene.cluster.command("quota", "create", "--client-id", CLIENT_ID, "--producer-byte-rate", "500000")
    with Writers(40):
        time.sleep(LASTS_SECONDS)
    scene.expect(metric("chronik_throttles_total"), "the neighbour was not throttled")


def outrun_compaction(scene: Scene) -> None:
    """Goes on until the requests that librdkafka may have piled up reach its socket timeout of a minute."""

    def is_slowing() -> bool:
        time.sleep(1)
        return metric("chronik_health_problems", "producers_slowed", nodes=[1]) > 0

    scene.cluster.command("broker", "config", "set", "log.cleaner.io.max.bytes.per.second=1000000")
    with Writers(2, 500_000, pause_seconds=0.2):
        wait_until("producers are slowed", is_slowing)
        time.sleep(80)


def fill_state_limits(scene: Scene) -> None:
    """The producers come last, because their limit rejects new transactional ids too."""

    def await_crowded(limit: str) -> None:
        def usage() -> float:
            time.sleep(2)
            return max(metric("chronik_kept", limit, nodes=[node]) / metric("chronik_kept_max", limit, nodes=[node]) for node in IDS)

        # From 90%, idle state gives way.
        wait_until(f"{limit} is nearly reached", lambda: usage() >= 0.88)

    create_topic("jobs", [3], {})
    workers, jobs = Workers(), Jobs()
    with Background(lambda: next(workers.turns), 0.05):
        with Background(jobs.take_transactional_id, 0.005):
            await_crowded("transactions_max_bytes")
            time.sleep(LASTS_SECONDS / 2)
        with Background(jobs.take_producer_id, 0.05):
            await_crowded("producers_max")
            time.sleep(LASTS_SECONDS / 2)
    codes = sorted(set(workers.errors.values()))
    scene.expect(not codes, f"{len(workers.errors)} of {Workers.COUNT} transactional ids in regular use got the errors {codes}")


def crowd_slow_line(_: Scene) -> None:
    """A request takes 18 seconds to arrive, and the unfinished ones together are larger than the scarce memory."""
    with Writers(80, line_bytes=50_000):
        time.sleep(18 + LASTS_SECONDS)


@dataclass(frozen=True)
class Trouble:
    summary: str
    cause: Callable[[Scene], None]
    # The replicas of the two topics. The first one leads.
    troubled: tuple[int, ...] = (1, 2, 3)
    healthy: tuple[int, ...] = (1, 3, 2)
    # The node whose disk is a `Device`. The others are in memory.
    device_node: int | None = None
    # For how long the queue of a busy disk may delay a request.
    delay_seconds: int = 0
    disk_size: str = "1g"
    topic_config: dict[str, str] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=dict)
    # Runs before the clients start.
    prepare: Callable[[Scene], None] = lambda _: None

    @property
    def pauses(self) -> bool:
        return self.cause is pause_disk


TROUBLES = {
    "leader-disk": Trouble("the disk of both topics' leader pauses, and other replicas can take over", pause_disk, device_node=1),
    "only-disk": Trouble(
        "the disk of the troubled topic's only replica pauses; another node leads the healthy topic",
        pause_disk,
        troubled=(1,),
        healthy=(2, 3, 1),
        device_node=1,
    ),
    "follower-disk": Trouble(
        "a follower's disk pauses; the troubled topic has two replicas and no spare",
        pause_disk,
        troubled=(1, 2),
        device_node=2,
        topic_config={"spare.replica": "false"},
    ),
    "saturated-disk": Trouble(
        "neighbours saturate the disk of both topics' only replica",
        saturate_disk,
        troubled=(1,),
        healthy=(1,),
        device_node=1,
        delay_seconds=15,
    ),
    "cold-readers": Trouble(
        "the same, while other neighbours read old records from that disk",
        functools.partial(saturate_disk, cold_readers=COLD_READERS),
        troubled=(1,),
        healthy=(1,),
        device_node=1,
        delay_seconds=15,
        prepare=write_history,
    ),
    "quota": Trouble("a neighbour with 40 connections exceeds its quota", exceed_quota),
    "compaction": Trouble(
        "neighbours write faster than compaction can follow on a small disk, so the leader slows producers",
        outrun_compaction,
        troubled=(1,),
        disk_size="400m",
        topic_config={"cleanup.policy": "compact", "segment.bytes": str(4 << 20)},
        settings={"disk-reserve-bytes": "200MiB", "log-cleaner-backoff-ms": "1000", "wal-keep-files": "never"},
    ),
    "state-limit": Trouble(
        "a neighbour fills the limits on transactional ids and on producers",
        fill_state_limits,
        settings={"transactions-max-bytes": "1MiB", "producers-max": "200"},
    ),
    "slow-line": Trouble("80 neighbours send large batches over a slow line", crowd_slow_line),
}
