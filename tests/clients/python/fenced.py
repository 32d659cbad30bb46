"""Replaced librdkafka producers try to go on after new ids have crowded their coordinators.

    fenced.py BROKERS TOPIC

librdkafka takes a new epoch by itself if its id is unknown, and its application then repeats the successor's work.
Prints the outcome for each of the two producers. The brokers need a transactions_max_bytes of 1 MiB.
"""

import sys
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import KafkaException, Producer

LIMIT_SECONDS = 100
# With this prefix, 145 ids crowd a node.
PREFIX = "task" * 750
CROWD_IDS = 550


def start(brokers: str, number: int) -> Producer:
    producer = Producer({"bootstrap.servers": brokers, "transactional.id": f"{PREFIX}-{number}", "log_level": 0})
    producer.init_transactions(LIMIT_SECONDS)
    return producer


def crowd(brokers: str, first: int) -> None:
    with ThreadPoolExecutor(32) as pool:
        list(pool.map(lambda number: start(brokers, number).flush(), range(first, first + CROWD_IDS)))


def commit(producer: Producer, topic: str, value: str) -> None:
    producer.begin_transaction()
    producer.produce(topic, value, partition=0)
    producer.commit_transaction(LIMIT_SECONDS)


def commit_with_retry(producer: Producer, topic: str, value: str) -> None:
    try:
        commit(producer, topic, value)
    except KafkaException as error:
        if not error.args[0].txn_requires_abort():
            raise
        producer.abort_transaction(LIMIT_SECONDS)
        commit(producer, topic, value)


def main(brokers: str, topic: str) -> None:
    # A successor takes the first id at once. The second id expires before its successor starts, and again afterwards.
    replaced = [start(brokers, number) for number in range(2)]
    for number in range(2):
        commit(start(brokers, number), topic, f"paid {number}")
        crowd(brokers, 2 + number * CROWD_IDS)
    for number, producer in enumerate(replaced):
        try:
            commit_with_retry(producer, topic, f"paid {number}")
            print("committed")
        except KafkaException as error:
            print(error.args[0].name())


if __name__ == "__main__":
    main(*sys.argv[1:])
