#!/usr/bin/env python3
"""Measures links, and prints the results.

    perf/links.py BINARY catch-up KAFKA_LIB   a backlog in Apache Kafka, in turns with MirrorMaker 2, which Maven fetches
    perf/links.py BINARY promotion            a planned and a forced promotion of 1,000 partitions on three nodes
    perf/links.py BINARY idle                 the TCP payload for 1,000 idle partitions, in 1 to 1,000 topics; needs ss
    perf/links.py BINARY distant              one partition over a round trip of 80 ms, and a failback; needs root and /dev/net/tun

KAFKA_LIB is a directory with the jars of Kafka 4.4, such as the one that perf/run fills. SCALE=0.01 shrinks all sizes, to try the script.
"""

import bisect
import contextlib
import ctypes
import json
import os
import re
import signal
import socket
import statistics
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from launcher import PORT, Lab, Process
from queues import KAFKA_PROPERTIES, SCALE, cpu_seconds, summary

RECORD = b"x" * 1024 + b"\n"
RECORDS_PER_MB = 1024
BACKLOG_MB = int(700 * SCALE)
IDLE_SECONDS = 60
WARM_UP_TURNS, TURNS = 2, 3
STEADY_MB_PER_SECOND, STEADY_SECONDS = 20 * SCALE, 40
MIRROR_MAKER_PROPERTIES = f"""clusters=old,new
old.bootstrap.servers=127.0.0.1:{PORT + 8}
new.bootstrap.servers=127.0.0.1:{PORT + 4}
old->new.enabled=true
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
sync.topic.acls.enabled=false
tasks.max=2
new.producer.batch.size=262144
new.session.timeout.ms=120000
new.rebalance.timeout.ms=120000
replication.factor=1
offset-syncs.topic.replication.factor=1
""" + "".join(f"{kind}.storage.replication.factor=1\n" for kind in ("config", "offset", "status"))


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def wait_until(condition: Callable[[], object]) -> None:
    """Polls more often than the launcher, because the end of a wait is a measurement."""
    deadline = time.monotonic() + 240
    while not condition():
        if time.monotonic() > deadline:
            sys.exit("error: no progress within four minutes")
        time.sleep(0.02)


class Broker:
    """Offsets are polled on one connection, because a process for each poll would disturb the measurement."""

    def __init__(self, lab: Lab, process: Process, port: int, host: str = "127.0.0.1") -> None:
        self.lab, self.process, self.address = lab, process, f"{host}:{port}"
        wait_until(lambda: subprocess.run(self.command("topic list"), capture_output=True, check=False).returncode == 0)
        self.file = socket.create_connection((host, port), timeout=60).makefile("rwb")

    def command(self, line: str) -> list[str]:
        return [self.lab.binary, *line.split(), "-b", self.address]

    def run(self, line: str, records: int = 0, record: bytes = RECORD) -> str:
        ended = subprocess.run(self.command(line), input=record * records, capture_output=True, check=False)
        if ended.returncode != 0:
            sys.exit(f"error: {line}: {ended.stderr.decode()}")
        return ended.stdout.decode()

    def link(self, source: Broker, flags: str = "") -> None:
        Path(self.lab.directory, "link.properties").write_text(f"bootstrap.servers={source.address}\n")
        self.run(f"link create link {flags}")

    def call(self, key: int, version: int, head: bytes, topic: str, partitions: list[bytes]) -> bytes:
        """Returns what the response has about the partitions."""
        body = head + struct.pack(">i", 1) + string(topic) + struct.pack(">i", len(partitions)) + b"".join(partitions)
        self.file.write(struct.pack(">ihhih", len(body) + 10, key, version, 0, 0) + body)
        self.file.flush()
        return self.file.read(int.from_bytes(self.file.read(4), "big"))[14 + len(topic) :]

    def end(self, topic: str, partitions: int = 1) -> int:
        """The sum of the end offsets, which is 0 for an unknown topic."""
        response = self.call(2, 1, struct.pack(">i", -1), topic, [struct.pack(">iq", number, -1) for number in range(partitions)])
        return sum(offset for _, error, _, offset in struct.iter_unpack(">ihqq", response) if not error)

    def commit(self, topic: str, offset: int) -> None:
        response = self.call(8, 2, string("readers") + struct.pack(">ihq", -1, 0, -1), topic, [struct.pack(">iqh", 0, offset, 0)])
        if any(response):
            sys.exit(f"error: the commit has failed: {response.hex()}")

    def committed(self, topic: str) -> int:
        return int.from_bytes(self.call(9, 1, string("readers"), topic, [bytes(4)])[4:12], "big", signed=True)


