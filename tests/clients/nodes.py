"""Three nodes of this broker or of Apache Kafka, each in a network namespace of its own, for tests that stop, kill and isolate them.

Both brokers have their default settings, except for the sizes that save memory and time. The caller runs under `in_namespaces` of
lib.sh, so its addresses, mounts and processes end with it.
"""

import contextlib
import functools
import signal
import socket
import subprocess
from pathlib import Path

from launcher import LIMIT_SECONDS, Process, broker, show_logs

IDS = (1, 2, 3)
PORT = 9092
# The address of the caller, on the bridge that connects the nodes.
CLIENT = "192.0.2.100"
# A request fails after so long without a response.
SILENCE_SECONDS = 7
JAVA = ["java", "-Xmx384M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]

# As the first process of its namespace, the caller would ignore SIGTERM.
signal.signal(signal.SIGTERM, signal.default_int_handler)


def address(node):
    return f"192.0.2.{node}"


def ip(line):
    subprocess.run(["ip", *line.split()], check=True)


@functools.cache
def create_network():
    subprocess.run(["mount", "-t", "tmpfs", "run", "/run"], check=True)
    ip("link set lo up")
    ip("link add lan address 02:00:00:00:00:01 up type bridge")
    ip(f"addr add {CLIENT}/24 dev lan")
    for node in IDS:
        ip(f"netns add n{node}")
        ip(f"link add v{node} master lan up type veth peer name eth0 netns n{node}")
        ip(f"-n n{node} addr add {address(node)}/24 dev eth0")
        ip(f"-n n{node} link set eth0 up")
        ip(f"-n n{node} link set lo up")


def isolate(node, isolated):
    """Silently drops the packets between this node and the others, by sending them to a MAC address that nobody has."""
    for other in set(IDS) - {node}:
        for source, target in (node, other), (other, node):
            entry = f"{address(target)} dev eth0"
            ip(f"-n n{source} neigh " + (f"replace {entry} lladdr 02:00:00:00:00:02" if isolated else f"del {entry}"))


class Nodes:
    """`program` is this broker's binary, or the directory of Kafka's jars. `advertised` maps a node to its host and port for clients."""

    def __init__(self, program, directory, advertised=lambda node: (address(node), PORT)):
        self.program, self.directory, self.advertised = program, directory, advertised
        self.processes = {}
        directory.mkdir()

    def __enter__(self):
        for node in IDS:
            self.start(node)
        return self

    def __exit__(self, error, *_):
        for process in self.processes.values():
            process.stop()
        if error:
            show_logs(self.directory)

    def start(self, node):
        start = self.start_kafka if Path(self.program).is_dir() else self.start_chronik
        prefix = ["nsenter", f"--net=/run/netns/n{node}"]
        self.processes[node] = start(node, prefix, self.directory / str(node), self.directory / f"{node}.log")

    def stop(self, node, how):
        self.processes[node].must_run()
        self.processes[node].stop(how)

    def start_chronik(self, node, prefix, data, log):
        host, port = self.advertised(node)
        peers = ",".join(f"{peer}@{address(peer)}:{PORT}" for peer in IDS)
        flags = f"""--node-id {node} --peers {peers} --advertised-addr {host} --advertised-port {port}
            --shards 1 --wal-budget-bytes 64MiB --disk-reserve-bytes 0 --offsets-topic-num-partitions 6 --transaction-state-log-num-partitions 6"""
        return broker(self.program, "--data-dir", data, *flags.split(), prefix=prefix, log=log)

    def start_kafka(self, node, prefix, data, log):
        host, port = self.advertised(node)
        java, properties = [*prefix, *JAVA, "-cp", f"{self.program}/*"], data.with_suffix(".properties")
        if not data.exists():
            properties.write_text(f"""
                process.roles=broker,controller
                node.id={node}
                controller.quorum.voters={",".join(f"{peer}@{address(peer)}:9094" for peer in IDS)}
                listeners=CLIENTS://:{PORT},BROKERS://:9093,CONTROLLER://{address(node)}:9094
                advertised.listeners=CLIENTS://{host}:{port},BROKERS://{address(node)}:9093
                listener.security.protocol.map=CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT,CONTROLLER:PLAINTEXT
                inter.broker.listener.name=BROKERS
                controller.listener.names=CONTROLLER
                log.dirs={data}
                log.cleaner.dedupe.buffer.size=8388608
                offsets.topic.num.partitions=6
            """)
            formatting = Process([*java, "kafka.tools.StorageTool", "format", "-t", "4L6g3nShT-eMCtK--X86sw", "-c", properties], log)
            assert formatting.wait(LIMIT_SECONDS) == 0, log.read_text()
        return Process([*java, "kafka.Kafka", properties], log)


def build(kind, fields, **options):
    """Makes a message of kafka-python from nested dictionaries."""

    def convert(name, value):
        if isinstance(value, list) and value and isinstance(value[0], dict):
            return [build(kind.fields[name].data_class, item) for item in value]
        return value

    return kind(**{name: convert(name, value) for name, value in fields.items()}, **options)


class Connection(contextlib.AbstractContextManager):
    def __init__(self, node):
        self.socket = socket.create_connection((address(node), PORT), SILENCE_SECONDS)
        self.reader = self.socket.makefile("rb")

    def __exit__(self, *_):
        self.reader.close()
        self.socket.close()

    def ask(self, kind, version, **fields):
        request = build(kind, fields, version=version)
        request.with_header()
        self.socket.sendall(request.encode(header=True, framed=True))
        size = int.from_bytes(self.reader.read(4), "big")
        if not size or len(body := self.reader.read(size)) < size:
            raise ConnectionResetError
        return request.header.get_response_class().decode(body, version=version, header=True)


def ask(node, kind, version, **fields):
    with Connection(node) as connection:
        return connection.ask(kind, version, **fields)
