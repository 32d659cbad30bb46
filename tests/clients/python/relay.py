"""The application of restarts.py for librdkafka or kafka-python, with the default settings except for one that is explained.

relay.py librdkafka|kafka-python BROKERS GROUP TOPIC…
"""

import os
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka
import kafka

library, brokers, group, *topics = sys.argv[1:]
transactions = f"{group}-transactions"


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
    """Version 3.0 raises the error of a refused connection if it was waiting for metadata, and can go on afterwards."""
    consumer = kafka.KafkaConsumer(*topics, bootstrap_servers=brokers.split(","), group_id=group)
    while True:
        try:
            say(f"received {next(consumer).value.decode()}")
        except kafka.errors.KafkaConnectionError as error:
            say(f"the consumer goes on after {error!r}")


def produce_with_kafka_python():
    producer = kafka.KafkaProducer(bootstrap_servers=brokers.split(","))
    for topic, value in map(str.split, sys.stdin):
        future = producer.send(topic, value.encode(), value.encode())
        future.add_callback(lambda _, value=value: report(value, None)).add_errback(report, value)


def transact_with_librdkafka(number):
    """The producers differ in their pauses, because a cached coordinator can be lost while one is idle."""
    metadata = confluent_kafka.Consumer({"group.id": transactions, "log_level": 0}).consumer_group_metadata()
    # A second bootstrap would leave a dropped broker in that cache (docs/stopping.md).
    settings = {"transactional.id": f"{group}-{number}", "metadata.recovery.strategy": "none"}
    producer = confluent_kafka.Producer({"bootstrap.servers": brokers, **settings})
    producer.init_transactions()
    while True:
        producer.begin_transaction()
        producer.produce(transactions, b"result")
        producer.send_offsets_to_transaction([confluent_kafka.TopicPartition(topics[0], 0, 1)], metadata)
        producer.commit_transaction()
        say(f"committed {number}")
        time.sleep((1, 4, 11)[number])


def transact_with_kafka_python(number):
    """Version 3.0 drops a request if its coordinator refuses the connection, and then waits for the response indefinitely."""
    producer = kafka.KafkaProducer(bootstrap_servers=brokers.split(","), transactional_id=f"{group}-{number}")
    worker = ThreadPoolExecutor(1)

    def commit():
        producer.begin_transaction()
        producer.send(transactions, b"result")
        producer.send_offsets_to_transaction({kafka.TopicPartition(topics[0], 0): kafka.OffsetAndMetadata(1, "", -1)}, transactions)
        producer.commit_transaction()

    try:
        worker.submit(producer.init_transactions).result(timeout=20)
        while True:
            worker.submit(commit).result(timeout=20)
            say(f"committed {number}")
            time.sleep(1)
    finally:
        producer.close(timeout=0)


def keep_transacting(number):
    while True:
        try:
            transact(number)
        except (confluent_kafka.KafkaException, kafka.errors.KafkaError, TimeoutError) as error:
            say(f"a new producer replaces one that has failed: {error!r}")
            time.sleep(1)


def crash(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = crash
consume, produce, transact, transactors = {
    "librdkafka": (consume_with_librdkafka, produce_with_librdkafka, transact_with_librdkafka, 3),
    "kafka-python": (consume_with_kafka_python, produce_with_kafka_python, transact_with_kafka_python, 1),
}[library]
for target in consume, consume, produce:
    threading.Thread(target=target).start()
for transactor in range(transactors):
    threading.Thread(target=keep_transacting, args=[transactor]).start()
# An executor accepts no work after the main thread has ended.
threading.Event().wait()
