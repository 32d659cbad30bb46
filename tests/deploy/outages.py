"""One Prometheus scrapes many small clusters, and all but one of them get a fault at the same time.

    outages.py BINARY EMPTY_DIRECTORY       started by outages.sh, in namespaces whose routing and mounts it changes

Each cluster must then raise exactly the critical alerts of its fault, and show it in exactly the expected tiles. The healthy
cluster must never raise an alert. The rules are those of deploy/prometheus, with a tenth of each `for` duration.
"""

import itertools
import json
import os
import re
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import dashboards

sys.path.append(str(Path(__file__).resolve().parents[1]))
from launcher import Process, broker, peers, show_logs, wait_until

BINARY, FOLDER = sys.argv[1:]
RULES = (dashboards.ROOT / "deploy/prometheus/chronik.rules.yml").read_text()
BOARDS = dict(dashboards.dashboards())
PROMETHEUS = "127.0.0.1:21000"
# Each node has a Kafka port, a Raft port and an admin port. Nothing listens on the closed one.
CLOSED_PORT, PORTS = 21001, itertools.count(21010, 3)
DEADLINE_SECONDS = 120

MISSING, LEADERLESS, REFUSING, LACKING, DAMAGED, FULL, PROBLEMS = TILES = [
    "Nodes that are missing", "Partitions without a leader", "Partitions that refuse writes", "Partitions that lack replicas",
    "Damaged partitions", "Full disks", "Critical problems",
]
UNKNOWN = dict.fromkeys(TILES, -1)
# By cluster: the critical alerts, and the tiles that are not 0.
EXPECTED = {
    "healthy": ([], {}),
    "node-killed": (["PartitionsWithoutLeader", "PartitionsRefuseWrites"], {MISSING: 1, LEADERLESS: 1, REFUSING: 1, LACKING: 1, PROBLEMS: 2}),
    "all-killed": (["NoMajority"], UNKNOWN | {MISSING: 3}),
    "undiscovered": (["NoMajority"], UNKNOWN),
    "network-cut": (["NoMajority"], {MISSING: 2, PROBLEMS: 1}),
    "two-in-one": (["SeveralControllers"], {}),
    "disk-full": (["DiskFull", "PartitionsRefuseWrites"], {FULL: 1, REFUSING: 1, PROBLEMS: 2}),
    "disk-hangs": (["DiskHangs", "CriticalProblem"], {PROBLEMS: 1}),
    "corrupt": (["PartitionDamaged"], {DAMAGED: 1, PROBLEMS: 1}),
    "no-connections": (["CriticalProblem"], {PROBLEMS: 1}),
    "no-issuer": (["NoOauthKeys"], {PROBLEMS: 1}),
    "audit-fails": (["AuditLogFails"], {}),
}
WARNINGS = {"node-killed": "NodeDown", "network-cut": "NodeUnreachable", "undiscovered": "NotMonitored"}


class Cluster:
    def __init__(self, name, size=1, flags=""):
        self.name, self.flags, self.ports = name, flags, list(itertools.islice(PORTS, size))
        self.nodes = [self.start(node) for node in range(1, size + 1)]

    def start(self, node):
        port, name = self.ports[node - 1], f"{self.name}/{node}"
        os.makedirs(self.name, exist_ok=True)
        flags = f"--node-id {node} --data-dir {name} --admin-port {port + 2} --shards 1 --wal-budget-bytes 64MiB"
        flags += f" --disk-reserve-bytes 16MiB --offsets-topic-num-partitions 1 {self.flags.format(port=port)}"
        if len(self.ports) > 1:
            flags += f" --peers {peers(self.ports)}"
        elif "--listeners" not in flags:
            flags += f" --kafka-port {port}"
        return broker(BINARY, *flags.split(), log=f"{self.name}-{node}.log", env={})

    def command(self, words):
        return [BINARY, *words.split(), "-b", f"127.0.0.1:{self.ports[0]}"]

    def run(self, words, records=b""):
        subprocess.run(self.command(words), input=records, stdout=subprocess.DEVNULL, check=True, timeout=60)

    def publish(self, ports):
        """Tells Prometheus, as service discovery would, to scrape the nodes with these Kafka ports."""
        Path("targets").write_text(json.dumps([{"targets": [f"127.0.0.1:{port + 2}" for port in ports]}]))
        os.rename("targets", f"{self.name}.json")


