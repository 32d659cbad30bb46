"""The Kafka clients that the console watches: clients.py HOST:PORT MARKUP PASSWORD.

Each line of the standard input names a function below. The clients run until the process ends.
"""

import itertools
import json
import math
import sys
import threading
import time

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

BROKER, MARKUP, PASSWORD = sys.argv[1:]
CONNECTION = {"bootstrap.servers": BROKER}
if PASSWORD:
    CONNECTION |= {
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": "certs/ca.pem",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "admin",
        "sasl.password": PASSWORD,
    }
TOPICS = {"orders": 6, "clickstream": 3, "payments": 3, "invoices": 1, "ledger": 1}

producer = Producer(CONNECTION | {"enable.idempotence": True})
transactional_producers = []
leave = threading.Event()
recover = threading.Event()


def load():
    """`clickstream` is the largest topic, and `warehouse-export` the slowest group."""
    admin = AdminClient(CONNECTION)
    for name, partitions in TOPICS.items():
        retry(create_topic, admin, NewTopic(name, partitions, 3))
    an_hour_ago_ms = int(time.time() - 3600) * 1000
    for n in range(120):
        value = json.dumps({"invoice": n, "status": "overdue" if n % 40 == 7 else "paid"})
        producer.produce("invoices", value, f"invoice-{n}", timestamp=an_hour_ago_ms + 1000 * n)
    producer.flush()
    commit("warehouse-export", 20)
    threading.Thread(target=produce, daemon=True).start()
    consume("billing", "billing-1", "orders", "classic")
    consume("fraud-check", "fraud-1", "payments", "consumer")
    consume("analytics", "analytics-1", "clickstream", "consumer")


def odd_groups():
    for group in (MARKUP + "\u202e", ".."):
        commit(group, 120)


def second_members_join():
    consume("billing", MARKUP, "orders", "classic", leave)
    consume("fraud-check", "fraud-2", "payments", "consumer", leave)


def second_members_leave():
    leave.set()


def open_transaction():
    client = Producer(CONNECTION | {"transactional.id": MARKUP, "transaction.timeout.ms": 3600000})
    transactional_producers.append(client)
    client.init_transactions()
    client.list_topics("ledger")
    client.begin_transaction()
    client.produce("ledger", "not committed")
    client.flush()


def backdated_transactions():
    """Ten transactions of a record that is three days old, and then one of a current record."""
    client = Producer(CONNECTION | {"transactional.id": "backfill"})
    client.init_transactions()
    client.list_topics("backfill")
    old_ms = int(time.time() - 3 * 86400) * 1000
    for value, timestamp in [("backdated", old_ms)] * 10 + [("current", 0)]:
        client.begin_transaction()
        client.produce("backfill", value, timestamp=timestamp)
        client.commit_transaction()


def reporting_producer():
    client = Producer(CONNECTION | {"client.id": "reporter"})

    def run():
        while True:
            client.produce("ledger", "reported")
            client.flush()
            time.sleep(0.3)

    threading.Thread(target=run, daemon=True).start()


def troubled_consumer():
    client = Producer(CONNECTION | {"transactional.id": "stalled", "transaction.timeout.ms": 600000})
    transactional_producers.append(client)
    client.init_transactions()
    client.list_topics("troubled")
    client.begin_transaction()
    client.produce("troubled", "x" * 100000)
    client.flush()
    consume("troubled", "slow", "troubled", "classic", recover)


def commit_transaction():
    transactional_producers.pop().commit_transaction()


def end_trouble():
    recover.set()


def denied_consumer():
    admin = AdminClient(CONNECTION)
    user = UserScramCredentialUpsertion("outsider", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), PASSWORD.encode())
    admin.alter_user_scram_credentials([user])["outsider"].result()
    consumer = Consumer(CONNECTION | {"sasl.username": "outsider", "group.id": MARKUP})
    consumer.subscribe(["orders"])
    while not ((event := consumer.poll(0.3)) and event.error().code() == KafkaError.GROUP_AUTHORIZATION_FAILED):
        pass
    consumer.close()


def create_topic(admin, topic):
    try:
        admin.create_topics([topic])[topic.topic].result()
    except KafkaException as error:
        if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
            raise


def commit(group, offset):
    consumer = Consumer(CONNECTION | {"group.id": group})
    retry(consumer.commit, offsets=[TopicPartition("invoices", 0, offset)], asynchronous=False)
    consumer.close()


def retry(call, *arguments, **options):
    while True:
        try:
            return call(*arguments, **options)
        except KafkaException as error:
            print(error, flush=True)
            time.sleep(0.2)


def produce():
    for tick in itertools.count():
        for n in range(round(12 + 4 * math.sin(tick / 15))):
            key = f"customer-{tick % 97}"
            order = {"order": 100 * tick + n, "items": 1 + n % 4, "currency": "EUR"}
            producer.produce("clickstream", json.dumps({"path": "/shop" * 60}), key)
            producer.produce("orders" if n % 3 else "payments", json.dumps(order), key)
        producer.flush()
        time.sleep(0.4)


def consume(group, client, topic, protocol, until=None):
    settings = {"group.id": group, "client.id": client, "group.protocol": protocol}
    settings |= {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 2000}
    if protocol == "classic":
        settings["heartbeat.interval.ms"] = 500

    def run():
        consumer = Consumer(CONNECTION | settings)
        consumer.subscribe([topic])
        while not (until and until.is_set()):
            consumer.poll(0.3)
        consumer.close()

    threading.Thread(target=run, daemon=True).start()


for line in sys.stdin:
    globals()[line.strip()]()
    print(f"done {line.strip()}", flush=True)
