"""The real clients, on one node and on three. The only setting for the registry is its port."""

import itertools
import json
from typing import Any

from clients import ORDERS, Client, order, start_clients
from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.api import distribution_pb2
from nodes import Case, Node, cluster, record
from python_client import connect

CLIENTS: list[Client] = []
LEVELS = ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"]
# The versions of a subject, a new schema, and the levels that accept it.
EVOLUTIONS = [
    (["base"], "wider", ["NONE", "BACKWARD", "BACKWARD_TRANSITIVE"]),
    (["base"], "narrower", ["NONE", "FORWARD", "FORWARD_TRANSITIVE"]),
    (["base"], "similar", LEVELS),
    (["unrelated", "base"], "similar", ["NONE", "BACKWARD", "FORWARD", "FULL"]),
]


def avro(kind: str, *more: Any) -> str:
    return json.dumps(record("Item", {"name": "size", "type": kind}, *more))


def protobuf(fields: str, messages: str = "B") -> str:
    return f'syntax = "proto3"; message A {{ {fields} }}' + "".join(f" message {name} {{}}" for name in messages)


VARIANTS = {
    "AVRO": {
        "base": avro("long"),
        "wider": avro("double"),
        "narrower": avro("int"),
        "similar": avro("long", {"name": "note", "type": ["null", "string"], "default": None}),
        "unrelated": avro("boolean"),
    },
    "JSON": {
        "base": '{"type": "string", "maxLength": 10}',
        "wider": '{"type": "string", "maxLength": 20}',
        "narrower": '{"type": "string", "maxLength": 5}',
        "similar": '{"type": "string", "maxLength": 10, "description": "A name."}',
        "unrelated": '{"type": "integer"}',
    },
    "PROTOBUF": {
        "base": protobuf("int32 size = 1;"),
        "wider": protobuf("int32 size = 1;", "BC"),
        "narrower": protobuf("int32 size = 1;", ""),
        "similar": protobuf("int32 size = 1; string note = 2;"),
        "unrelated": protobuf("string size = 1;"),
    },
}


def setUpModule() -> None:
    CLIENTS.extend(start_clients())


class OneNode(Case):
    @staticmethod
    def make_nodes() -> list[Node]:
        return [Node()]

    @classmethod
    def setUpClass(cls) -> None:
        nodes = [node.start() for node in cls.make_nodes()]
        for node in nodes:
            cls.addClassCleanup(node.ready().stop)
        cls.nodes = itertools.cycle(nodes)

    @property
    def node(self) -> Node:
        """The nodes take turns, so each must know at once what another has acknowledged."""
        return next(self.nodes)

    def decoded(self, topic: str) -> list[Any]:
        lines = self.node.run(f"consume {topic} --from-beginning --until-end --decode --schema-registry {self.node.url}")
        return [json.loads(line) for line in lines.splitlines()]

    def test_each_client_reads_what_the_others_write(self) -> None:
        for kind in ORDERS:
            with self.subTest(kind):
                topic, names = f"orders-{kind}", []
                self.node.run(f"topic create {topic} --partitions 1")
                for client in CLIENTS:
                    data = client.write(self.node, topic, kind, order(client.name))
                    self.assertEqual(client.read(self.node, topic, kind, data), order(client.name))
                    # This client omits the message indexes, so the others cannot read its Protobuf records.
                    if (client.name, kind) != ("kafkajs", "PROTOBUF"):
                        self.node.produce(topic, data)
                        names.append(client.name)
                self.assertEqual(self.node.call("GET", f"/subjects/{topic}-value/versions"), [1], "all clients mean the same schema")
                messages, values = self.node.consume(topic, len(names)), [order(name) for name in names]
                for client in CLIENTS:
                    self.assertEqual([client.read(self.node, topic, kind, it.value()) for it in messages], values, client.name)

                self.assertEqual(self.decoded(topic), values)
                self.node.run(f"produce {topic} --schema {topic}-value --schema-registry {self.node.url}", json.dumps(order("command")))
                data = self.node.consume(topic, len(names) + 1)[-1].value()
                for client in CLIENTS:
                    self.assertEqual(client.read(self.node, topic, kind, data), order("command"), client.name)

    def test_each_client_gets_the_verdict_of_each_level(self) -> None:
        for client, (kind, texts), (history, new, accepting) in itertools.product(CLIENTS, VARIANTS.items(), EVOLUTIONS):
            subject, accepted = "-".join([client.name, kind, *history, new]), []
            with self.subTest(subject):
                self.node.call("PUT", f"/config/{subject}", {"compatibility": "NONE"})
                for name in history:
                    self.node.register(subject, {"schemaType": kind, "schema": texts[name]})
                for level in LEVELS:
                    if client.ask(self.node, "evolve", subject=subject, type=kind, schema=texts[new], level=level):
                        accepted.append(level)
                        self.assertEqual(self.node.call("DELETE", f"/subjects/{subject}/versions/latest"), len(history) + len(accepted))
                self.assertEqual(accepted, accepting)

    def test_the_other_calls_of_each_client(self) -> None:
        for client in CLIENTS:
            with self.subTest(client.name):
                self.assertIs(client.ask(self.node, "tour", subject=f"tour-{client.name}"), True)

    def test_a_nested_message_of_generated_code_with_its_guid_in_a_header(self) -> None:
        value = distribution_pb2.Distribution.Exemplar(value=1.5, timestamp={"seconds": 60})
        context = SerializationContext("exemplars", MessageField.VALUE, [])
        with connect(self.node.url) as writer, connect(self.node.url) as reader:
            data = ProtobufSerializer(type(value), writer, {"schema.id.serializer": header_schema_id_serializer})(value, context)
            self.assertEqual(data, value.SerializeToString())
            self.assertEqual(ProtobufDeserializer(type(value), None, reader)(data, context), value)
            for options in ({}, {"use.latest.version": True}):
                serializer = ProtobufSerializer(distribution_pb2.Distribution, reader, {"auto.register.schemas": False, **options})
                self.assertEqual(serializer(distribution_pb2.Distribution(count=7), SerializationContext("exemplars", MessageField.VALUE))[5:], b"\0\x08\x07")
        self.node.run("topic create exemplars --partitions 1")
        self.node.produce("exemplars", data, headers=context.headers)
        self.assertEqual(self.decoded("exemplars"), [{"value": 1.5, "timestamp": "1970-01-01T00:01:00Z", "attachments": []}])


class ThreeNodes(OneNode):
    make_nodes = staticmethod(cluster)
