#!/usr/bin/env python3
"""Measures consumers on loopback, in its own network namespace. Needs root and two CPUs.

    perf/reads.py ROW,ROW… NAME=BINARY… [kafka=KAFKA_LIB]

groups        four groups read the last GB, from a broker with one core
tls           the same over TLS
tool          kafka-consumer-perf-test reads the last GB, on the broker's two cores; needs KAFKA_LIB
cold          one group reads a GB from disk, from one core, beside 500 produces a second
cold-full     the same with a cache of 128 MiB, which does not grow meanwhile
shared        four groups read a GB from disk

These run without Kafka:

wide          a consumer waits on one partition, and on 1,000 of which one is busy
follower      the delay of a quiet partition's record on the leader and on a follower
stalled-512m  1,000 consumers stop reading, in a control group of 512 MiB
stalled-8g    the same with 8 GiB

The brokers alternate. Each turn has a new Chronik, and the same Kafka, which warms up first.
SCALE=0.01 shrinks the GB and TURNS=1 runs one turn, to try the script.
"""

import contextlib
import itertools
import os
import re
import resource
import select
import signal
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from launcher import PORT, Lab, port_of
from queues import KAFKA_PROPERTIES, KAFKA_WARM_UP_SECONDS, SCALE, cpu_seconds, summary
from wire import MIB, Connection, batch

TURNS = int(os.environ.get("TURNS", "3"))
PARTITIONS = 4
BATCH_RECORDS = 15
# Of each partition, so that the topic has a GB.
BATCHES = 25 * max(1, int(700 * SCALE))
CPUS = sorted(os.sched_getaffinity(0))[:2]
Results = dict[str, float]