def main():
    named = {name for alerts, _ in EXPECTED.values() for name in alerts}
    critical = {name for name, severity in re.findall(r"alert: Chronik(\w+).*?severity: (\w+)", RULES, re.DOTALL) if severity == "critical"}
    assert named == critical, f"critical alerts and faults differ in {named ^ critical}"
    assert TILES == [panel["title"] for panel in BOARDS["health.json"]["panels"] if panel["type"] == "stat"]

    clusters = start_clusters()
    start_prometheus(clusters)
    # A node that has keys keeps them, and the audit log is written at startup, so these two have their faults from the start.
    await_state({name: EXPECTED[name] if name in ("no-issuer", "audit-fails") else ([], {}) for name in EXPECTED})
    print("ok    before the faults, all tiles are 0 and no critical alert fires", flush=True)

    inject_faults(clusters)
    # A client leaks connections.
    address, leaked = ("127.0.0.1", clusters["no-connections"].ports[0]), []
    await_state(EXPECTED, lambda: leaked.append(socket.create_connection(address)))
    for name, (alerts, _) in EXPECTED.items():
        print(f"ok    {name}: the tiles are right, and the critical alerts are {alerts}", flush=True)
    for name, alert in WARNINGS.items():
        wait_until(f"{name} raises {alert}", lambda name=name, alert=alert: alert in firing(name, "warning"))
    print(f"ok    these warnings fire: {WARNINGS}")

    check_lag()
    check_other_panels()
    raised = query('max_over_time(ALERTS{alertstate="firing", job!~"chronik-.*"}[1h])')
    raised += query('max_over_time(ALERTS{alertstate="firing", job="chronik-healthy"}[1h])')
    assert not raised, raised
    assert not query("prometheus_rule_evaluation_failures_total > 0")
    print("ok    no alert has fired for the healthy cluster or for another program")


def start_clusters():
    """The data is in memory, so that a busy disk of this machine is no fault."""
    system("ip link set lo up")
    system(f"mount -t tmpfs none {FOLDER}")
    os.chdir(FOLDER)
    os.mkdir("disk-full")
    system("mount -t tmpfs -o size=160m none disk-full")
    oauth = "--listeners SASL_PLAINTEXT://127.0.0.1:{port} --sasl-enabled-mechanisms OAUTHBEARER"
    oauth += f" --sasl-oauthbearer-jwks-endpoint-url https://127.0.0.1:{CLOSED_PORT}/keys"
    oauth += " --sasl-oauthbearer-expected-issuer idp --sasl-oauthbearer-expected-audience kafka --http-anonymous-reads true"
    # With epoll, disk writes are system calls, which strace can hold up.
    flags = {"disk-hangs": "--io-backend epoll", "no-connections": "--max-connections 4", "no-issuer": oauth}
    flags["audit-fails"] = "--audit-log-file /dev/full"
    sizes = dict.fromkeys(["healthy", "node-killed", "all-killed", "network-cut"], 3)
    clusters = {name: Cluster(name, sizes.get(name, 1), flags.get(name, "")) for name in [*EXPECTED, "second"]}
    for cluster in clusters.values():
        for node in cluster.nodes:
            node.await_ready()
    # The same topic and group in several clusters show a panel that mixes them.
    for name, records in {"healthy": 100, "two-in-one": 1000, "disk-full": 1, "disk-hangs": 1, "all-killed": 1}.items():
        clusters[name].run("produce orders", b"record\n" * records)
    for name in ("healthy", "two-in-one"):
        clusters[name].run("consume orders -g billing --from-beginning -n 100")
    # Large batches bypass the write-ahead log, from which a restart would repair the segment.
    clusters["corrupt"].run("produce orders", (b"record" * 2000 + b"\n") * 2000)
    clusters["node-killed"].run("topic create unreplicated --partitions 3 --replication-factor 1")
    clusters["node-killed"].run("topic create strict --replication-factor 3 --config min.insync.replicas=3")
    return clusters


def start_prometheus(clusters):
    def shorten(match):
        return f"for: {int(match[1]) * {'s': 1, 'm': 60, 'h': 3600}[match[2]] // 10}s"

    Path("rules.yml").write_text(re.sub(r"for: (\d+)([smh])$", shorten, RULES, flags=re.MULTILINE))
    jobs = [{"job_name": "other", "static_configs": [{"targets": [PROMETHEUS, f"127.0.0.1:{CLOSED_PORT}"]}]}]
    for name in EXPECTED:
        clusters[name].publish(clusters[name].ports)
        jobs.append({"job_name": f"chronik-{name}", "file_sd_configs": [{"files": [f"{name}.json"], "refresh_interval": "2s"}]})
    intervals = {"scrape_interval": "2s", "evaluation_interval": "2s"}
    Path("prometheus.yml").write_text(json.dumps({"global": intervals, "rule_files": ["rules.yml"], "scrape_configs": jobs}))
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address={PROMETHEUS}"]
    Process(["prometheus", *flags], "prometheus.log").must_run()
    wait_until("Prometheus scrapes itself", lambda: query('up{job="other"} == 1'), OSError)


