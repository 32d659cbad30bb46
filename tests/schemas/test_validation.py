"""Topics that validate their records, with the real serializers and producers."""

import contextlib
import json
import os
import subprocess
from pathlib import Path

from clients import ORDERS, order, start_clients
from confluent_kafka import (
    AcknowledgeType,
    Consumer,
    KafkaError,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from nodes import Case, Node

VALIDATES = "--partitions 1 --config confluent.value.schema.validation=true --config schema.validation.level=contents"


def librdkafka(address: str, topic: str, mode: str, *rounds: str) -> list[str]:
    """A round has values in hex, and is one transaction. It stops at its first error, and gives that or `ok`."""
    is_transactional, outcomes, errors = mode == "transactional", [], []
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0} | ({"transactional.id": topic} if is_transactional else {}))
    if is_transactional:
        producer.init_transactions(60)
    for values in rounds:
        errors.clear()
        if is_transactional:
            producer.begin_transaction()
        for value in values.split(","):
            if not any(errors):
                producer.produce(topic, bytes.fromhex(value), on_delivery=lambda error, _: errors.append(error))
                assert producer.flush(60) == 0
        if is_transactional:
            (producer.abort_transaction if any(errors) else producer.commit_transaction)(60)
        outcomes.append(errors[-1].name() if any(errors) else "ok")
    return outcomes


def program(*command: str):
    def run(*arguments: str) -> list[str]:
        ended = subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=300, check=False)
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return ended.stdout.splitlines()

    return run


