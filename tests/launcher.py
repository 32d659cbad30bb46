"""Starts, awaits and stops brokers and other servers for the Python tests and benchmarks. Shell scripts use launcher.sh."""

import contextlib
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

# Far more than anything takes, also on a slow machine.
LIMIT_SECONDS = 240
# The first port of a `Lab`.
PORT = 19300

# See environment.sh.
if "TESTS_OWN_ENVIRONMENT" not in os.environ:
    os.environ["TESTS_OWN_ENVIRONMENT"] = "1"
    for inherited in list(os.environ):
        if inherited.startswith(("KAFKA_", "CHRONIK_")) and not inherited.startswith("CHRONIK_TEST_"):
            del os.environ[inherited]


class Process(subprocess.Popen[bytes]):
    """Appends its output to `log`, if there is one. As a context manager, it kills the process on exit."""

    def __init__(self, command: list[Any], log: Path | str = "", **options: Any) -> None:
        self.log = Path(log or os.devnull)
        with open(log, "a") if log else contextlib.nullcontext() as file:
            super().__init__(command, **{"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file, **options})

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self, how: signal.Signals = signal.SIGKILL, timeout_seconds: float = LIMIT_SECONDS) -> int:
        """Sends the signal, waits until the process has exited, and returns its exit code."""
        self.send_signal(how)
        return self.wait(timeout_seconds)

    def must_run(self) -> None:
        assert self.poll() is None, f"{self.args!r} has exited with {self.returncode}: {self.log.read_text()[-2000:]}"

    def says(self, pattern: str) -> bool:
        return re.search(pattern, self.log.read_text()) is not None

    def await_ready(self) -> None:
        wait_until(f"{self.log} says that the broker is ready", lambda: self.must_run() or self.says("server ready"))


def broker(binary: str, *flags: str, prefix: Iterable[str] = (), **options: Any) -> Process:
    """`prefix` is a command that runs the broker, such as `nsenter`."""
    return Process([*prefix, binary, "standalone", *flags], **options)


def peers(ports: Iterable[int]) -> str:
    """The value of `--peers` for the nodes 1, 2 and so on, which have these ports on 127.0.0.1."""
    return ",".join(f"{node}@127.0.0.1:{port}" for node, port in enumerate(ports, 1))


def port_of(node: int) -> int:
    """The Kafka port of this node of a cluster in a `Lab`. Its Raft port is the next one."""
    return PORT + 2 * (node - 1)


class Lab:
    """A temporary directory, and processes that are killed when the stack closes. Their output is discarded.

    `single`, `peer` and `join` start a node on 127.0.0.1, whose data directory is `directory`/`node`.
    """

    def __init__(self, binary: str, stack: contextlib.ExitStack) -> None:
        self.binary = binary
        self.stack = stack
        self.directory = stack.enter_context(tempfile.TemporaryDirectory())

    def single(self, node: int, port: int, flags: str = "") -> Process:
        """Starts a node without peers."""
        return self._node(node, f"--kafka-port {port} --advertised-addr 127.0.0.1 {flags}")

    def peer(self, node: int, ports: Iterable[int], flags: str = "") -> Process:
        """Starts one of the nodes that have these ports."""
        return self._node(node, f"--node-id {node} --peers {peers(ports)} {flags}")

    def join(self, node: int, flags: str = "") -> Process:
        """Node 1 bootstraps a cluster, and any other joins it. Returns when the node serves."""
        discovery = "--bootstrap" if node == 1 else f"--join 127.0.0.1:{port_of(1) + 1}"
        process = self.single(node, port_of(node), f"--node-id {node} {discovery} {flags}")
        self.await_serving(port_of(node))
        return process

    def _node(self, node: int, flags: str) -> Process:
        return self.broker(f"--data-dir {self.directory}/{node} --bind-addr 127.0.0.1 {flags}")

    def broker(self, flags: str, prefix: Iterable[str] = ()) -> Process:
        """Starts a node with only these flags."""
        return self.stack.enter_context(broker(self.binary, *flags.split(), prefix=prefix, log=os.devnull))

    def start(self, command: list[str]) -> Process:
        return self.stack.enter_context(Process(command, os.devnull))

    def await_serving(self, *ports: int) -> None:
        """Also works for Apache Kafka."""
        for port in ports:
            self.command(port, "topic list")

    def command(self, port: int, line: str, records: bytes = b"") -> str:
        """Repeats a command of the binary until the broker accepts it, and returns its output."""
        for _ in range(600):
            ended = subprocess.run([self.binary, *line.split(), "-b", f"127.0.0.1:{port}"], input=records, capture_output=True, check=False)
            if ended.returncode == 0:
                return ended.stdout.decode()
            time.sleep(0.1)
        sys.exit(f"error: {line}: {ended.stderr.decode()}")


def wait_until(what: str, condition: Callable[[], Any], *ignored: type[Exception]) -> Any:
    """Returns the first true value of the condition. The ignored exceptions count as false."""
    deadline = time.monotonic() + LIMIT_SECONDS
    while time.monotonic() < deadline:
        with contextlib.suppress(*ignored):
            if value := condition():
                return value
        time.sleep(0.1)
    raise AssertionError(f"{what}: not within {LIMIT_SECONDS} s")


def show_logs(folder: Path | str, pattern: str = "*.log") -> None:
    for log in sorted(Path(folder).glob(pattern)):
        print(f"---- {log}", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")
