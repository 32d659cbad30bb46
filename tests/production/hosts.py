"""Hosts with the manual's names, and shells on them. It assumes the namespaces of run.sh, and leaves nothing outside them.

Each host has its own network, name, /var/lib and /mnt. The test itself shares the network of node1, which is thus `localhost`.
"""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from harness import LIMIT_SECONDS, Process, wait_until

WORK = Path("/run/production")
NAMES = ["node1", "node2", "node3", "node4", "upstream", "kafka1", "plain1", "plain2", "plain3"]
ADDRESSES = {name: f"10.0.0.{number}" for number, name in enumerate(NAMES, 1)}
DISKS = ["/var/lib/chronik", "/mnt/disk2/chronik"]
ENVIRONMENT = {"PATH": f"{WORK}/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true"}


class Shell:
    """A terminal that keeps its variables from one command to the next, and whose user confirms a question."""

    def __init__(self, directory, variables=(), prefix=()):
        self.directory, self.prefix = directory, prefix
        self.variables = {**ENVIRONMENT, "HOME": str(directory), **dict(variables)}

    def run(self, command, code=0, until=None):
        """Returns all output. `code=None` accepts any exit code. The command is interrupted once it has printed `until`."""
        keyboard, terminal = os.openpty()
        with tempfile.TemporaryDirectory(dir=WORK) as scratch, open(keyboard, "wb", 0) as keys, open(terminal) as stdin:
            keys.write(b"y\n")
            line = [*self.prefix, "bash", "-aeo", "pipefail", "-c", f"trap 'env -0 >{scratch}/variables' EXIT\n{command}"]
            process = Process(line, f"{scratch}/output", stdin=stdin, cwd=self.directory, env=self.variables, start_new_session=True)
            try:
                if until:
                    wait_until(f"{command} prints {until}", lambda: process.says(until) or process.must_run())
                    os.killpg(process.pid, signal.SIGTERM)
                process.wait(LIMIT_SECONDS)
                if not until:
                    self.variables = dict(it.split("=", 1) for it in Path(scratch, "variables").read_text().split("\0")[:-1])
                    self.variables.pop("SHLVL", None)
            finally:
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)
                    process.wait()
                output = process.log.read_text(errors="replace")
                with open(WORK / "commands.log", "a") as log:
                    print(f"$ {command.strip()}\n{output[:3000]}", file=log)
        assert until or code in (None, process.returncode), f"`{command.strip()}` has exited with {process.returncode}: {output[-3000:]}"
        return output

    def ask(self, words, code=0):
        """Returns the JSON output of a command of chronik-server."""
        self.run(f"chronik-server {words} --output json >{WORK}/response", code)
        return json.loads((WORK / "response").read_text())

    def write(self, name, text):
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)


class Host(Shell):
    def __init__(self, name):
        self.name, self.service = name, None
        directory = WORK / name
        directory.mkdir()
        network = [] if name == "node1" else ["--net"]
        holder = Process(["unshare", "--mount", "--uts", *network, "sh", "-c", "echo; exec sleep inf"], stdout=subprocess.PIPE)
        holder.stdout.readline()
        super().__init__(directory, prefix=["nsenter", f"-t{holder.pid}", "-m", "-u", "-n", "env", "-C", str(directory)])
        self.write("host.pid", str(holder.pid))
        self.run(f"hostname {name}; for disk in /var/lib /mnt; do mount -t tmpfs -o size=8G disk $disk; done")
        if network:
            Shell(WORK).run(f"ip link add {name} up master switch type veth peer eth0 netns {holder.pid}")
            self.run(f"ip link set lo up; ip link set eth0 up; ip address add {ADDRESSES[name]}/24 dev eth0")
        self.erase()

    def start(self, command="chronik-server standalone --config chronik.toml"):
        self.run("chown -R chronik: .")
        line = [*self.prefix, "systemctl", "supervise", command]
        self.service = Process(line, WORK / f"{self.name}.log", env=self.variables)

    def metrics_port(self):
        """Returns its URL."""
        is_strict = "security_profile" in (self.directory / "chronik.toml").read_text()
        return f"{'https' if is_strict else 'http'}://{self.name}:9404"

    def await_health(self, state="synced"):
        probe = ["curl", "-fso/dev/null", "--cacert", self.directory / "certs/ca.pem", f"{self.metrics_port()}/health/{state}"]
        wait_until(f"{self.name} is {state}", lambda: self.service.must_run() or not subprocess.call(probe, env=ENVIRONMENT))

    def is_running(self):
        return self.service is not None and self.service.poll() is None

    def pid(self):
        return int((self.directory / "broker.pid").read_text())

    def stop(self, how=signal.SIGTERM):
        if self.is_running():
            os.kill(self.pid(), how)
            self.service.wait(LIMIT_SECONDS)

    def erase(self):
        self.stop(signal.SIGKILL)
        self.run(f"for disk in {' '.join(DISKS)}; do rm -rf $disk; install -d -m 700 -o chronik -g chronik $disk; done")

    def segments(self, topic_id):
        """Returns the paths of the topic's segments."""
        return sorted(self.run(f"find {' '.join(DISKS)} -path '*/topics/{topic_id}/*.log' 2>/dev/null || true").split())


def create(binary):
    assert os.getpid() == 1, "this mounts over /run and files in /etc, so start it with tests/production/run.sh"
    subprocess.run(["mount", "-t", "tmpfs", "work", "/run"], check=True)
    shutil.copytree(Path(__file__).parent / "bin", WORK / "bin")
    shutil.copy(binary, WORK / "bin/chronik-server")
    shell = Shell(WORK)
    shell.write("hosts", "127.0.0.1 localhost\n10.0.0.1 minio\n" + "".join(f"{ip} {name}\n" for name, ip in ADDRESSES.items()))
    shell.write("passwd", "root:x:0:0::/:/bin/sh\nchronik:x:990:990::/:/bin/sh\n")
    shell.write("group", "root:x:0:\nchronik:x:990:\n")
    shell.run("""chmod -R a+rX .; for file in hosts passwd group; do mount --bind $file /etc/$file; done
        ip link set lo up; ip link add switch address 02:00:00:00:00:01 up type bridge; ip address add 10.0.0.1/24 dev switch""")
    os.umask(0o077)
    return {name: Host(name) for name in NAMES}