class Validation(Case):
    @classmethod
    def setUpClass(cls) -> None:
        cls.node = Node("--transaction-state-log-num-partitions", "1", "--offsets-topic-num-partitions", "1").start().ready()
        cls.addClassCleanup(cls.node.stop)

    def strings(self, topic: str):
        """Creates a topic of Avro strings, and returns their serializer."""
        self.node.run(f"topic create {topic} {VALIDATES}")
        number = self.node.register(f"{topic}-value", {"schema": '"string"'})
        return lambda text: b"\0" + number.to_bytes(4, "big") + bytes([2 * len(text)]) + text.encode()

    def committed(self, topic: str) -> list[str]:
        settings = {"bootstrap.servers": self.node.address, "group.id": "unused", "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        with contextlib.closing(Consumer(settings)) as consumer:
            consumer.assign([TopicPartition(topic, 0, 0)])
            values = []
            while not (message := consumer.poll(60)).error():
                values.append(message.value()[6:].decode())
        return values

    def test_the_records_of_each_serializer_pass_unless_they_are_cut(self) -> None:
        for client in start_clients():
            for kind in ORDERS:
                with self.subTest(client=client.name, kind=kind):
                    self.node.run(f"topic create {(topic := f'{client.name}-{kind}')} {VALIDATES}")
                    data = client.write(self.node, topic, kind, order("a"))
                    self.assertEqual(librdkafka(self.node.address, topic, "idempotent", data.hex(), data[:-1].hex()), ["ok", "INVALID_RECORD"])

    def test_each_producer_goes_on_after_a_rejection(self) -> None:
        java = program("java", "-cp", f"{os.environ['KAFKA_LIB']}/*", str(Path(__file__).with_name("Rejected.java")))
        producers = {
            "java": (java, "InvalidRecordException: value: schema"),
            "librdkafka": (librdkafka, "INVALID_RECORD"),
            "franz": (program("franz-go-rejected"), "INVALID_RECORD"),
        }
        for name, (produce, error) in producers.items():
            for mode, expected in (("idempotent", ["a", "b", "c", "d"]), ("transactional", ["a", "c", "d"])):
                with self.subTest(producer=name, mode=mode):
                    serialize = self.strings(topic := f"{name}-{mode}")
                    a, b, c, d, bad = (*(serialize(it).hex() for it in "abcd"), serialize("bad")[:-1].hex())
                    # As on Kafka, librdkafka keeps the gap in its sequence, and so has to abort the next transaction too.
                    again = [(a, "_PURGE_QUEUE")] if topic == "librdkafka-transactional" else []
                    rounds = [(bad, error), *again, (a, "ok"), (f"{b},{bad}", error), *again, (f"{c},{d}", "ok")]
                    outcomes = produce(self.node.address, topic, mode, *(values for values, _ in rounds))
                    self.assertEqual([error if error in it else it for it in outcomes], [outcome for _, outcome in rounds])
                    self.assertEqual(self.committed(topic), expected)

    def test_batches_in_flight_behind_a_rejected_one_are_stored_once_and_in_order(self) -> None:
        serialize, outcomes = self.strings("flight"), {}
        producer = Producer({"bootstrap.servers": self.node.address, "enable.idempotence": True, "batch.num.messages": 1, "retry.backoff.ms": 10, "log_level": 0})
        for number in range(60):
            value = b"plain" if number % 20 == 7 else serialize(str(number))
            producer.produce("flight", value, on_delivery=lambda error, _, number=number: outcomes.update({number: error and error.code()}))
        self.assertEqual(producer.flush(120), 0)
        self.assertEqual({number: error for number, error in outcomes.items() if error}, dict.fromkeys((7, 27, 47), KafkaError.INVALID_RECORD))
        self.assertEqual(self.committed("flight"), [str(it) for it in range(60) if it % 20 != 7])

    def test_the_records_that_only_another_reading_admits_are_counted(self) -> None:
        self.node.run(f"topic create names {VALIDATES} --config confluent.key.schema.validation=true")
        schema = {"schemaType": "JSON", "schema": json.dumps({"type": "string", "pattern": r"^[\w ]+$"})}
        (number,) = {self.node.register(f"names-{part}", schema) for part in ("key", "value")}

        def serialize(text: str) -> bytes:
            return b"\0" + number.to_bytes(4, "big") + json.dumps(text).encode()

        def counts() -> list[float]:
            samples = dict(line.rsplit(" ", 1) for line in self.node.monitor("/metrics").splitlines() if line.startswith("chronik_schema_"))
            return [float(samples[f'chronik_schema_{name}_total{{topic="names"}}']) for name in ("other_reading_records", "records")]

        self.node.produce("names", serialize("Ada"))
        self.assertEqual(counts(), [0, 1])
        self.node.produce("names", serialize("José"), key=serialize("Zoë"))
        self.assertEqual(counts(), [1, 2], "a record counts once")
        self.assertEqual(librdkafka(self.node.address, "names", "idempotent", serialize("José!").hex()), ["INVALID_RECORD"])
        self.assertEqual(counts(), [1, 3])
        self.assertEqual(librdkafka(self.node.address, "names", "transactional", ",".join(serialize(it).hex() for it in ("Zoë", "Ada", "José"))), ["ok"])
        self.assertEqual(counts(), [3, 6])

        # The shard checks the first batch. It begins the second, and has to leave it and the third to a thread.
        for codec, pairs in (("gzip", 5), ("lz4", 200), ("zstd", 2000)):
            with self.subTest(codec=codec):
                producer = Producer({"bootstrap.servers": self.node.address, "enable.idempotence": True, "compression.type": codec, "linger.ms": 10_000, "log_level": 0})
                producer.list_topics("names", 60)
                other, records = counts()
                for name in ("Ada " * 25, "José " * 15) * pairs:
                    producer.produce("names", serialize(name), partition=0, on_delivery=lambda error, _: self.assertIsNone(error))
                self.assertEqual(producer.flush(60), 0)
                self.assertEqual(counts(), [other + pairs, records + 2 * pairs])

    def test_a_dead_letter_is_not_validated(self) -> None:
        self.node.run("topic create jobs --partitions 1")
        self.node.run(f"topic create dlq.jobs {VALIDATES} --config errors.deadletterqueue.group.enable=true")
        self.node.run("group config workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs errors.deadletterqueue.copy.record.enable=true")
        self.node.produce("jobs", b"plain")
        with contextlib.closing(ShareConsumer({"bootstrap.servers": self.node.address, "group.id": "workers", "share.acknowledgement.mode": "explicit"})) as worker:
            worker.subscribe(["jobs"])
            worker.acknowledge(worker.poll(60)[0], AcknowledgeType.REJECT)
            worker.commit_sync(60)
        self.assertEqual(self.node.consume("dlq.jobs", 1)[0].value(), b"plain")

    def test_a_node_without_the_registry_refuses_the_configuration(self) -> None:
        node = self.started(has_registry=False)
        self.assertIn("Set schema_registry_port", node.run(f"topic create orders {VALIDATES}", status=1))
        self.assertEqual(json.loads(node.run("topic list --output json"))["topics"], [])