def single(lab: Lab, number: int) -> Broker:
    port = PORT + 2 * number
    return Broker(lab, lab.single(number, port, f"--link-sources-dir {lab.directory}"), port)


def copy(target: Broker, topic: str, partitions: int, end: int, pids: list[int]) -> tuple[float, float]:
    """MB/s and CPU-seconds per GB, from the first copied record to the last."""
    before = target.end(topic, partitions)
    wait_until(lambda: target.end(topic, partitions) > before)
    started, megabytes, cpu = time.monotonic(), (end - target.end(topic, partitions)) / RECORDS_PER_MB, sum(map(cpu_seconds, pids))
    wait_until(lambda: target.end(topic, partitions) >= end)
    if megabytes <= 0:
        sys.exit("error: the backlog is too small to be measured")
    return megabytes / (time.monotonic() - started), (sum(map(cpu_seconds, pids)) - cpu) * 1024 / megabytes


def catch_up(lab: Lab, kafka_lib: str) -> None:
    clients = next(Path(kafka_lib).glob("kafka-clients-*.jar"), None) or sys.exit(f"error: {kafka_lib} has no jars of Kafka")
    version = clients.stem.removeprefix("kafka-clients-")
    for name in ("connect-mirror", "connect-mirror-client"):
        flags = [f"-Dartifact=org.apache.kafka:{name}:{version}", f"-DoutputDirectory={lab.directory}"]
        subprocess.run(["mvn", "-q", "-B", "dependency:copy", *flags], check=True, cwd=lab.directory)
    java = ["java", "-Xmx2G", "-cp", f"{kafka_lib}/*:{lab.directory}/*"]
    properties, maker_properties, payload = (Path(lab.directory, name) for name in ("kafka", "maker", "payload"))
    properties.write_text(f"{KAFKA_PROPERTIES}log.dirs={lab.directory}/data\n")
    maker_properties.write_text(MIRROR_MAKER_PROPERTIES)
    payload.write_bytes(RECORD)
    subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties], check=True, capture_output=True)
    kafka, linked, made = Broker(lab, lab.start([*java, "kafka.Kafka", str(properties)]), PORT + 8), single(lab, 1), single(lab, 2)
    kafka.run("topic create backlog --partitions 6")
    kafka.run("produce backlog", 1)
    linked.link(kafka, "--topics backlog")
    maker = lab.start([*java, "org.apache.kafka.connect.mirror.MirrorMaker", str(maker_properties), "--clusters", "new"])
    wait_until(lambda: made.end("backlog", 6) and linked.end("backlog", 6))
    fill = f"--producer-props bootstrap.servers={kafka.address} --topic backlog --num-records {BACKLOG_MB * RECORDS_PER_MB} --throughput -1 --payload-file {payload}"
    results = dict[str, list[tuple[float, float]]]()
    for _ in range(WARM_UP_TURNS + TURNS):
        maker.send_signal(signal.SIGSTOP)
        linked.run("link pause link")
        subprocess.run([*java, "org.apache.kafka.tools.ProducerPerformance", *fill.split()], check=True, capture_output=True)
        end = kafka.end("backlog", 6)
        os.sync()
        linked.run("link resume link")
        results.setdefault("link", []).append(copy(linked, "backlog", 6, end, [linked.process.pid]))
        os.sync()
        maker.send_signal(signal.SIGCONT)
        results.setdefault("MirrorMaker 2", []).append(copy(made, "backlog", 6, end, [made.process.pid, maker.pid]))
    for name, turns in results.items():
        rates, cpu = ([turn[column] for turn in turns[WARM_UP_TURNS:]] for column in (0, 1))
        print(f"{name}: {summary(rates, 0)} MB/s, {summary(cpu, 1)} CPU-seconds per GB")


