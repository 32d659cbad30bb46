"""The three nodes of the soak, their volumes, and the faults that it injects."""

import contextlib
import json
import signal
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from launcher import Lab, Process, broker, peers
from scale import PORTS
from volume import Volume

from .worker import Failure

NODES = list(PORTS)
# It leads the neighbours' partitions, and its process is the one whose growth is judged.
WITNESS = 1
# Its disk hangs. The other two are the bystander's majority.
HARMED = 3
# MiB and operations per second. Ten times what the clients write leaves room for the WAL, housekeeping and catching up.
CAPS = (20, 2000)
# A frozen file system would be stricter, but would keep its node for ever if this process were killed.
HANGING_CAPS = (1, 1)
# A few clients reach each of these limits, and each period passes many times in a sixth of the run.
SETTINGS = {
    "shards": "2",
    "request_memory_bytes": "32MiB",
    "cache_memory_bytes": "16MiB",
    "wal_budget_bytes": "64MiB",
    "disk_reserve_bytes": "256MiB",
    "transactions_max_bytes": "1MiB",
    "log_segment_bytes": "1MiB",
    "log_retention_check_interval_ms": "1s",
    "log_cleaner_backoff_ms": "1s",
    "log_cleaner_delete_retention_ms": "10s",
    "log_cleaner_dedupe_buffer_size": "4MiB",
    "producer_id_expiration_ms": "30s",
    "offsets_retention_minutes": "1",
    "offsets_topic_num_partitions": "3",
    "transaction_state_log_num_partitions": "3",
    "raft_snapshot_threshold": "64",
    "auto_create_topics_enable": "false",
}


class Cluster:
    def __init__(self, binary: str, settings: dict[str, str], out: Path, stack: contextlib.ExitStack) -> None:
        self.lab = Lab(binary, stack)
        self.out = out
        self.flags = [f"--{name.replace('_', '-').replace('.', '-')}={value}" for name, value in settings.items()]
        self.paths = {node: Path(self.lab.directory, str(node)) for node in NODES}
        self.volumes = {node: Volume(path, "ext4", stack, gibibytes=1) for node, path in self.paths.items()}
        # Only the nodes that should be running.
        self.processes: dict[int, Process] = {}
        self.lifetimes = stack.enter_context(contextlib.ExitStack())
        self.is_hanging = threading.Event()
        for node in NODES:
            self.start(node)
        for node in NODES:
            self.lab.await_serving(PORTS[node])
            self.volumes[node].cap(*CAPS)

    def command(self, line: str) -> str:
        return self.lab.command(PORTS[WITNESS], line)

    def start(self, node: int) -> None:
        own = [f"--data-dir={self.paths[node]}/data", f"--node-id={node}", f"--peers={peers(PORTS.values())}", "--bind-addr=127.0.0.1"]
        process = broker(self.lab.binary, *own, *self.flags, log=self.out / f"node-{node}.log")
        self.processes[node] = self.lifetimes.enter_context(process)

    def stop(self, node: int, is_killed: bool) -> None:
        try:
            code = self.processes.pop(node).stop(signal.SIGKILL if is_killed else signal.SIGTERM, timeout_seconds=60)
        except subprocess.TimeoutExpired:
            raise Failure(f"node {node} has not stopped within a minute") from None
        if code and not is_killed:
            raise Failure(f"node {node} has exited with {code} after SIGTERM")

    @contextlib.contextmanager
    def hanging_disk(self) -> Iterator[None]:
        self.volumes[HARMED].cap(*HANGING_CAPS)
        self.is_hanging.set()
        try:
            yield
        finally:
            self.is_hanging.clear()
            self.volumes[HARMED].cap(*CAPS)

    def restore_leaders(self) -> None:
        self.command("cluster rebalance")

    def is_in_sync(self) -> bool:
        try:
            statuses = [json.loads(get(node, "/cluster/status")) for node in NODES]
        except OSError:
            return False
        return all(it["reachable"] == len(NODES) and not it["partitions"]["under_replicated"] and not it["partitions"]["without_leader"] for it in statuses)

    def check(self) -> None:
        for node, process in self.processes.items():
            if process.poll() is not None:
                raise Failure(f"node {node} has exited with {process.returncode}")

    def save_metrics(self) -> None:
        for node in NODES:
            with contextlib.suppress(OSError):
                (self.out / f"node-{node}.metrics").write_bytes(get(node, "/metrics"))


def get(node: int, path: str) -> bytes:
    with urllib.request.urlopen(f"http://127.0.0.1:{PORTS[node]}{path}", timeout=5) as response:
        return bytes(response.read())
