"""The application of restarts.py for librdkafka or kafka-python, with the default settings.

relay.py librdkafka|kafka-python BROKERS GROUP TOPIC…
"""

import os
import sys
import threading
import time
import traceback

import confluent_kafka
import kafka

library, brokers, group, *topics = sys.argv[1:]


def say(line):
    os.write(1, f"{line}\n".encode())


def report(value, error):
    say(f"failed {value} {error}" if error else f"sent {value}")


def consume_with_librdkafka():
    consumer = confluent_kafka.Consumer({"bootstrap.servers": brokers, "group.id": group})
    consumer.subscribe(topics)
    while True:
        for message in consumer.consume(1000, 0.1):
            say(message.error() or f"received {message.value().decode()}")
        # Fetched records wait in the library meanwhile, where a leader change must not drop them.
        time.sleep(1)


def produce_with_librdkafka():
    producer = confluent_kafka.Producer({"bootstrap.servers": brokers})
    for topic, value in map(str.split, sys.stdin):
        producer.produce(topic, value, value, on_delivery=lambda error, _, value=value: report(value, error))
        producer.poll(0)


def consume_with_kafka_python():
    for message in kafka.KafkaConsumer(*topics, bootstrap_servers=brokers.split(","), group_id=group):
        say(f"received {message.value.decode()}")


def produce_with_kafka_python():
    producer = kafka.KafkaProducer(bootstrap_servers=brokers.split(","))
    for topic, value in map(str.split, sys.stdin):
        future = producer.send(topic, value.encode(), value.encode())
        future.add_callback(lambda _, value=value: report(value, None)).add_errback(report, value)


def crash(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = crash
consume, produce = {
    "librdkafka": (consume_with_librdkafka, produce_with_librdkafka),
    "kafka-python": (consume_with_kafka_python, produce_with_kafka_python),
}[library]
for target in consume, consume, produce:
    threading.Thread(target=target).start()