def promotion(lab: Lab) -> None:
    source, partitions = single(lab, 0), int(1000 * SCALE)
    ports = [PORT + 2 * number for number in (1, 2, 3)]
    nodes = [lab.peer(number, ports, f"--shards 1 --link-sources-dir {lab.directory}") for number in (1, 2, 3)]
    target = Broker(lab, nodes[0], ports[0])

    def write(broker: Broker, topic: str) -> None:
        broker.run(f"produce {topic} --input json", 10, b"".join(b'{"partition":%d,"value":"%d"}\n' % (it, it) for it in range(partitions)))

    def records(broker: Broker, topic: str) -> list[str]:
        return sorted(broker.run(f"consume {topic} --from-beginning --until-end --position").splitlines())

    for topic, flag in (("planned", ""), ("forced", "--force")):
        source.run(f"topic create {topic} --partitions {partitions}")
        write(source, topic)
        target.link(source)
        wait_until(lambda: {it["lag"] for it in mirrors(target) if it["state"] != "promoted"} == {0})
        if flag:
            expected = records(source, topic)
            source.process.stop()
        else:
            write(source, topic)
        started = time.monotonic()
        target.run(f"link promote link --topic {topic} {flag}")
        seconds = time.monotonic() - started
        if records(target, topic) != (expected if flag else records(source, topic)):
            sys.exit(f"error: the topic {topic} differs from its source")
        write(target, topic)
        print(f"{topic} promotion of {partitions:,} partitions: {seconds:.1f} s")


def idle(lab: Lab) -> None:
    def carried() -> int:
        sockets = subprocess.check_output(["ss", "-tin", f"sport = :{PORT}"], text=True)
        return sum(map(int, re.findall(r"bytes_(?:acked|received):(\d+)", sockets)))

    source, target = single(lab, 0), single(lab, 1)
    for count in (1, 100, 1000):
        names = " ".join(f"topic-{count}-{number}" for number in range(count))
        source.run(f"topic create {names} --partitions {1000 // count}")
        target.link(source)
        wait_until(lambda: sum(int(str(it["partitions"])) for it in mirrors(target) if it["lag"] == 0) == 1000)
        time.sleep(20)
        before = carried()
        time.sleep(IDLE_SECONDS)
        print(f"1,000 idle partitions in {count:,} topics: {(carried() - before) / IDLE_SECONDS / 1000:.1f} KB/s")
        for broker in (source, target):
            broker.run(f"topic delete {names} --yes")


def mirrors(target: Broker) -> list[dict[str, object]]:
    status = subprocess.run(target.command("link status --output json"), capture_output=True, check=False)
    return list(json.loads(status.stdout)["links"][0]["mirrors"])