class Turn:
    """One broker with its topics. `kafka` is that process's id, or 0 for Chronik."""

    def __init__(self, lab: Lab, common: Common, kafka: int) -> None:
        self.lab = lab
        self.common = common
        self.kafka = kafka
        self.pid = kafka
        self.port = PORT + 8 if kafka else PORT
        self.flags = ""

    def start(self, cores: int, prefix: tuple[str, ...] = ()) -> None:
        """With one core, the client gets the other."""
        os.sched_setaffinity(0, CPUS[-cores:])
        if self.kafka:
            cpus = ",".join(map(str, CPUS[-cores:]))
            subprocess.run(["taskset", "-apc", cpus, str(self.pid)], check=False, capture_output=True)
        else:
            listeners = f"--listeners PLAINTEXT://127.0.0.1:{PORT},SSL://127.0.0.1:{PORT + 2} --advertised-addr localhost"
            security = f"--ssl-keystore-location {self.common.certs}/server.pem"
            self.process = self.lab.broker(f"--data-dir {self.lab.directory}/0 {listeners} {security} {self.flags}", prefix)
            self.pid = self.process.pid
        os.sched_setaffinity(0, CPUS[:cores])
        self.lab.await_serving(self.port)

    def topic(self, partitions: int, flags: str = "") -> str:
        name = f"t{time.time_ns()}"
        self.lab.command(self.port, f"topic create {name} --partitions {partitions} {flags}")
        if self.kafka:
            self.lab.stack.callback(self.lab.command, self.port, f"topic delete {name} --yes")
        time.sleep(1 + partitions / 200)
        return name

    def filled(self) -> str:
        topic = self.topic(PARTITIONS)
        producer = Connection(self.port, topic)
        for _ in range(BATCHES // 25):
            producer.produce([*range(PARTITIONS)] * 25, BATCH_RECORDS)
        os.sync()
        return topic

    def cached(self) -> str:
        """A filled topic that was read once, on a broker that has finished creating its WAL files."""
        topic = self.filled()
        written = 0
        while (now := self.number("io", "write_bytes")) > written + MIB:
            written = now
            time.sleep(2)
        self.read(topic, 1)
        return topic

    def drop_cache(self) -> None:
        if self.kafka:
            for path in Path(self.common.lab.directory).rglob("0*.log"):
                with contextlib.suppress(FileNotFoundError), path.open() as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        else:
            self.process.stop(signal.SIGTERM)
            self.start(1)
        time.sleep(2)

    def number(self, file: str, name: str) -> int:
        return int(Path(f"/proc/{self.pid}/{file}").read_text().split(f"{name}:")[1].split()[0])

    def read(self, topic: str, groups: int, has_tls: bool = False) -> Results:
        """Each group has a connection for each partition."""
        authority = f"{self.common.certs}/ca.pem" * has_tls
        behind = {Connection(self.port + 2 * has_tls, topic, authority): (it % PARTITIONS, 0) for it in range(groups * PARTITIONS)}
        cpu = cpu_seconds(self.pid)
        disk = self.number("io", "read_bytes")
        began = time.monotonic()
        for consumer, (partition, _) in behind.items():
            consumer.ask({partition: 0})
        while behind:
            for consumer in select.select([*behind], [], [], 60)[0] or sys.exit("error: no response"):
                partition, done = behind.pop(consumer)
                done += consumer.fetched() // len(batch(BATCH_RECORDS))
                if done < BATCHES:
                    consumer.ask({partition: done * BATCH_RECORDS})
                    behind[consumer] = partition, done
        stored = PARTITIONS * BATCHES * BATCH_RECORDS * 1024
        return {
            "MB/s": groups * stored / MIB / (time.monotonic() - began),
            "CPU-s/GB": (cpu_seconds(self.pid) - cpu) / (groups * stored / 2**30),
            "disk bytes per stored byte": (self.number("io", "read_bytes") - disk) / stored,
        }


class Common:
    """What all turns share: certificates, Kafka, and a JVM for its consumer."""

    def __init__(self, lab: Lab, kafka_lib: str) -> None:
        self.lab = lab
        self.certs = f"{lab.directory}/certs"
        subprocess.run([lab.binary, "certs", "init", "--dir", self.certs], check=True, capture_output=True)
        if not kafka_lib:
            return
        java = ["java", "-Xms1G", "-Xmx1G", "-cp", f"{kafka_lib}/*"]
        properties = Path(lab.directory, "kafka.properties")
        settings = f"""log.dirs={lab.directory}/kafka log.segment.delete.delay.ms=0 log.initial.task.delay.ms=0
            socket.send.buffer.bytes=-1 group.initial.rebalance.delay.ms=0 ssl.keystore.type=PEM ssl.keystore.location={self.certs}/server.pem"""
        listeners = KAFKA_PROPERTIES.replace(",CONTROLLER://", f",SSL://127.0.0.1:{PORT + 10},CONTROLLER://")
        protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT"
        properties.write_text("\n".join([listeners, protocols, *settings.split()]))
        subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties], check=True, capture_output=True)
        self.kafka = lab.start([*java, "kafka.Kafka", str(properties)]).pid
        command = [*java, str(Path(__file__).parent / "src/runs/WarmProducer.java")]
        self.tools = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
        lab.stack.callback(self.tools.kill)


def groups(turn: Turn, has_tls: bool = False) -> Results:
    turn.start(1)
    return turn.read(turn.cached(), 4, has_tls)


def tool(turn: Turn) -> Results:
    turn.start(2)
    topic = turn.cached()
    tools = turn.common.tools
    assert tools.stdout
    records = PARTITIONS * BATCHES * BATCH_RECORDS
    rates = []
    cpu = cpu_seconds(turn.pid)
    client_cpu = cpu_seconds(tools.pid)
    for group in range(3):
        flags = f"--topic {topic} --group {topic}-{group} --messages {records} --bootstrap-server 127.0.0.1:{turn.port}"
        print("consume", *flags.split(), sep="\t", file=tools.stdin, flush=True)
        *_, last = itertools.takewhile(lambda line: line != "done\n", tools.stdout)
        rates.append(float(last.split(",")[8]))
    gigabytes = len(rates) * records / MIB
    return {
        "MB/s": statistics.median(rates),
        "CPU-s/GB": (cpu_seconds(turn.pid) - cpu) / gigabytes,
        "client CPU-s/GB": (cpu_seconds(tools.pid) - client_cpu) / gigabytes,
    }


