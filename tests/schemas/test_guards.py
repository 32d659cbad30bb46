"""What protects the topic `_schemas` and the node: refused changes, limits, and the checks of Host and Origin."""

import errno
import json
import os
import select
import socket
from typing import Any

from nodes import Case, Json, Node, new_schema

VERSIONS = "/subjects/refused/versions"


def body(kind: str, schema: Any, **more: Any) -> Json:
    return {"schemaType": kind, "schema": schema if isinstance(schema, str) else json.dumps(schema), **more}


class Topic(Case):
    def test_it_is_protected_only_while_the_registry_is_on(self) -> None:
        node = self.started()
        self.assertEqual(node.call("GET", "/subjects"), [])
        self.assertNotIn("_schemas", node.run("topic list"), "only a write creates it")
        node.register("kept", new_schema())
        changes = ["alter _schemas --partitions 2", "alter _schemas --config cleanup.policy=compact,delete --yes", "delete _schemas --yes"]
        for change in [*changes, "alter _schemas --config cleanup.policy=delete --yes", "alter _schemas --unset cleanup.policy --yes"]:
            self.assertIn("while schema_registry_port is set", node.run(f"topic {change}", status=1))
        node.run("topic alter _schemas --config segment.ms=3600000")
        node.stop()
        self.assertEqual(node.start().ready().call("GET", "/subjects"), ["kept"])
        node.stop()
        node.start(has_registry=False).ready()
        self.assertRaises(ConnectionRefusedError, node.call, "GET", "/subjects")
        self.assertNotIn("chronik_schema_registry", node.monitor("/metrics"))
        for change in changes:
            node.run(f"topic {change}")

    def test_an_unsuitable_one_takes_no_changes_and_is_a_health_problem(self) -> None:
        node = self.started()
        node.run("topic create _schemas --partitions 1 --config cleanup.policy=delete")
        self.assertIn("cleanup.policy", self.refuses(42205, node, "POST", VERSIONS, new_schema()))
        node.await_problem("cleanup.policy")
        node.run("topic alter _schemas --config cleanup.policy=compact --yes")
        self.assertEqual(node.register("accepted", new_schema()), 1)
        node.await_recovery()

        node = self.started()
        node.run("topic create _schemas --partitions 2 --config cleanup.policy=compact")
        self.assertIn("one partition", self.refuses(42205, node, "POST", VERSIONS, new_schema()))
        node.await_problem("one partition")

    def test_a_full_registry_refuses_only_growth(self) -> None:
        node = self.started("--schemas-max-bytes", "1MiB")
        first, second = (new_schema(doc="x" * 600_000) for _ in range(2))
        number = node.register("first", first)
        self.assertIn("schemas_max_bytes", self.refuses(42205, node, "POST", "/subjects/second/versions", second))
        node.await_problem("schemas_max_bytes")
        self.assertEqual(node.register("first", first), number)
        node.call("DELETE", "/subjects/first")
        self.refuses(42205, node, "POST", "/subjects/second/versions", second)
        node.call("DELETE", "/subjects/first?permanent=true")
        self.assertEqual(node.register("second", second), number + 1)
        node.await_recovery()

    def test_the_metrics_count_versions_bytes_responses_and_skipped_records(self) -> None:
        node = self.started()
        for subject in "ab":
            node.register(subject, new_schema(doc="x" * 10_000))
        node.produce("_schemas", b"not a schema", key=b"not JSON")
        self.refuses(40401, node, "GET", "/subjects/c/versions")
        names = ["versions", "skipped_records", 'responses_total{status="200"}', 'responses_total{status="404"}']
        self.assertEqual([node.metric(name) for name in names], [2, 1, 2, 1])
        self.assertAlmostEqual(node.metric("bytes"), 2 * (10_000 + 512), delta=400)


