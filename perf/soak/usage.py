"""Samples what each node uses, as the kernel reports it, so that the broker's own accounting cannot hide a leak."""

import contextlib
import csv
import os
import shutil
import time
from pathlib import Path

from wire import MIB

from .cluster import Cluster
from .growth import Sample
from .worker import Worker


class Sampler(Worker):
    name = "sampler"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__()
        self.cluster = cluster
        self.samples: list[Sample] = []
        self.round = 0
        self.began = time.monotonic()

    def step(self, number: int) -> bool:
        seconds = round(time.monotonic() - self.began, 1)
        for node, process in [*self.cluster.processes.items()]:
            # The process may end at any moment, and then has no memory fields.
            with contextlib.suppress(FileNotFoundError, ProcessLookupError, KeyError):
                status = dict(line.split(":", 1) for line in Path(f"/proc/{process.pid}/status").read_text().splitlines())
                amounts = {
                    # The pages of the binary are left out, because the kernel reads and drops them as it likes.
                    "memory": sum(int(status[field].split()[0]) for field in ("RssAnon", "RssShmem", "VmSwap")) / 1024,
                    "descriptors": len(os.listdir(f"/proc/{process.pid}/fd")),
                    "threads": int(status["Threads"]),
                    "disk": shutil.disk_usage(self.cluster.paths[node]).used / MIB,
                }
                self.samples += [Sample(seconds, self.round, node, name, round(amount, 1)) for name, amount in amounts.items()]
        return True

    def save(self, path: Path) -> None:
        with path.open("w", newline="") as file:
            csv.writer(file).writerows([Sample._fields, *self.samples])
