"""The operations of clients.py with Python's confluent-kafka."""

import base64
import json
from typing import Any

from confluent_kafka.schema_registry import (
    ConfigCompatibilityLevel,
    Metadata,
    MetadataProperties,
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    ServerConfig,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pool, json_format, message_factory
from nodes import CA, Json, new_schema


def connect(url: str, login: str = "") -> SchemaRegistryClient:
    return SchemaRegistryClient({"url": url, "ssl.ca.location": CA, **({"basic.auth.user.info": login} if login else {})})


def respond(request: Json) -> Any:
    with connect(request["url"], request["login"]) as client:
        return {"write": write, "read": read, "evolve": evolve, "tour": tour}[request["operation"]](client, request)


def order_class(request: Json) -> Any:
    pool = descriptor_pool.DescriptorPool()
    for file in request["descriptors"]:
        pool.AddSerializedFile(base64.b64decode(file))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def write(client: SchemaRegistryClient, request: Json) -> str:
    kind, name, value = request["type"], request["name"], request["value"]
    if kind == "PROTOBUF":
        value = json_format.ParseDict(value, order_class(request)())
        serializer = ProtobufSerializer(type(value), client)
    else:
        version = client.register_schema_full_response(name, Schema(request["dependency"], kind)).version
        schema = Schema(request["schema"], kind, [SchemaReference(name, name, version)])
        serializer = AvroSerializer(client, schema) if kind == "AVRO" else JSONSerializer(schema, client)
    return base64.b64encode(serializer(value, SerializationContext(request["topic"], MessageField.VALUE))).decode()


def read(client: SchemaRegistryClient, request: Json) -> Any:
    data, context = base64.b64decode(request["data"]), SerializationContext(request["topic"], MessageField.VALUE)
    if request["type"] == "PROTOBUF":
        return json_format.MessageToDict(ProtobufDeserializer(order_class(request), None, client)(data, context))
    return (AvroDeserializer(client) if request["type"] == "AVRO" else JSONDeserializer(None, schema_registry_client=client))(data, context)


def evolve(client: SchemaRegistryClient, request: Json) -> bool:
    subject, schema = request["subject"], Schema(request["schema"], request["type"])
    client.set_compatibility(subject, request["level"])
    assert client.get_compatibility(subject) == request["level"]
    is_compatible = client.test_compatibility_all_versions(subject, schema, verbose=True)
    try:
        client.register_schema(subject, schema)
    except SchemaRegistryError as error:
        assert (error.error_code, is_compatible) == (409, False), error
        return False
    assert is_compatible
    return True


def tour(client: SchemaRegistryClient, request: Json) -> bool:
    subject, text = request["subject"], new_schema()["schema"]
    schema = Schema(text, "AVRO", metadata=Metadata(None, MetadataProperties({"owner": "shop"}), None))
    first = client.register_schema_full_response(subject, schema)
    name = "shop." + json.loads(text)["name"]
    user = client.register_schema(f":.tour:{subject}", Schema(text, "AVRO"))
    referrer = client.register_schema(subject + "-list", Schema(json.dumps({"type": "array", "items": name}), "AVRO", [SchemaReference(name, subject, 1)]))
    client.clear_caches()
    assert client.get_schema(user, f":.tour:{subject}").schema_str == text
    assert client.get_schema_by_guid(first.guid).schema_str == text
    assert client.lookup_schema(subject, schema).schema_id == first.schema_id
    assert client.get_latest_with_metadata(subject, {"owner": "shop"}).version == 1
    assert client.get_subjects(subject, limit=1) == client.get_subjects_by_schema_id(first.schema_id) == [subject]
    assert [(it.subject, it.version) for it in client.get_schema_versions(first.schema_id)] == [(subject, 1)]
    assert client.get_referenced_by(subject, 1) == [referrer]
    assert sorted(client.get_schema_types()) == ["AVRO", "JSON", "PROTOBUF"]
    assert {".", ".tour"} <= set(client.get_contexts())
    assert client.test_compatibility(subject, schema)
    client.set_config(subject, ServerConfig(compatibility=ConfigCompatibilityLevel.FULL))
    assert client.get_config(subject).compatibility_level == client.delete_config(subject).compatibility_level == "FULL"
    assert client.update_mode(subject, "READONLY") == client.get_mode(subject) == client.delete_mode(subject) == "READONLY"
    assert client.get_global_mode() == "READWRITE"
    assert client.delete_version(subject + "-list", 1) == client.delete_version(subject + "-list", 1, permanent=True) == 1
    assert client.delete_subject(subject) == client.get_versions(subject, deleted=True) == client.delete_subject(subject, permanent=True) == [1]
    assert client.get_subjects(subject, deleted=True) == []
    return True
