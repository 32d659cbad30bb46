"""The clients of the disaster, as a process that runs until it is killed. Usage: load.py ADDRESSES JOURNAL

One producer writes to `events` and `profiles`. Each partition of `orders` has a worker, which turns an order into two entries of
`ledger`, and commits its offset in the same transaction. Each acknowledgement is a line of JSON in the journal, with its time.
"""

import itertools
import json
import os
import sys
import threading
import time
import traceback
import uuid

import clients
from confluent_kafka import KafkaException, Producer, TopicPartition
from harness import LIMIT_SECONDS, now_ms

EVENTS, ORDERS, LEDGER = 6, 2, 4  # partitions
GROUP = "bank"
PAUSE_SECONDS = 0.03


def note(**fields):
    os.write(JOURNAL, json.dumps({**fields, "time_ms": now_ms()}).encode() + b"\n")


def produce(addresses):
    def acknowledged(error, message):
        if not error:
            note(kind="event", partition=message.partition(), offset=message.offset(), value=message.value().decode())

    producer = Producer(clients.settings(addresses, {"enable.idempotence": True}))
    for number in itertools.count():
        producer.produce("events", uuid.uuid4().hex, partition=number % EVENTS, on_delivery=acknowledged)
        if number % 10 == 0:
            producer.produce("profiles", str(number), "clock")
        producer.poll(PAUSE_SECONDS)
        time.sleep(PAUSE_SECONDS / 3)


def patiently(call, *arguments):
    while True:
        try:
            return call(*arguments, LIMIT_SECONDS)
        except KafkaException as failure:
            if not failure.args[0].retriable():
                raise


def attempt(producer, group, order, aborts):
    """Returns whether the transaction is committed."""
    source, target, amount = json.loads(order.value())
    name = {"worker": order.partition(), "order": order.offset()}
    producer.begin_transaction()
    try:
        for account, change in ((source, -amount), (target, amount)):
            entry = {**name, "account": account, "change": change, "aborted": aborts}
            producer.produce("ledger", json.dumps(entry), partition=account % LEDGER)
            # So that a point can fall between the two entries.
            producer.flush(LIMIT_SECONDS)
            time.sleep(PAUSE_SECONDS)
        patiently(producer.send_offsets_to_transaction, [TopicPartition("orders", order.partition(), order.offset() + 1)], group)
        if not aborts:
            patiently(producer.commit_transaction)
            note(kind="commit", **name)
            return True
    except KafkaException as failure:
        if not failure.args[0].txn_requires_abort():
            raise
    patiently(producer.abort_transaction)
    note(kind="abort", **name)
    return False


def transfer(addresses, worker):
    own = {"transactional.id": f"worker-{worker}", "transaction.timeout.ms": LIMIT_SECONDS * 1000}
    producer, attempts = Producer(clients.settings(addresses, own)), itertools.count()
    patiently(producer.init_transactions)
    with clients.consumer(addresses, GROUP, {"auto.offset.reset": "earliest"}) as consumer:
        consumer.assign([TopicPartition("orders", worker)])
        while True:
            order = consumer.poll()
            while not order.error() and not attempt(producer, consumer.consumer_group_metadata(), order, next(attempts) % 4 == 1):
                pass


def end_process(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


if __name__ == "__main__":
    JOURNAL = os.open(sys.argv[2], os.O_WRONLY | os.O_APPEND)
    threading.excepthook = end_process
    for partition in range(ORDERS):
        threading.Thread(target=transfer, args=[sys.argv[1], partition], daemon=True).start()
    produce(sys.argv[1])