class Requests(Case):
    """The console is off, which must not affect the registry."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.node = Node("--console=false", "--http-hosts", "registry.test").start().ready()
        cls.addClassCleanup(cls.node.stop)

    def tearDown(self) -> None:
        self.refuses(40401, self.node, "GET", VERSIONS)

    def test_the_port_serves_only_the_registry(self) -> None:
        self.assertEqual(self.node.call("GET", "/"), {})
        for path in ("/metrics", "/health", "/api/v1/topics", "/associations/resources/-/orders"):
            self.refuses(404, self.node, "GET", path)

    def test_unknown_hosts_and_other_origins_are_refused(self) -> None:
        self.assertIn("http_hosts", self.refuses(421, self.node, "POST", VERSIONS, new_schema(), Host="other.test"))
        for headers in ({"Origin": "http://other.test"}, {"Origin": "null"}, {"Origin": f"http://{self.node.address}"}, {"Sec-Fetch-Site": "cross-site"}):
            self.refuses(40301, self.node, "POST", VERSIONS, new_schema(), **headers)
        for headers in ({"Host": "registry.test:8081"}, {"Host": "localhost"}, {"Origin": self.node.url}):
            self.assertEqual(self.node.call("GET", "/", **headers), {})

    def test_an_invalid_schema_gets_its_line_and_reason(self) -> None:
        for kind, text, reason in [
            ("AVRO", '{"type": "record", "name": "A",\n"fields": [\n{"name": "a", "type": "Missing"}\n]}', "Missing"),
            ("AVRO", '{"type": "record",\n"name": "A",\n"fields" []\n}', ""),
            ("JSON", '{"type": "object",\n"properties": {\n"a": {"type": "text"}\n}}', "type"),
            ("PROTOBUF", 'syntax = "proto3";\nmessage A {\n  Missing a = 1;\n}', "Missing"),
            ("PROTOBUF", 'syntax = "proto3";\nmessage A {\n  int32 a = ;\n}', ""),
        ]:
            with self.subTest(text):
                self.assertRegex(self.refuses(42201, self.node, "POST", VERSIONS, body(kind, text)), f"line 3: .*{reason}.*")
        self.refuses(400, self.node, "POST", VERSIONS, b"{")

    def test_deep_schemas_are_refused(self) -> None:
        for kind, prefix, opening, middle, closing in [
            ("AVRO", "", '{"type":"array","items":', '"int"', "}"),
            ("JSON", "", '{"items":', "{}", "}"),
            ("PROTOBUF", 'syntax = "proto3";', "message A {", "", "}"),
        ]:
            with self.subTest(kind):
                self.node.register(f"deep-{kind}", body(kind, prefix + opening * 20 + middle + closing * 20))
                for depth in (70, 30_000):
                    self.refuses(42209, self.node, "POST", VERSIONS, body(kind, prefix + opening * depth + middle + closing * depth))

    def test_large_schemas_subjects_and_bodies_are_refused(self) -> None:
        self.node.register("large", new_schema(doc="x" * (2**20 - 1000)))
        self.refuses(42209, self.node, "POST", VERSIONS, new_schema(doc="x" * 2**20))
        references = [{"name": str(it), "subject": "large", "version": 1} for it in range(100)]
        for count in (5, 100):
            self.refuses(42209, self.node, "POST", VERSIONS, body("AVRO", '"int"', references=references[:count]))
        self.node.register("s" * 255, new_schema())
        self.refuses(42208, self.node, "POST", f"/subjects/{'s' * 256}/versions", new_schema())
        self.refuses(413, self.node, "POST", VERSIONS, b" " * (4 * 2**20 + 1))

    def test_no_file_or_url_is_opened(self) -> None:
        # Whoever opens a FIFO for reading waits for a writer, and so stays visible.
        os.mkfifo(fifo := self.node.directory / "fifo")
        with socket.create_server(("127.0.0.1", 0)) as server:
            for target in (f"http://127.0.0.1:{server.getsockname()[1]}/schema.json", fifo.as_uri(), str(fifo)):
                for schema in (body("JSON", {"$ref": target}), body("PROTOBUF", f'syntax = "proto3"; import "{target}"; message A {{ Imported a = 1; }}')):
                    self.refuses(42201, self.node, "POST", VERSIONS, schema)
                self.refuses(42201, self.node, "POST", VERSIONS, body("JSON", {"$schema": target, "$id": target, "$ref": "#/absent"}))
            self.assertEqual(select.select([server], [], [], 0)[0], [], "the node has connected")
        with self.assertRaises(OSError) as caught:
            os.open(fifo, os.O_WRONLY | os.O_NONBLOCK)
        self.assertEqual(caught.exception.errno, errno.ENXIO)
