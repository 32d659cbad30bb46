#!/usr/bin/env python3
"""Compares the CPU time per request of two secured brokers, as paired.py does for open ones. Needs kcat.

Each has TLS, SCRAM and ACLs. A user who is no super user produces one record of 100 B in each request.
"""

import argparse
import contextlib
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import PORT, Lab
from paired import compare

PASSWORD = "the-password-of-a-benchmark"


def cpu_microseconds(pid: int) -> float:
    return sum(int(task.read_text().split()[0]) for task in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e3


def start(lab: Lab, port: int, is_strict: bool) -> int:
    """Returns the broker's process id."""
    at = Path(lab.directory)
    subprocess.run([lab.binary, "certs", "init", "--dir", at], check=True, capture_output=True)
    (at / "password").write_text(PASSWORD)
    for user in ("admin", "shop"):
        login = f"sasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\nsasl.password={PASSWORD}\n"
        (at / user).write_text(f"security.protocol=SASL_SSL\nssl.ca.location={at}/ca.pem\n{login}")
    flags = f"""--data-dir {at}/data --listeners SASL_SSL://127.0.0.1:{port} --advertised-addr localhost --wal-budget-bytes 128MiB
        --cache-memory-bytes 64MiB --ssl-keystore-location {at}/server.pem --initial-password-file {at}/password --super-users User:admin"""
    flags += f" --security-profile strict --audit-log-file {at}/audit.json" * is_strict
    broker = lab.broker(flags, ["taskset", "-c", str(min(os.sched_getaffinity(0)))])
    for line in ("topic create orders --partitions 1", f"user create shop --password {PASSWORD}", "acl create --principal shop --producer --topic orders"):
        lab.command(port, f"{line} --command-config {at}/admin")
    return broker.pid


def cpu_per_request(brokers: list[tuple[str, bool]], requests: int) -> list[float]:
    def produce(lab: Lab, port: int, pid: int) -> float:
        client = f"kcat -P -b localhost:{port} -t orders -F {lab.directory}/shop -X batch.num.messages=1 -X linger.ms=0 -X max.in.flight=64"
        before = cpu_microseconds(pid)
        records = (b"x" * 100 + b"\n") * requests
        subprocess.run(["taskset", "-c", str(max(os.sched_getaffinity(0))), *client.split()], input=records, check=True, capture_output=True)
        return (cpu_microseconds(pid) - before) / requests

    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
        labs, ports = [Lab(binary, stack) for binary, _ in brokers], [PORT, PORT + 2]
        pids = [start(lab, port, is_strict) for lab, port, (_, is_strict) in zip(labs, ports, brokers, strict=True)]
        return list(pool.map(produce, labs, ports, pids))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs=2, metavar="BINARY", help="A and B")
    parser.add_argument("--strict", action="store_true", help="B has the strict profile and an audit log")
    parser.add_argument("--rounds", type=int, default=12)
    parser.add_argument("--requests", type=int, default=150_000)
    options = parser.parse_args()
    if options.rounds < 2:
        parser.error("--rounds must be at least 2")
    os.umask(0o077)
    pair = list(zip(options.binaries, (False, options.strict), strict=True))
    print(compare(options.rounds, pair, lambda brokers: cpu_per_request(brokers, options.requests)))


if __name__ == "__main__":
    main()
