"""consume.py BROKERS TOPIC GROUP: a librdkafka consumer that prints the committed values until SIGTERM."""

import signal
import sys
import threading

from confluent_kafka import Consumer


def main(brokers: str, topic: str, group: str) -> None:
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    while not stopped.is_set():
        for message in consumer.consume(500, 0.2):
            print(message.error() or message.value().decode(), flush=True)
    consumer.close()


main(*sys.argv[1:])
