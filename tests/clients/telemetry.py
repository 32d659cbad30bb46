"""See telemetry.sh. It runs in a network of its own."""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

from confluent_kafka import Consumer, Producer
from launcher import Process, wait_until
from loopback import Cluster

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
ADDRESS = "127.0.0.1:9092"
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-cp", os.environ["TELEMETRY_JARS"] + "/*"]


def tool(name: str, arguments: str) -> list[str]:
    return [*JAVA, name, "--bootstrap-server", ADDRESS, *arguments.split()]


def run(command: list[str]) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=120).stdout


def series(client_id: str, address: str = ADDRESS) -> set[str]:
    """The names, for all client ids that begin so."""
    with urllib.request.urlopen(f"http://{address}/metrics/clients", timeout=10) as response:
        return {line.split("{")[0] for line in response.read().decode().splitlines() if f'client_id="{client_id}' in line}


def check_java() -> None:
    clients = [
        subprocess.Popen(tool("org.apache.kafka.tools.ConsoleProducer", "--topic t --producer-property client.id=java"), stdin=subprocess.PIPE),
        subprocess.Popen(tool("org.apache.kafka.tools.consumer.ConsoleConsumer", "--topic t --consumer-property client.id=java")),
    ]
    try:
        assert clients[0].stdin
        clients[0].stdin.write(b"a\n")
        clients[0].stdin.flush()
        texts = (DEPLOY / "grafana/clients.json").read_text() + (DEPLOY / "prometheus/chronik.rules.yml").read_text()
        used = set(re.findall(r"kafka_client_\w+", texts))
        assert len(used) > 4, used
        wait_until(f"Java has pushed all of {used}", lambda: used <= series("java"))
    finally:
        for client in clients:
            client.terminate()
            client.wait(60)
    wait_until("the series of Java have ended", lambda: not series("java"))


def check_streams() -> None:
    source = Path(__file__).parent / "streams/Reporter.java"
    with tempfile.TemporaryDirectory() as state, Process([*JAVA, source, ADDRESS, state]) as application:
        wanted = {"kafka_client_stream_alive_stream_threads", "kafka_client_stream_thread_poll_total"}
        wait_until("Streams has pushed", lambda: application.poll() is None and wanted <= series("streams"))


def check_librdkafka() -> None:
    settings = {"bootstrap.servers": ADDRESS, "client.id": "c"}
    producer, consumer = Producer(settings), Consumer(settings | {"group.id": "g"})
    consumer.subscribe(["t"])

    def has_pushed() -> bool:
        producer.produce("t", b"a")
        consumer.poll(0.1)
        return {"kafka_client_producer_connection_creation_total", "kafka_client_consumer_poll_idle_ratio_avg"} <= series("c")

    wait_until("librdkafka has pushed", has_pushed)
    consumer.close()
    assert producer.flush(30) == 0


def check_log_levels() -> None:
    def configs(arguments: str) -> str:
        return run(tool("org.apache.kafka.tools.ConfigCommand", "--entity-type broker-loggers --entity-name 1 " + arguments))

    configs("--alter --add-config chronik_wal=DEBUG")
    assert "chronik_wal=DEBUG" in configs("--describe")
    configs("--alter --delete-config chronik_wal")
    assert "chronik_wal=INFO" in configs("--describe")


def check_upgrade(binary: str, last_release: str) -> None:
    """Clients that began on the last release push to exactly one new node, and lose no record."""
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        cluster = stack.enter_context(Cluster(last_release, Path(directory), 3))
        cluster.binary = binary
        cluster.run("topic create t --partitions 6")
        run(tool("org.apache.kafka.tools.ClientMetricsCommand", "--alter --name all --metrics * --interval 500"))
        arguments = f"--topic t --num-records 1000000 --throughput 100 --record-size 10 --producer-props client.id=java bootstrap.servers={ADDRESS}"
        java = stack.enter_context(Process([*JAVA, "org.apache.kafka.tools.ProducerPerformance", *arguments.split()], Path(directory, "java")))
        errors: list[object] = []
        producer = Producer({"bootstrap.servers": ADDRESS, "client.id": "c", "on_delivery": lambda error, _: errors.append(error)})

        def reporting(client_id: str, upgraded: int) -> int:
            producer.produce("t", b"a", partition=len(errors) % 6)
            producer.poll(0)
            return sum(bool(series(client_id, cluster.addresses[node])) for node in range(1, upgraded + 1))

        wait_until("both clients produce", lambda: reporting("c", 0) or (len(errors) > 30 and java.says("records sent")))
        for node in cluster.addresses:
            cluster.terminate(node)
            cluster.start(node)
            wait_until("the replicas are in sync", lambda n=node: reporting("c", n) < 2 and cluster.is_in_sync())
        wait_until("librdkafka pushes to one node", lambda: reporting("c", 3) == 1)
        assert reporting("java", 3) <= 1
        assert producer.flush(30) == 0 and not any(errors) and java.poll() is None and not java.says("Exception")


def main() -> None:
    if len(sys.argv) > 2:
        check_upgrade(*sys.argv[1:])
        print("ok    check_upgrade")
        return
    with tempfile.TemporaryDirectory() as directory, Cluster(sys.argv[1], Path(directory)) as cluster:
        cluster.run("topic create t")
        run(tool("org.apache.kafka.tools.ClientMetricsCommand", "--alter --name all --metrics * --interval 500"))
        for check in (check_java, check_streams, check_librdkafka, check_log_levels):
            check()
            print("ok   ", check.__name__, flush=True)


if __name__ == "__main__":
    main()
