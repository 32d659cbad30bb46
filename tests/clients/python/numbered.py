"""The librdkafka producers of tests/trouble. Its applications.py describes the input and the output.

    numbered.py BROKERS
"""

import os
import queue
import sys
import threading
import traceback
from collections.abc import Callable
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Message, Producer

SETTINGS: dict[str, dict[str, Any]] = {"rdkafka-acks1": {"acks": 1}, "rdkafka-acks0": {"acks": 0}}
# A node that is short of request memory still reads frames of up to 16 KiB.
VALUE_BYTES = {"rdkafka-large": 32 << 10}


def main() -> None:
    threading.excepthook = crash
    senders: dict[str, Callable[[str, str], None]] = {}
    for line in sys.stdin:
        topic, key = line.split()
        client, instance, _ = key.split("/")
        name = f"{client}-{instance}"
        if name not in senders:
            settings = {"bootstrap.servers": sys.argv[1], "client.id": name, **SETTINGS.get(client, {})}
            sender = Transactional(settings) if client == "rdkafka-txn" else Plain(settings, VALUE_BYTES.get(client, 0))
            threading.Thread(target=sender.run, daemon=True).start()
            senders[name] = sender.send
        senders[name](topic, key)


def crash(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def report(outcome: str, topic: str, key: str, reason: str = "") -> None:
    """One write for each line keeps the lines of several threads apart."""
    os.write(1, f"{outcome} {topic} {key} {reason}\n".encode())


class Plain:
    def __init__(self, settings: dict[str, Any], value_bytes: int) -> None:
        self.producer, self.value_bytes = Producer(settings), value_bytes

    def send(self, topic: str, key: str) -> None:
        def delivered(error: KafkaError | None, _: Message) -> None:
            report("failed" if error else "sent", topic, key, error.name() if error else "")

        self.producer.produce(topic, key.ljust(self.value_bytes), key, on_delivery=delivered)

    def run(self) -> None:
        while True:
            self.producer.poll(1)


class Transactional:
    """Commits all waiting records in one transaction. It repeats an aborted one, so a visible abort shows as a duplicate."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = {**settings, "transactional.id": settings["client.id"]}
        self.waiting: queue.SimpleQueue[tuple[str, str]] = queue.SimpleQueue()

    def send(self, topic: str, key: str) -> None:
        self.waiting.put((topic, key))

    def run(self) -> None:
        producer = self.connect()
        while True:
            records = [self.waiting.get()]
            while not self.waiting.empty():
                records.append(self.waiting.get())
            try:
                while error := self.transact(producer, records):
                    for record in records:
                        report("aborted", *record, error.name())
            except KafkaException as fatal:
                for record in records:
                    report("failed", *record, fatal.args[0].name())
                producer = self.connect()
            else:
                for record in records:
                    report("sent", *record)

    def connect(self) -> Producer:
        producer = Producer(self.settings)
        retry(producer.init_transactions)
        return producer

    @staticmethod
    def transact(producer: Producer, records: list[tuple[str, str]]) -> KafkaError | None:
        """Returns the reason for an abort, and raises a fatal error."""
        producer.begin_transaction()
        try:
            for topic, key in records:
                producer.produce(topic, key, key)
            retry(producer.commit_transaction)
        except KafkaException as failure:
            error: KafkaError = failure.args[0]
            if error.fatal():
                raise
            retry(producer.abort_transaction)
            return error
        return None


def retry(call: Callable[[], None]) -> None:
    while True:
        try:
            return call()
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise


if __name__ == "__main__":
    main()
