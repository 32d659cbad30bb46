#!/usr/bin/env python3
"""Checks that `bench report` names the bottleneck where it is known, and that a killed node leaves no test file.

    tests/bottlenecks.py BINARY [CASE…]

It runs in its own network and mount namespaces. Needs root, iproute2, and the blkio and cpu controllers of cgroup v1.
"""

import contextlib
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from launcher import PORT, Lab, wait_until

sys.path.append(str(Path(__file__).resolve().parents[1] / "perf"))
from volume import THROTTLE, Volume

CPU_GROUPS = Path("/sys/fs/cgroup/cpu")
SKIPPED = 77


def start(lab, count, shards=1):
    return [lab.join(node, f"--shards {shards} --wal-budget-bytes 64MiB") for node in range(1, count + 1)]


def in_memory(lab):
    """No disk can be the limit then."""
    subprocess.check_call(["mount", "-t", "tmpfs", "-o", "size=12g", "none", lab.directory])
    lab.stack.callback(subprocess.check_call, ["umount", "--lazy", lab.directory])


def cap_ports(lab, ports):
    """What is sent to each of these ports gets 80 Mbit/s."""
    lines = ["qdisc add dev lo root handle 1: htb"]
    for number, port in enumerate(ports, 1):
        lines.append(f"class add dev lo parent 1: classid 1:{number} htb rate 80mbit burst 128k cburst 128k quantum 65536")
        lines.append(f"filter add dev lo parent 1: protocol ip u32 match ip dport {port} 0xffff flowid 1:{number}")
    subprocess.run(["tc", "-batch", "-"], input="\n".join(lines) + "\n", text=True, check=True)
    lab.stack.callback(subprocess.check_call, ["tc", "qdisc", "del", "dev", "lo", "root"])


def expect(lab, kind, flags="", prefix=()):
    command = [*prefix, lab.binary, "bench", "report", "-b", f"127.0.0.1:{PORT}", "--duration", "20s", "--output", "json", *flags.split()]
    report = json.loads(subprocess.check_output(command, timeout=200))
    bottleneck = report["series"][0]["bottleneck"]
    assert bottleneck["kind"] == kind, json.dumps(report, indent=1)
    assert all(second["bottleneck"]["kind"] != "network" for second in report["series"][1:] if "--compare" in flags), report
    print(bottleneck["evidence"])
    return report["hardware"]


def capped_volume(lab):
    volume = Volume(Path(lab.directory, "1"), "xfs", lab.stack, 3)
    start(lab, 1)
    volume.cap(15, 0)
    measured = expect(lab, "disk")["disks"][0]
    assert measured["bytes_per_second"] < 20 << 20, measured


def capped_link(lab):
    in_memory(lab)
    start(lab, 3)
    cap_ports(lab, [PORT + 1, PORT + 3, PORT + 5])
    links = expect(lab, "network", "--replication-factor 3")["links"]
    assert len(links) == 6 and all(link["bytes_per_second"] < 13e6 for link in links), links


def capped_client_link(lab):
    in_memory(lab)
    start(lab, 1)
    cap_ports(lab, [PORT])
    # A second cluster does not report its CPUs, so a slow broker would look the same.
    expect(lab, "network", f"--compare 127.0.0.1:{PORT}")


def hot_partition(lab):
    in_memory(lab)
    start(lab, 1, shards=2)
    expect(lab, "one_shard", "--partitions 1")


def hot_partition_on_a_shared_disk(lab):
    in_memory(lab)
    start(lab, 3)
    expect(lab, "one_shard", "--partitions 1 --replication-factor 1")


def starved_client(lab):
    in_memory(lab)
    start(lab, 1)
    group = CPU_GROUPS / f"chronik-bottlenecks-{os.getpid()}"
    group.mkdir()
    lab.stack.callback(group.rmdir)
    (group / "cpu.cfs_quota_us").write_text("10000")
    expect(lab, "client", "--batch-size 8KiB", ["sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$@"', "sh"])


def killed_node(lab):
    in_memory(lab)
    (node,) = start(lab, 1)
    lab.start([lab.binary, "bench", "report", "-b", f"127.0.0.1:{PORT}"])
    files = Path(f"/proc/{node.pid}/fd")
    size = wait_until("the test writes", lambda: sum(file.stat().st_size for file in files.iterdir() if "hardware-test" in os.readlink(file)), OSError)
    used = shutil.disk_usage(lab.directory).used
    node.stop()
    assert size <= 64 << 20 and not list(Path(lab.directory).rglob("hardware-test"))
    wait_until("its space is free", lambda: shutil.disk_usage(lab.directory).used < used)


if __name__ == "__main__":
    if os.geteuid() != 0 or not (THROTTLE.is_dir() and CPU_GROUPS.is_dir()):
        print("this needs root and cgroup v1")
        sys.exit(SKIPPED)
    if "TESTS_OWN_NAMESPACES" not in os.environ:
        os.environ["TESTS_OWN_NAMESPACES"] = "1"
        os.execvp("unshare", ["unshare", "--net", "--mount", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", sys.executable, *sys.argv])
    cases = {case.__name__: case for case in (capped_volume, capped_link, capped_client_link, hot_partition, hot_partition_on_a_shared_disk, starved_client, killed_node)}
    for name in sys.argv[2:] or cases:
        print(f"== {name}", flush=True)
        with contextlib.ExitStack() as stack:
            cases[name](Lab(sys.argv[1], stack))
