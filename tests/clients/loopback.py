"""Nodes on the loopback interface, for scripts that run in a network of their own."""

import signal
import subprocess
from pathlib import Path
from typing import Self

from launcher import LIMIT_SECONDS, Process, broker

SMALL = "--shards 1 --wal-budget-bytes 64MiB --disk-reserve-bytes 0 --offsets-topic-num-partitions 3 --transaction-state-log-num-partitions 3"


class Cluster:
    """Its ports begin at `port`. As a context manager, it starts its nodes, and kills them on exit."""

    def __init__(self, binary: str, directory: Path, size: int = 1, port: int = 9092, flags: str = "") -> None:
        self.binary, self.directory, self.flags = binary, directory, flags
        self.addresses = {node: f"127.0.0.1:{port + 10 * (node - 1)}" for node in range(1, size + 1)}
        self.servers = ",".join(self.addresses.values())
        self.nodes: dict[int, Process] = {}
        directory.mkdir(exist_ok=True)

    def __enter__(self) -> Self:
        self.start(*self.addresses)
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.nodes.values():
            process.stop()

    def data(self, node: int = 1) -> Path:
        return self.directory / str(node)

    def nodes_at(self, addresses: set[str]) -> set[int]:
        return {node for node, address in self.addresses.items() if address in addresses}

    def start(self, *nodes: int) -> None:
        """Returns when they are ready. The log of an earlier start gets the suffix `.old`."""
        peers = ",".join(f"{node}@{address}" for node, address in self.addresses.items())
        for node in nodes:
            host, port = self.addresses[node].split(":")
            place = f"--node-id {node} --peers {peers}" if len(self.addresses) > 1 else f"--advertised-addr {host} --kafka-port {port}"
            log = self.directory / f"{node}.log"
            if log.exists():
                log.replace(log.with_suffix(".old"))
            self.nodes[node] = broker(self.binary, *f"{place} --data-dir {self.data(node)} {SMALL} {self.flags}".split(), log=log)
        for node in nodes:
            self.nodes[node].await_ready()

    def terminate(self, node: int = 1) -> None:
        assert self.nodes[node].stop(signal.SIGTERM) == 0

    def is_in_sync(self) -> bool:
        return "are in sync" in self.run("cluster status", check=False)

    def run(self, line: str, text: str = "", *, check: bool = True) -> str:
        """Runs a command of the binary against this cluster, with `text` as its input."""
        command = [self.binary, *line.split(), "--bootstrap-server", self.servers]
        done = subprocess.run(command, input=text, check=False, capture_output=True, text=True, timeout=LIMIT_SECONDS)
        assert not (check and done.returncode), f"{line}: {done.stdout}{done.stderr}"
        return done.stdout
