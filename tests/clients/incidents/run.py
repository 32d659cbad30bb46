"""See ../incidents.sh. All scenes run at once, in a network of their own."""

import contextlib
import sys
import tempfile
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import copies
import damage
import disks
import groups
import limits
import reported
import violations
from alerts import Alerts, prometheus
from launcher import show_logs
from loopback import Cluster
from scene import Java, Stage

SCENES = {module.__name__: module.SCENE for module in (reported, groups, limits, violations, damage, disks, copies)}


def count_failures(binary: str, names: list[str], directory: Path, stack: contextlib.ExitStack) -> int:
    clusters = {}
    for index, name in enumerate(names):
        scene, home = SCENES[name], directory / name
        clusters[name] = Cluster(binary, home, scene.nodes, 9092 + 100 * index, scene.flags.format(directory=home))
        for empty in scene.directories:
            (home / empty).mkdir()
    java = stack.enter_context(Java(directory / "java.log"))
    stack.enter_context(prometheus(directory, clusters))
    stages = [Stage(stack.enter_context(cluster), Alerts(name, SCENES[name].nodes), java) for name, cluster in clusters.items()]
    for stage in stages:
        stage.alerts.await_scrapes()
    work = [(incident, stage) for name, stage in zip(names, stages, strict=True) for incident in SCENES[name].incidents]

    def has_failed(index: int) -> bool:
        incident, stage = work[index]
        try:
            incident(stage)
        except Exception:  # noqa: BLE001 (the other incidents continue)
            print(f"FAIL  {incident.__name__}\n{traceback.format_exc()}", flush=True)
            show_logs(stage.cluster.directory)
            return True
        return False

    with ThreadPoolExecutor(len(work)) as threads:
        failures = sum(threads.map(has_failed, range(len(work))))
    print(f"incidents: {len(work) - failures} passed, {failures} failed")
    return failures


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        if count_failures(sys.argv[1], sys.argv[2:] or list(SCENES), Path(directory), stack):
            show_logs(directory)
            sys.exit(1)


if __name__ == "__main__":
    main()