def distant(lab: Lab) -> None:
    hosts, script = ["10.77.0.1", "10.77.0.2"], Path(__file__).parent / "src/runs/sites/links.py"
    command = ["unshare", "--net", sys.executable, str(script), "10.77.0.254", *hosts]
    network = lab.stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def ask(line: str) -> str:
        assert network.stdin and network.stdout
        print(line, end="", file=network.stdin, flush=True)
        return str(network.stdout.readline())

    def site(namespace: str, host: str) -> Broker:
        flags = f"--data-dir {lab.directory}/{host} --bind-addr {host} --advertised-addr {host} --kafka-port {PORT} --link-sources-dir {lab.directory}"
        return Broker(lab, lab.broker(f"--shards 1 {flags}", ["nsenter", f"--net={namespace}"]), PORT, host)

    namespaces = ask("").split()
    if not namespaces or ctypes.CDLL(None).setns(os.open(f"/proc/{network.pid}/ns/net", os.O_RDONLY), 0) != 0:
        sys.exit("error: cannot enter the network namespace of the clients")
    source, target = map(site, namespaces, hosts)
    ask("delay 1 2 80\n")
    source.run("topic create far --partitions 1")
    source.run("group reset-offsets readers --topic far --to-earliest")
    target.link(source)
    rates = []
    for _ in range(TURNS):
        target.run("link pause link")
        source.run("produce far", BACKLOG_MB * RECORDS_PER_MB // 2)
        target.run("link resume link")
        rates.append(copy(target, "far", 1, source.end("far"), [])[0])
    print(f"one partition: {summary(rates, 0)} MB/s")
    steady(source, target)

    target.run("link promote link")
    target.run("link delete link")
    new_records = int(100 * SCALE * RECORDS_PER_MB)
    target.run("produce far", new_records)
    before = int(ask("bytes 2 1\n"))
    source.link(target, "--adopt --topics far")
    wait_until(lambda: source.end("far") == target.end("far"))
    source.run("link promote link")
    megabytes, new = (int(ask("bytes 2 1\n")) - before) / 2**20, new_records / RECORDS_PER_MB
    print(f"failback: {megabytes:.1f} MB on the network for {new:.0f} new MB of {target.end('far') / RECORDS_PER_MB:,.0f}, or {megabytes / new:.3f} times")


def steady(source: Broker, target: Broker) -> None:
    """Every 10 ms it writes, commits the source's end, and reads the target's end and committed offset."""
    first, samples, written = source.end("far"), list[tuple[float, int, int, int]](), 0
    with subprocess.Popen(source.command("produce far"), stdin=subprocess.PIPE, stderr=subprocess.DEVNULL) as producer:
        assert producer.stdin
        started = time.monotonic()
        while (elapsed := time.monotonic() - started) < STEADY_SECONDS:
            due = int(elapsed * STEADY_MB_PER_SECOND * RECORDS_PER_MB)
            producer.stdin.write(RECORD * (due - written))
            producer.stdin.flush()
            written, end = due, source.end("far")
            samples.append((time.monotonic(), end, target.end("far"), target.committed("far")))
            source.commit("far", end)
            time.sleep(0.01)
    times, ends = [it[0] for it in samples], [it[1] for it in samples]

    def age(now: float, offset: int) -> float:
        """For how long the source has had more."""
        return max(0.0, now - times[min(bisect.bisect_right(ends, offset), len(ends) - 1)])

    lags = [age(now, copied) * 1000 for now, _, copied, _ in samples]
    rate, oldest = (ends[-1] - first) / RECORDS_PER_MB / (times[-1] - times[0]), max(age(now, committed) for now, _, _, committed in samples)
    print(f"at {rate:.1f} MB/s: lag p50 {statistics.median(lags):.0f} ms, p99 {statistics.quantiles(lags, n=100)[98]:.0f} ms of {len(lags):,} samples")
    print(f"committed offsets: at most {oldest:.1f} s old")


def main() -> None:
    with contextlib.ExitStack() as stack:
        match sys.argv[1:]:
            case [binary, "catch-up", kafka_lib]:
                catch_up(Lab(binary, stack), kafka_lib)
            case [binary, "promotion"]:
                promotion(Lab(binary, stack))
            case [binary, "idle"]:
                idle(Lab(binary, stack))
            case [binary, "distant"]:
                distant(Lab(binary, stack))
            case _:
                sys.exit(__doc__)


if __name__ == "__main__":
    main()
