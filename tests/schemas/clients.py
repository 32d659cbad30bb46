"""The four clients behind one interface, and the schemas that they exchange.

A request names an operation, and has `url` and `login`. The programs in `go` and `node` take one per line, and respond with
`{"result": …}` or `{"error": …}`. Each request gets a client with empty caches.

    write    registers `schema` and the `dependency` that it references, and returns `value` as a record, in base64
    read     returns the value of the record `data`
    evolve   sets `level`, and returns whether `schema` was registered, or else refused as incompatible
    tour     checks the client's other calls below `subject`, and returns true
"""

import base64
import json
import os
import subprocess
import unittest
from pathlib import Path
from typing import Any

import python_client
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.text_format import Parse
from launcher import Process
from nodes import CA, Json, Node, record

SCRIPT = str(Path(__file__).with_name("node") / "main.js")
COMMANDS = {"python": [], "franz-go": ["franz-go"], "confluent-js": ["node", SCRIPT, "confluent"], "kafkajs": ["node", SCRIPT, "kafkajs"]}


def descriptor(text: str) -> str:
    return base64.b64encode(Parse(f'syntax: "proto3" package: "shop" {text}', FileDescriptorProto()).SerializeToString()).decode()


def closed(**properties: Json) -> Json:
    return {"type": "object", "properties": properties, "additionalProperties": False}


ORDERS: dict[str, Json] = {
    "AVRO": {
        "schema": json.dumps(record("Order", {"name": "id", "type": "string"}, {"name": "price", "type": "shop.Money"})),
        "name": "shop.Money",
        "dependency": json.dumps(record("Money", {"name": "currency", "type": "string"}, {"name": "cents", "type": "int"})),
    },
    "JSON": {
        "schema": json.dumps({"title": "Order", **closed(id={"type": "string"}, price={"$ref": "money.json"})}),
        "name": "money.json",
        "dependency": json.dumps({"$id": "money.json", **closed(currency={"type": "string"}, cents={"type": "integer"})}),
    },
    "PROTOBUF": {
        "schema": 'syntax = "proto3";\npackage shop;\nimport "shop/money.proto";\nmessage Order { string id = 1; Money price = 2; }\n',
        "name": "shop/money.proto",
        "dependency": 'syntax = "proto3";\npackage shop;\nmessage Money { string currency = 1; int32 cents = 2; }\n',
        # The same two files as protoc compiles them. Confluent's serializers register these.
        "descriptors": [
            descriptor("""name: "shop/money.proto" message_type { name: "Money"
                field { name: "currency" json_name: "currency" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
                field { name: "cents" json_name: "cents" number: 2 label: LABEL_OPTIONAL type: TYPE_INT32 } }"""),
            descriptor("""name: "shop/order.proto" dependency: "shop/money.proto" message_type { name: "Order"
                field { name: "id" json_name: "id" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
                field { name: "price" json_name: "price" number: 2 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Money" } }"""),
        ],
    },
}


def order(name: str) -> Json:
    return {"id": name, "price": {"currency": "€", "cents": 1250}}


class Client:
    def __init__(self, name: str) -> None:
        self.name, self.process = name, None
        if command := COMMANDS[name]:
            environment = {**os.environ, "SSL_CERT_FILE": CA, "NODE_EXTRA_CA_CERTS": CA}
            self.process = Process(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
            unittest.addModuleCleanup(self.process.communicate, timeout=60)

    def ask(self, node: Node, operation: str, **fields: Any) -> Any:
        request = {"operation": operation, "url": node.url, "login": node.login, **fields}
        if not self.process:
            return python_client.respond(request)
        self.process.stdin.write(json.dumps(request).encode() + b"\n")
        self.process.stdin.flush()
        response = json.loads(self.process.stdout.readline())
        assert "error" not in response, f"{self.name}: {operation}: {response['error']}"
        return response["result"]

    def write(self, node: Node, topic: str, kind: str, value: Json) -> bytes:
        return base64.b64decode(self.ask(node, "write", topic=topic, type=kind, value=value, **ORDERS[kind]))

    def read(self, node: Node, topic: str, kind: str, data: bytes) -> Any:
        return self.ask(node, "read", topic=topic, type=kind, data=base64.b64encode(data).decode(), **ORDERS[kind])


def start_clients() -> list[Client]:
    return [Client(name) for name in COMMANDS]
