"""Three nodes on small capped volumes serve a bystander and troublesome neighbours, with short periods and small limits.

In each round of a minute, the disk of node 3 hangs for half of the time, and then one node restarts. The run fails if the
bystander stalls or loses a record, if a neighbour is refused or gets nothing done, if a node exits, or if memory,
descriptors, threads or disk use still grow in the last third.

Needs root, Linux 6.2, loop devices, the blkio controller of cgroup v1, and 3 GiB in TMPDIR. Exits with 77 without them.
"""

import argparse
import contextlib
import math
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from volume import THROTTLE

from . import growth, plot
from .bystander import STALL_SECONDS, Bystander
from .cluster import NODES, SETTINGS, WITNESS, Cluster
from .neighbours import NEIGHBOURS
from .usage import Sampler
from .worker import Failure, Worker

ROUND_SECONDS = 60
# Whoever waits for the disk, or behind those who do, must exceed the bystander's bound.
HANG_SECONDS = 2 * STALL_SECONDS
# The others elect leaders meanwhile, and the node has records to catch up on.
DOWN_SECONDS = 5
# It only guards against a hang of the setup or of a round.
LIMIT_SECONDS = 600
# It shows that the process already has its own network and mounts.
ISOLATED = "SOAK_IS_ISOLATED"


class Soak:
    def __init__(self, cluster: Cluster, neighbours: list[str], rounds: int) -> None:
        self.cluster = cluster
        self.rounds = rounds
        self.bystander = Bystander(cluster)
        self.workers: list[Worker] = [self.bystander, *(NEIGHBOURS[name](cluster) for name in neighbours)]
        self.sampler = Sampler(cluster)

    def run(self) -> None:
        for worker in self.workers:
            worker.start()
        self.sampler.start()
        for number in range(self.rounds):
            signal.alarm(LIMIT_SECONDS)
            self.sampler.round = number
            self.play_round(number)
        self.check()
        if findings := growth.findings(self.sampler.samples, self.rounds):
            raise Failure("; ".join(findings))

    def save(self, out: Path) -> None:
        self.sampler.save(out / "samples.csv")
        (out / "soak.svg").write_text(plot.draw(self.sampler.samples, self.rounds))

    def play_round(self, number: int) -> None:
        began = time.monotonic()
        before = [worker.done for worker in self.workers]
        with self.cluster.hanging_disk():
            self.watch(HANG_SECONDS)
        self.await_replicas()
        node = self.next_to_restart(number)
        is_killed = number % 4 >= 2
        self.cluster.stop(node, is_killed)
        self.watch(DOWN_SECONDS)
        self.cluster.start(node)
        self.await_replicas()
        self.cluster.restore_leaders()
        self.watch(began + ROUND_SECONDS - time.monotonic())
        done = {worker.name: worker.done - count for worker, count in zip(self.workers, before)}
        print(
            f"round {number + 1} of {self.rounds}: {time.monotonic() - began:.0f} s, node {node} {'killed' if is_killed else 'stopped'},",
            f"the bystander waited up to {self.bystander.take_longest()}; steps:",
            ", ".join(f"{name} {count}" for name, count in done.items()),
            flush=True,
        )
        if idle := [name for name, count in done.items() if not count]:
            raise Failure(f"these clients got nothing done in round {number + 1}: {', '.join(idle)}")

    def next_to_restart(self, number: int) -> int:
        """A restart would hide a leak, so one node keeps running after the first third."""
        nodes = [node for node in NODES if node != WITNESS or number < self.rounds // 3]
        return nodes[number % len(nodes)]

    def await_replicas(self) -> None:
        deadline = time.monotonic() + 2 * ROUND_SECONDS
        while not self.cluster.is_in_sync():
            if time.monotonic() > deadline:
                raise Failure(f"the replicas are not in sync after {2 * ROUND_SECONDS} s")
            self.watch(1)

    def watch(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.check()
            time.sleep(0.2)

    def check(self) -> None:
        self.cluster.check()
        for worker in [*self.workers, self.sampler]:
            worker.check()


def isolate() -> None:
    """Starts this program again with its own network and mounts, unless it has them."""
    if ISOLATED in os.environ:
        return
    unshare = ["unshare", "--net", "--mount", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    has_caps = os.access(THROTTLE, os.W_OK) and ":blkio:/\n" in Path("/proc/self/cgroup").read_text()
    if not has_caps or subprocess.run([*unshare, "losetup", "--find"], capture_output=True, check=False).returncode:
        print("NOT CHECKED: the soak needs root, iproute2, a loop device, and the root group of cgroup v1's blkio controller")
        sys.exit(77)
    os.execvpe(unshare[0], [*unshare, *sys.orig_argv], {**os.environ, ISOLATED: "1"})


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser("perf/run soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, allow_abbrev=False)
    parser.add_argument("--minutes", type=int, default=30, help=f"the number of rounds, rounded up to a multiple of {growth.WINDOWS} (default: 30)")
    parser.add_argument("--server", type=Path, required=True, help="the binary (default: a release build)")
    parser.add_argument("--out", type=Path, required=True, help="for the plot, samples, logs and metrics (default: target/perf/DATE-soak-TIME)")
    parser.add_argument("--neighbours", nargs="*", choices=NEIGHBOURS, default=[*NEIGHBOURS], metavar="NAME", help=f"only these of {', '.join(NEIGHBOURS)}")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of the nodes, such as shards=4")
    options = parser.parse_args()
    if options.minutes < 1 or not all("=" in setting for setting in options.set):
        parser.error("--minutes must be at least 1, and --set takes NAME=VALUE")
    if not (options.server.is_file() and os.access(options.server, os.X_OK)):
        parser.error(f"{options.server} is not a program")
    return options


def main() -> None:
    options = parse()
    isolate()
    # The caps of a loop device would outlast this process.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("error: the soak was terminated"))
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"error: the setup or a round has not ended within {LIMIT_SECONDS} s"))
    options.out.mkdir(parents=True, exist_ok=True)
    settings = SETTINGS | dict(setting.split("=", 1) for setting in options.set)
    rounds = growth.WINDOWS * math.ceil(options.minutes / growth.WINDOWS)
    print(f"results: {options.out}", flush=True)
    signal.alarm(LIMIT_SECONDS)
    try:
        with contextlib.ExitStack() as stack:
            cluster = Cluster(str(options.server.resolve()), settings, options.out, stack)
            stack.callback(cluster.save_metrics)
            soak = Soak(cluster, options.neighbours, rounds)
            stack.callback(soak.save, options.out)
            soak.run()
    except Failure as failure:
        sys.exit(f"error: {failure}")
    print("the bystander has not stalled, and nothing grows")


main()
