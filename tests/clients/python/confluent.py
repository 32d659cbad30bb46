"""confluent-kafka against a running broker: the life of a topic, an idempotent producer, groups, transactions."""

import sys
import time
import uuid

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewPartitions, NewTopic

COUNT = 2000
# Seconds, for whatever must happen.
LIMIT = 100


def main(broker):
    topic = "confluent-" + uuid.uuid4().hex
    admin = AdminClient({"bootstrap.servers": broker})
    admin.create_topics([NewTopic(topic, 3, 1, config={"retention.ms": "3600000"})])[topic].result(LIMIT)
    try:
        admin.create_topics([NewTopic(topic, 3, 1)])[topic].result(LIMIT)
        raise AssertionError("a topic was created twice")
    except KafkaException as error:
        assert error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS, error
    admin.create_partitions([NewPartitions(topic, 4)])[topic].result(LIMIT)
    resource = ConfigResource(ConfigResource.Type.TOPIC, topic)
    config = admin.describe_configs([resource])[resource].result(LIMIT)
    assert config["retention.ms"].value == "3600000", config["retention.ms"]
    assert len(config) >= 30, len(config)

    delivered, refused = {}, []

    def report(error, message):
        if error:
            refused.append(error)
        else:
            delivered.setdefault(message.partition(), []).append(message.offset())

    producer = Producer({"bootstrap.servers": broker, "enable.idempotence": True, "linger.ms": 5})
    for i in range(COUNT):
        producer.produce(topic, key=str(i % 17), value=str(i), headers={"n": str(i)}, callback=report)
        producer.poll(0)
    assert producer.flush(LIMIT) == 0
    assert not refused, refused[:3]
    for partition, offsets in delivered.items():
        assert offsets == list(range(len(offsets))), f"partition {partition}: {offsets[:10]}"

    group = "group-" + topic
    settings = {
        "bootstrap.servers": broker,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    }
    consumer = Consumer(settings)
    consumer.subscribe([topic])
    got, deadline = [], time.time() + LIMIT
    while len(got) < COUNT and time.time() < deadline:
        message = consumer.poll(1.0)
        if message is None:
            continue
        assert message.error() is None, message.error()
        assert dict(message.headers())["n"] == message.value()
        got.append(int(message.value()))
    assert sorted(got) == list(range(COUNT)), f"{len(got)} of {COUNT}, {len(set(got))} different"
    consumer.commit(asynchronous=False)
    consumer.close()

    again = Consumer(settings)
    committed = again.committed([TopicPartition(topic, p) for p in range(4)], timeout=LIMIT)
    assert sum(max(c.offset, 0) for c in committed) == COUNT, committed
    low, high = again.get_watermark_offsets(TopicPartition(topic, 0), timeout=LIMIT)
    assert (low, high) == (0, len(delivered.get(0, []))), (low, high)
    first = again.offsets_for_times([TopicPartition(topic, 0, 0)], timeout=LIMIT)[0]
    assert first.offset == 0, first
    again.close()

    described = admin.describe_consumer_groups([group])[group].result(LIMIT)
    assert described.state.name == "EMPTY", described.state
    assert group in [g.group_id for g in admin.list_consumer_groups().result(LIMIT).valid]
    admin.delete_consumer_groups([group])[group].result(LIMIT)
    admin.delete_topics([topic])[topic].result(LIMIT)
    assert topic not in admin.list_topics(timeout=LIMIT).topics
    transact(broker, admin)
    print("confluent-kafka: done")


def transact(broker, admin):
    """A member of the consumer protocol finds topics by a pattern, and reads only what transactions committed."""
    name = "transactions-" + uuid.uuid4().hex
    first, second = name + "-1", name + "-2"
    admin.create_topics([NewTopic(first, 1, 1)])[first].result(LIMIT)
    member = Consumer({
        "bootstrap.servers": broker,
        "group.id": name,
        "group.protocol": "consumer",
        "isolation.level": "read_committed",
        "auto.offset.reset": "earliest",
        "enable.auto.commit": False,
    })
    member.subscribe([f"^{name}-[0-9]"])
    producer = transactional(broker, name)
    begin(producer, first, b"aborted")
    producer.abort_transaction(LIMIT)
    begin(producer, first, b"committed")
    producer.commit_transaction(LIMIT)
    expect_next(member, b"committed")
    described = admin.describe_consumer_groups([name])[name].result(LIMIT)
    assert described.type.name == "CONSUMER", described.type

    for offset, end in [(3, producer.commit_transaction), (1, producer.abort_transaction)]:
        producer.begin_transaction()
        producer.send_offsets_to_transaction([TopicPartition(first, 0, offset)], member.consumer_group_metadata(), LIMIT)
        end(LIMIT)
        committed = member.committed([TopicPartition(first, 0)], LIMIT)
        assert committed[0].offset == 3, committed

    admin.create_topics([NewTopic(second, 1, 1)])[second].result(LIMIT)
    begin(producer, second, b"fenced")
    successor = transactional(broker, name)
    begin(successor, second, b"successor")
    successor.commit_transaction(LIMIT)
    expect_next(member, b"successor")
    try:
        producer.commit_transaction(LIMIT)
        raise AssertionError("a fenced producer committed")
    except KafkaException as error:
        assert error.args[0].code() == KafkaError._FENCED, error
    member.close()
    for deleted in admin.delete_topics([first, second]).values():
        deleted.result(LIMIT)


def transactional(broker, name):
    producer = Producer({"bootstrap.servers": broker, "transactional.id": name})
    producer.init_transactions(LIMIT)
    return producer


def begin(producer, topic, value):
    producer.begin_transaction()
    producer.produce(topic, value)
    assert producer.flush(LIMIT) == 0


def expect_next(member, value):
    message = member.poll(LIMIT)
    assert message is not None, f"{value} did not arrive"
    assert message.value() == value, (message.error(), message.value())


if __name__ == "__main__":
    main(sys.argv[1])