def cold(turn: Turn, flags: str = "") -> Results:
    turn.flags = flags
    turn.start(1)
    topic = turn.filled()
    turn.drop_cache()
    producer = Connection(turn.port, turn.topic(1))
    producer.produce([0], 1)
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(turn.read, topic, 1)
        delays = paced(0.002, lambda: producer.produce([0], 1))
        p99_ms = p99(itertools.takewhile(lambda _: not reading.done(), delays))
    return {**reading.result(), "produce p99 ms": p99_ms}


def shared(turn: Turn) -> Results:
    turn.start(1)
    topic = turn.filled()
    turn.drop_cache()
    return turn.read(topic, 4)


def paced(seconds: float, action: Callable[[], None]) -> Iterator[float]:
    """Repeats the action at most so often, and yields its milliseconds."""
    while True:
        began = time.monotonic()
        action()
        yield (time.monotonic() - began) * 1000
        time.sleep(max(0, began + seconds - time.monotonic()))


def p99(values: Iterator[float]) -> float:
    return statistics.quantiles(values, n=100, method="inclusive")[-1]


def relay(topic: str, ports: tuple[int, int], partitions: int = 1, has_session: bool = True) -> Callable[[], None]:
    """Returns an action that produces a record at the first port, and awaits it at the second."""
    producer, consumer = (Connection(port, topic) for port in ports)
    offsets = dict.fromkeys(range(partitions), 0)
    consumer.ask(offsets, has_session)

    def action() -> None:
        producer.produce([0], 1)
        has_record = False
        while not has_record:
            has_record = consumer.fetched() > 0
            offsets[0] += has_record
            consumer.ask({0: offsets[0]} if consumer.session else offsets, has_session)

    action()
    return action


def wide(turn: Turn) -> Results:
    turn.start(2)
    results = {}
    for partitions, has_session in (1, True), (1000, True), (1000, False):
        action = relay(turn.topic(partitions), (turn.port, turn.port), partitions, has_session)
        cpu = cpu_seconds(turn.pid)
        records = len([*itertools.islice(paced(0.002, action), 1000)])
        name = f"CPU-us per record, {partitions} partitions{'' if has_session else ' without a session'}"
        results[name] = (cpu_seconds(turn.pid) - cpu) * 1e6 / records
    return results


def follower(turn: Turn) -> Results:
    ports = {number: port_of(number) for number in (1, 2, 3)}
    for number in ports:
        turn.lab.peer(number, ports.values(), "--shards 1 --wal-budget-bytes 64MiB")
    results = {}
    for role, port in ("leader", ports[1]), ("follower", ports[2]):
        topic = turn.topic(1, "--replication-factor 3")
        for replicas in "1", "1,2,3":
            turn.lab.command(PORT, f"partition move {topic} 0 --yes --to {replicas}")
        time.sleep(1)
        delays = paced(0.23, relay(topic, (ports[1], port)))
        results[f"median ms from produce to fetch, {role}"] = statistics.median(itertools.islice(delays, 15))
    return results


