"""Runs services of the compose file as a container engine would, and uses them.

    compose.py BINARY PROFILE "SERVICE…" <MODEL     MODEL is the output of `docker compose config --format json`

It must run as root, in namespaces of its own for network, mounts and process ids: it changes all three.
"""

import ctypes
import json
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import seccomp  # type: ignore[import-not-found]

sys.path.append(str(Path(__file__).resolve().parents[1]))
from launcher import broker, wait_until

BINARY, PROFILE, NAMES = sys.argv[1], Path(sys.argv[2]), sys.argv[3].split()
SERVICES = json.load(sys.stdin)["services"]


def confine() -> None:
    """Loads the profile. A call that it does not list kills the process here, so that no omission stays unnoticed."""
    rules = seccomp.SyscallFilter(seccomp.KILL_PROCESS)
    profile = json.loads(PROFILE.read_text())
    # Its flags cannot be filtered. After this error the C library uses clone.
    rules.add_rule(seccomp.ERRNO(profile["defaultErrnoRet"]), "clone3")
    for rule in profile["syscalls"]:
        assert rule["action"] == "SCMP_ACT_ALLOW", rule
        arguments = [
            seccomp.Arg(it["index"], getattr(seccomp, it["op"].removeprefix("SCMP_CMP_")), it["value"], it["valueTwo"])
            for it in rule.get("args", [])
        ]
        for name in rule["names"]:
            rules.add_rule(seccomp.ALLOW, name, *arguments)
    rules.load()


def ip(command: str) -> None:
    subprocess.run(["ip", *command.split()], check=True)


def connect(folder: Path) -> None:
    """Gives each service a network namespace, an address, a name, and its published ports."""
    subprocess.run(["mount", "-t", "tmpfs", "none", "/run"], check=True)
    for command in ["link set lo up", "link add hub type bridge", "address add 10.9.0.1/24 dev hub", "link set hub up"]:
        ip(command)
    hosts = "127.0.0.1 localhost\n"
    for number, name in enumerate(NAMES, 2):
        address = f"10.9.0.{number}"
        hosts += f"{address} {name}\n"
        ip(f"netns add {name}")
        ip(f"link add {name} master hub up type veth peer name eth0 netns {name}")
        for command in ["link set lo up", f"address add {address}/24 dev eth0", "link set eth0 up"]:
            ip(f"-n {name} {command}")
        for port in SERVICES[name]["ports"]:
            listen = f"TCP-LISTEN:{port['published']},bind={port['host_ip']},fork"
            subprocess.Popen(["socat", listen, f"TCP:{address}:{port['target']}"])
    (folder / "hosts").write_text(hosts)
    subprocess.run(["mount", "--bind", folder / "hosts", "/etc/hosts"], check=True)


def inside(folder: Path, name: str) -> dict[str, Any]:
    """The arguments of `subprocess` for a process in the container of a service."""

    def enter() -> None:
        with open(f"/run/netns/{name}") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
        confine()

    small = {"CHRONIK_WAL_BUDGET_BYTES": "64MiB", "CHRONIK_DISK_RESERVE_BYTES": "0"}
    image = {"CHRONIK_DEFAULT_DATA_DIR": str(folder / name), "CHRONIK_DEFAULT_BIND_ADDR": "0.0.0.0"}
    return {"env": small | image | SERVICES[name]["environment"], "preexec_fn": enter}


def client(command: str, records: str = "", **place: Any) -> str:
    words = [BINARY, *command.split()]
    return subprocess.run(words, input=records, stdout=subprocess.PIPE, text=True, check=True, **place).stdout


def main(folder: Path) -> None:
    connect(folder)
    nodes = [broker(BINARY, **inside(folder, name)) for name in NAMES]

    def is_ready(name: str) -> bool:
        for node in nodes:
            node.must_run()
        return not subprocess.run([BINARY, "doctor", "--ready"], capture_output=True, check=False, **inside(folder, name)).returncode

    wait_until("all services are healthy", lambda: all(map(is_ready, NAMES)))

    # Each node leads a partition, so the clients need the advertised address of each.
    published = f"-b localhost:{SERVICES[NAMES[0]]['ports'][0]['published']}"
    client(f"topic create orders --partitions {len(NAMES)} {published}")
    for partition in range(len(NAMES)):
        client(f"produce orders --partition {partition} {published}", f"{partition}\n")
    consume = "consume orders --from-beginning --until-end"
    for read in [client(f"{consume} {published}"), client(f"{consume} -b {NAMES[0]}:9094", **inside(folder, NAMES[-1]))]:
        assert sorted(read.split()) == [str(number) for number in range(len(NAMES))], read
    for node in nodes:
        assert node.stop(signal.SIGTERM) == 0
    print("every client has read the records")


with tempfile.TemporaryDirectory() as temporary:
    main(Path(temporary))
