#!/usr/bin/env python3
"""Compares the CPU time per request of two binaries, which run at the same time on one core.

Changes of the host's speed then affect both alike. Their clients share a second core. Each round starts new brokers, in alternating order.
"""

import argparse
import contextlib
import json
import math
import os
import statistics
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from launcher import PORT, Lab

LOADS = {
    "small": "--producers 64 --partitions 1 --record-size 100 --batch-size 200",
    "batches": "--producers 4 --idempotent",
    "fetch": "--partitions 1 --in-flight 1 --consumers 1 --batch-size 1200",
}


def cpu_per_request(options: argparse.Namespace, binaries: list[str]) -> list[float]:
    """In microseconds. The time of a Produce request includes that of its Fetch requests."""
    cpus = sorted(os.sched_getaffinity(0))
    commands = []
    with contextlib.ExitStack() as stack:
        for port, binary in zip((PORT, PORT + 2), binaries, strict=True):
            lab = Lab(binary, stack)
            flags = f"--data-dir {lab.directory} --bind-addr 127.0.0.1 --advertised-addr 127.0.0.1 --kafka-port {port} --wal-budget-bytes 128MiB"
            broker = lab.broker(f"{flags} --cache-memory-bytes 64MiB", ["taskset", "-c", str(cpus[0])])
            lab.await_serving(port)
            load = f"--broker 127.0.0.1:{port} --broker-pid {broker.pid} --duration {options.seconds} --json {LOADS[options.load]}"
            commands.append(["taskset", "-c", str(cpus[-1]), options.loadgen, *load.split()])
        with ThreadPoolExecutor() as pool:
            reports = [json.loads(output) for output in pool.map(subprocess.check_output, commands)]
    return [1e6 * report["broker"]["cpu_s"] / report["produced"]["requests"] for report in reports]


def compare[Subject](rounds: int, pair: list[Subject], measure: Callable[[list[Subject]], list[float]]) -> str:
    """Measures A and B in alternating order, prints each round, and returns the summary."""
    logarithms = []
    for number in range(rounds):
        order = -1 if number % 2 else 1
        first, second = measure(pair[::order])[::order]
        logarithms.append(math.log(second / first))
        print(f"round {number + 1}: A {first:.2f} us, B {second:.2f} us, B/A {second / first:.3f}", flush=True)
    error = statistics.stdev(logarithms) / math.sqrt(rounds)
    return f"B/A {math.exp(statistics.mean(logarithms)):.3f}, with a standard error of {error:.3f}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("load", choices=LOADS)
    parser.add_argument("binaries", nargs=2, metavar="BINARY", help="A and B")
    parser.add_argument("--loadgen", default="target/release/loadgen")
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--seconds", type=int, default=6)
    options = parser.parse_args()
    if options.rounds < 2:
        parser.error("--rounds must be at least 2")
    print(f"{options.load}: {compare(options.rounds, options.binaries, lambda binaries: cpu_per_request(options, binaries))}")


if __name__ == "__main__":
    main()