def stalled(turn: Turn, limit_mib: int) -> Results:
    is_version_1 = Path("/sys/fs/cgroup/memory").is_dir()
    group = Path("/sys/fs/cgroup", "memory" * is_version_1, f"chronik-reads-{os.getpid()}")
    group.mkdir()
    turn.lab.stack.callback(group.rmdir)
    (group / ("memory.limit_in_bytes" if is_version_1 else "memory.max")).write_text(str(limit_mib * MIB))
    turn.start(2, ("sh", "-c", f'echo $$ >{group}/cgroup.procs && exec "$@"', "sh"))
    topic = turn.filled()
    delays = paced(0.005, relay(turn.topic(1), (PORT, PORT)))
    # The last flush round must not count as the usual delay.
    time.sleep(6)
    before = p99(itertools.islice(delays, 1000))
    consumers = [Connection(PORT, topic) for _ in range(1000)]

    def stall(number: int) -> float:
        consumers[number].ask(dict.fromkeys(range(PARTITIONS), number * 7919 % BATCHES * BATCH_RECORDS), False)
        return next(delays)

    arriving = p99(map(stall, range(len(consumers))))
    for consumer in consumers:
        consumer.socket.recv(1, socket.MSG_PEEK)
    time.sleep(2)
    after = p99(itertools.islice(delays, 1000))
    sockets = subprocess.check_output(["ss", "-tm", f"sport = :{PORT}"], text=True)
    assert all(consumers.pop().fetched() for _ in range(len(consumers)))
    return {
        "p99 ms of another consumer, before": before,
        "while they arrive": arriving,
        "while they do not read": after,
        "peak resident MiB": turn.number("status", "VmHWM") / 1024,
        "MiB in send buffers": sum(map(int, re.findall(r",w(\d+),", sockets))) / MIB,
    }


WITH_KAFKA: dict[str, Callable[[Turn], Results]] = {
    "groups": groups,
    "tls": lambda turn: groups(turn, True),
    "tool": tool,
    "cold": cold,
    "cold-full": lambda turn: cold(turn, "--cache-memory-bytes 128MiB"),
    "shared": shared,
}
ROWS: dict[str, Callable[[Turn], Results]] = {
    **WITH_KAFKA,
    "wide": wide,
    "follower": follower,
    "stalled-512m": lambda turn: stalled(turn, 512),
    "stalled-8g": lambda turn: stalled(turn, 8192),
}


def measure(rows: list[str], binaries: dict[str, str], kafka_lib: str, stack: contextlib.ExitStack) -> None:
    common = Common(Lab(next(iter(binaries.values())), stack), kafka_lib)

    def run(row: str, name: str) -> Results:
        os.sched_setaffinity(0, CPUS)
        with contextlib.ExitStack() as own:
            lab = Lab(binaries.get(name, common.lab.binary), own)
            return ROWS[row](Turn(lab, common, 0 if name in binaries else common.kafka))

    compared = [row for row in rows if kafka_lib and row in WITH_KAFKA]
    warm_at = time.monotonic() + KAFKA_WARM_UP_SECONDS
    while compared and time.monotonic() < warm_at:
        for row in compared:
            run(row, "kafka")
    for row in rows:
        names = [*binaries, *["kafka"] * (row in compared)]
        turns = [{name: run(row, name) for name in names} for _ in range(TURNS)]
        for name in names:
            for result in turns[0][name]:
                print(f"{row}, {name}, {result}: {summary([it[name][result] for it in turns], 2)}", flush=True)


def isolate() -> None:
    """Runs this program again in its own network and mount namespaces, with the highest limit of open files."""
    if not os.environ.get("READS_HAS_NAMESPACE"):
        # With bbr, loopback is a third slower.
        setup = 'ip link set lo up && echo reno >/proc/sys/net/ipv4/tcp_congestion_control && READS_HAS_NAMESPACE=1 exec "$@"'
        os.execvp("unshare", ["unshare", "--net", "--mount", "sh", "-c", setup, "sh", sys.executable, *sys.argv])
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def main() -> None:
    rows = "".join(sys.argv[1:2]).split(",")
    binaries = {name: path for name, _, path in (word.partition("=") for word in sys.argv[2:])}
    kafka_lib = binaries.pop("kafka", "")
    if not (binaries and all(binaries.values()) and set(rows) <= ROWS.keys()) or ("tool" in rows and not kafka_lib):
        sys.exit(__doc__)
    isolate()
    with contextlib.ExitStack() as stack:
        measure(rows, binaries, kafka_lib, stack)


if __name__ == "__main__":
    main()
