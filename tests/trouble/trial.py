"""One run: starts three nodes and the applications, causes one trouble, counts the records, and judges the counts.

It needs network, mount and process namespaces of its own, so that nothing that it creates outlasts it.
"""

import contextlib
import time
from dataclasses import dataclass
from pathlib import Path

from applications import CLIENTS, Background, Cell, Producers, Reader
from cluster import (
    HEALTHY,
    TOPICS,
    TROUBLED,
    Cluster,
    create_topic,
    leadership,
    metric,
    refusals,
)
from device import Device, mount
from launcher import wait_until
from nodes import IDS, create_network
from troubles import TROUBLES, Scene

MEMORY = {"ample": "512MiB", "scarce": "16MiB"}
# The applications run for so long before and after the trouble. Each producer sends at least once meanwhile.
CALM_SECONDS = 7
# The request timeout of Java and librdkafka. A wait that reaches it makes clients send again.
WAIT_MAX_SECONDS = 30


@dataclass(frozen=True)
class Plan:
    trouble: str
    # Zero for a trouble that stops no disk.
    pause_seconds: int
    memory: str

    def __str__(self) -> str:
        return f"{self.trouble}{f' {self.pause_seconds} s' if self.pause_seconds else ''}, {self.memory}"


@dataclass
class Result:
    plan: Plan
    # By topic, and then by client.
    cells: dict[str, dict[str, Cell]]
    consumer_wait_seconds: dict[str, float]
    leaders_stayed: bool
    memory_ran_out: bool
    refusals: dict[str, int]
    violations: list[str]


def run(binary: str, plan: Plan, directory: Path) -> Result:
    trouble = TROUBLES[plan.trouble]
    create_network()
    cluster = Cluster(binary, directory, {"request-memory-bytes": MEMORY[plan.memory], **trouble.settings})
    with contextlib.ExitStack() as stack:
        scene = Scene(cluster, None, plan.pause_seconds)
        for node in IDS:
            if node == trouble.device_node:
                scene.device = Device(directory / str(node), stack)
            else:
                mount(directory / str(node), stack, "-t", "tmpfs", "-o", f"size={trouble.disk_size}", "disk")
        stack.enter_context(cluster)
        cluster.await_formed()
        create_topic(TROUBLED, trouble.troubled, trouble.topic_config)
        create_topic(HEALTHY, trouble.healthy, {})
        trouble.prepare(scene)
        result = observe(plan, scene, Producers(directory, stack))
        cluster.must_run()
    result.violations += judge(result)
    return result


def observe(plan: Plan, scene: Scene, producers: Producers) -> Result:
    trouble = TROUBLES[plan.trouble]
    preferred = [trouble.troubled[0], trouble.healthy[0]]
    wait_until("the preferred replicas lead", lambda: [leadership(topic)[0] for topic in TOPICS] == preferred, OSError, IndexError)
    before = [leadership(topic) for topic in TOPICS]
    producers.prove_working()
    with contextlib.ExitStack() as stack:
        stack.enter_context(Background(producers.produce_due, 0.05))
        readers = {topic: Reader(topic, stack) for topic in TOPICS}
        wait_until("the consumers receive records", lambda: all(reader.received_at for reader in readers.values()))
        time.sleep(CALM_SECONDS)
        trouble.cause(scene)
        time.sleep(CALM_SECONDS)
        waits = {topic: reader.wait_seconds() for topic, reader in readers.items()}
    producers.prove_working(is_after_pause=plan.pause_seconds > 0)
    cells = {topic: producers.count(topic) for topic in TOPICS}
    leaders_stayed = before == [leadership(topic) for topic in TOPICS]
    return Result(plan, cells, waits, leaders_stayed, metric("chronik_request_memory_waits_total") > 0, refusals(), scene.violations)


def judge(result: Result) -> list[str]:
    """A closed connection is no excuse: while leaders stay and requests do not time out, only the broker can have closed it."""
    plan, violations = result.plan, []
    delay_seconds = plan.pause_seconds or TROUBLES[plan.trouble].delay_seconds
    is_undisturbed = plan.memory == "ample" and result.leaders_stayed
    for topic, cells in result.cells.items():
        for name, cell in cells.items():
            client = CLIENTS[name]
            forbidden = {"lost"} if name not in ("rdkafka-acks0", "rdkafka-acks1") else set()
            if client.is_idempotent:
                forbidden |= {"doubled", "reordered"}
            elif is_undisturbed and delay_seconds < client.timeout_seconds:
                forbidden |= {"lost", "doubled", "reordered", "failed"}
                # Java retries in another order than it has sent, so it cannot keep its order once the ISR is too small.
                if client.program == "java" and "min_insync_replicas" in result.refusals:
                    forbidden.remove("reordered")
            violations += [f"{name}: {getattr(cell, kind)} {kind} in {topic}" for kind in sorted(forbidden) if getattr(cell, kind)]
    waits = {name: max(result.cells[topic][name].wait_seconds for topic in TOPICS) for name in CLIENTS}
    waits["a consumer"] = max(result.consumer_wait_seconds.values())
    stopped = [f"{name} {seconds:.0f} s" for name, seconds in waits.items() if seconds >= WAIT_MAX_SECONDS]
    if stopped and not delay_seconds:
        violations.append(f"neighbours made clients wait: {', '.join(stopped)}")
    needs_every_replica = len(TROUBLES[plan.trouble].troubled) < len(IDS)
    if needs_every_replica and result.consumer_wait_seconds[TROUBLED] < plan.pause_seconds / 2:
        violations.append("the pause did not stop the troubled topic")
    if plan.memory == "ample" and result.memory_ran_out:
        violations.append("the ample memory ran out")
    return violations
