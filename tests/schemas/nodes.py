"""Nodes with a schema registry, and plain HTTP requests to them. The working directory is temporary, and has `certs`."""

import base64
import contextlib
import http.client
import itertools
import json
import random
import socket
import ssl
import subprocess
import tempfile
import unittest
import uuid
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Message, Producer, TopicPartition
from launcher import broker, peers, wait_until

Json = dict[str, Any]
CA = str(Path("certs/ca.pem").resolve())
# Linux gives higher ports to outgoing connections.
PORTS = itertools.count(random.randrange(20000, 31000, 4), 4)


def free_ports() -> int:
    """The first of four free ports."""
    while True:
        first = next(PORTS)
        with contextlib.suppress(OSError):
            for port in range(first, first + 4):
                socket.create_server(("127.0.0.1", port)).close()
            return first


def record(name: str, *fields: Json) -> Json:
    return {"type": "record", "name": name, "namespace": "shop", "fields": list(fields)}


def new_schema(**more: Any) -> Json:
    """The body of a request with an Avro schema that no registry knows."""
    return {"schema": json.dumps({**record("R" + uuid.uuid4().hex), **more}, separators=(",", ":"))}


class Refused(Exception):
    def __init__(self, code: int, message: str) -> None:
        super().__init__(code, message)
        self.code, self.message = code, message


class Node:
    def __init__(self, *flags: str, port: int = 0, scheme: str = "http") -> None:
        self.port, self.flags, self.scheme = port or free_ports(), flags, scheme
        self.directory = Path(tempfile.mkdtemp(dir=".")).resolve()
        self.address, self.url = f"127.0.0.1:{self.port}", f"{scheme}://127.0.0.1:{self.port + 2}"
        self.login = ""
        self.command_flags = ["-b", self.address]

    def start(self, has_registry: bool = True) -> Node:
        flags = f"--data-dir {self.directory}/data --metrics-port {self.port + 3} --disk-reserve-bytes 0 --wal-budget-bytes 64MiB"
        if "--peers" in self.flags:
            flags += " --bind-addr 127.0.0.1"
        elif "--listeners" not in self.flags:
            flags += f" --listeners PLAINTEXT://127.0.0.1:{self.port} --advertised-addr 127.0.0.1"
        if has_registry:
            flags += f" --schema-registry-port {self.port + 2}"
        (self.directory / "log").write_text("")
        self.process = broker("chronik-server", *flags.split(), *self.flags, log=self.directory / "log")
        unittest.addModuleCleanup(self.process.stop)
        return self

    def ready(self) -> Node:
        self.process.await_ready()
        return self

    def stop(self) -> None:
        """With SIGKILL. It fails if the node has ended by itself."""
        self.process.must_run()
        self.process.stop()

    def call(self, method: str, path: str, body: Json | bytes | None = None, login: str | None = None, **headers: str) -> Any:
        headers["Content-Type"] = "application/vnd.schemaregistry.v1+json"
        if login := self.login if login is None else login:
            headers["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()
        if self.scheme == "https":
            connection = http.client.HTTPSConnection("127.0.0.1", self.port + 2, timeout=60, context=ssl.create_default_context(cafile=CA))
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.port + 2, timeout=60)
        with contextlib.closing(connection):
            connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body, headers)
            response = connection.getresponse()
            value = json.loads(response.read())
        assert response.getheader("Content-Type") == "application/vnd.schemaregistry.v1+json", response.getheaders()
        if response.status == 200:
            return value
        assert sorted(value) == ["error_code", "message"] and str(value["error_code"])[:3] == str(response.status), (response.status, value)
        raise Refused(value["error_code"], value["message"])

    def register(self, subject: str, body: Json, login: str | None = None) -> int:
        return int(self.call("POST", f"/subjects/{subject}/versions", body, login)["id"])

    def monitor(self, path: str) -> str:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port + 3, timeout=60)) as connection:
            connection.request("GET", path)
            return connection.getresponse().read().decode()

    def metric(self, name: str) -> float:
        samples = dict(line.rsplit(" ", 1) for line in self.monitor("/metrics").splitlines() if line.startswith("chronik_schema_registry_"))
        return float(samples["chronik_schema_registry_" + name])

    def await_problem(self, text: str) -> None:
        wait_until(f"/health says '{text}'", lambda: "schema_registry" in (health := self.monitor("/health")) and text in health)

    def await_recovery(self) -> None:
        wait_until("/health has no problem of the registry", lambda: "schema_registry" not in self.monitor("/health"))

    def run(self, line: str, text: str = "", status: int = 0) -> str:
        """Runs a command, and returns its output, with its errors if `status` is not 0."""
        ended = subprocess.run(["chronik-server", *line.split(), *self.command_flags], input=text, capture_output=True, text=True, timeout=120, check=False)
        assert ended.returncode == status, f"{line}: exit status {ended.returncode}: {ended.stdout}{ended.stderr}"
        return ended.stdout + (ended.stderr if status else "")

    def produce(self, topic: str, value: bytes, **options: Any) -> None:
        producer, errors = Producer({"bootstrap.servers": self.address, "linger.ms": 0, "log_level": 3}), []
        producer.produce(topic, value, partition=0, on_delivery=lambda error, _: errors.append(error), **options)
        producer.flush(60)
        assert errors == [None], errors

    def consume(self, topic: str, count: int) -> list[Message]:
        with contextlib.closing(Consumer({"bootstrap.servers": self.address, "group.id": "unused", "enable.auto.commit": False, "fetch.wait.max.ms": 10})) as consumer:
            consumer.assign([TopicPartition(topic, 0, 0)])
            messages = consumer.consume(count, 60)
        assert len(messages) == count, messages
        return messages


def cluster() -> list[Node]:
    """Three nodes that are not started yet."""
    ports = [free_ports() for _ in range(3)]
    flags = f"--peers {peers(ports)} --shards 1 --offsets-topic-num-partitions 3".split()
    return [Node(*flags, "--node-id", str(number), port=port) for number, port in enumerate(ports, 1)]


class Case(unittest.TestCase):
    maxDiff = None

    def started(self, *flags: str, has_registry: bool = True) -> Node:
        node = Node(*flags).start(has_registry)
        self.addCleanup(node.stop)
        return node.ready()

    def refuses(self, code: int, node: Node, *request: Any, **options: Any) -> str:
        """Returns the message."""
        with self.assertRaises(Refused, msg=request[:2]) as caught:
            node.call(*request, **options)
        self.assertEqual(caught.exception.code, code, (request[:2], caught.exception.message))
        return caught.exception.message