def inject_faults(clusters):
    for node in [clusters["node-killed"].nodes[2], *clusters["all-killed"].nodes, *clusters["undiscovered"].nodes]:
        node.stop()
    clusters["undiscovered"].publish([])
    clusters["two-in-one"].publish(clusters["two-in-one"].ports + clusters["second"].ports)

    # The rule for local addresses comes first by default.
    system("ip rule add priority 2 lookup local")
    system("ip rule delete priority 0")
    for port in clusters["network-cut"].ports:
        system(f"ip rule add priority 1 ipproto tcp dport {port + 1} blackhole")

    with open("disk-full/ballast", "w") as ballast:
        space = os.statvfs("disk-full")
        os.posix_fallocate(ballast.fileno(), 0, space.f_bavail * space.f_frsize - (8 << 20))

    hanging = clusters["disk-hangs"]
    hold = ["-e", "trace=pwrite64", "-e", "inject=pwrite64:delay_enter=1000s"]
    tracer = Process(["strace", "-f", *hold, "-p", str(hanging.nodes[0].pid)], "strace.log")
    wait_until("strace attaches", lambda: tracer.must_run() or tracer.says("attached"))
    # One write is enough. A producer that kept retrying would add the problem `writes_fail`.
    producer = Process(hanging.command("produce orders"), "producer.log", stdin=subprocess.PIPE)
    producer.stdin.write(b"record\n")
    producer.stdin.close()
    wait_until("a write hangs", lambda: tracer.says("pwrite64"))
    producer.stop()

    corrupt = clusters["corrupt"]
    corrupt.nodes[0].stop(signal.SIGTERM, timeout_seconds=60)
    [segment] = Path("corrupt").glob("1/topics/**/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"record", b"broken", 1))
    Path("corrupt-1.log").unlink()
    corrupt.start(1).await_ready()
    subprocess.run(corrupt.command("consume orders --from-beginning --until-end"), capture_output=True, check=False, timeout=60)


def await_state(expected, meanwhile=lambda: None):
    """All clusters must be in their expected state at the same time."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while True:
        meanwhile()
        tiles = {title: by_cluster("health.json", title) for title in TILES}
        found = {
            name: (firing(name, "critical"), {title: tiles[title].get(name) for title in TILES if tiles[title].get(name) != 0})
            for name in expected
        }
        wrong = {name: found[name] for name, (alerts, shown) in expected.items() if found[name] != (set(alerts), shown)}
        if not wrong:
            return
        assert time.monotonic() < deadline, "\n".join(f"{name}: expected {expected[name]}, found {it}" for name, it in wrong.items())
        time.sleep(1)


def check_lag():
    """Both producers have finished. One group has read everything, and the other is stuck."""
    assert by_cluster("lag.json", "Records behind") == {"healthy": 0, "two-in-one": 900}
    behind = by_cluster("lag.json", "Time behind")
    [(_, seen)] = query('time() - min(min_over_time(timestamp(up{job="chronik-two-in-one"})[1h:1s]))')
    assert behind["healthy"] == 0 and behind["two-in-one"] > 0 and abs(behind["two-in-one"] - seen) < 20, (behind, seen)
    print("ok    the lag of each cluster is its own, in records and in time")


def check_other_panels():
    for name, board in BOARDS.items():
        for panel, expression in dashboards.targets(board):
            for labels, _ in query(expression):
                assert labels.get("job", "").startswith("chronik-"), f"{name}, {panel['title']} shows {labels}"
        assert by_cluster(name, MISSING)["all-killed"] == 3, name
    assert by_cluster("health.json", "Reachable nodes")["all-killed"] == 0
    assert by_cluster("health.json", "Nodes")["all-killed"] == -1
    lacking = by_cluster("lag.json", LACKING)
    assert lacking["all-killed"] == lacking["undiscovered"] == -1 and "healthy" not in lacking, lacking
    print("ok    each series of each panel belongs to one cluster, and every dashboard shows a dead one")


def by_cluster(board, title):
    """A value of the panel for each cluster, as the dashboard shows them when it opens."""
    [expression] = [expression for panel, expression in dashboards.targets(BOARDS[board]) if panel["title"] == title]
    return {labels.get("job", "").removeprefix("chronik-"): value for labels, value in query(expression)}


def firing(name, severity):
    found = query(f'ALERTS{{alertstate="firing", job="chronik-{name}", severity="{severity}"}}')
    return {labels["alertname"].removeprefix("Chronik") for labels, _ in found}


def query(expression):
    found = dashboards.series(f"http://{PROMETHEUS}", expression)
    if isinstance(found, str):
        raise OSError(f"{expression}: {found}")
    return found


def system(command):
    subprocess.run(command.split(), check=True)


try:
    main()
except BaseException:
    show_logs(FOLDER)
    raise
