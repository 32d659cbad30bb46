"""What incidents act on: a cluster, its alerts, and the Java clients of Incidents.java."""

import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from alerts import Alerts
from launcher import Process
from loopback import Cluster


class Java(Process):
    """One virtual machine runs the clients of all scenes."""

    def __init__(self, log: Path) -> None:
        flags = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", os.environ["INCIDENT_JARS"] + "/*"]
        super().__init__(["java", *flags, Path(__file__).with_name("Incidents.java")], log, stdin=subprocess.PIPE, bufsize=0)

    def begin(self, cluster: Cluster, *clients: str) -> None:
        self.tell([f"{client} {cluster.servers}" for client in clients])

    def recover(self, *clients: str) -> None:
        self.tell(list(clients))

    def tell(self, lines: list[str]) -> None:
        assert self.stdin
        self.stdin.write("".join(f"{line}\n" for line in lines).encode())


@dataclass
class Stage:
    cluster: Cluster
    alerts: Alerts
    java: Java


@dataclass
class Scene:
    """Its incidents run side by side on one cluster. In `flags`, `{directory}` is the cluster's, which has the empty `directories`."""

    incidents: list[Callable[[Stage], None]]
    nodes: int = 1
    flags: str = ""
    directories: tuple[str, ...] = ()
