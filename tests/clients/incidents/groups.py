"""The alerts about consumer groups, share groups and transactions."""

import threading
import time

from confluent_kafka import Producer
from loopback import Cluster
from scene import Scene, Stage

HOUR_MS = 3_600_000


def commit(cluster: Cluster, name: str, position: str) -> None:
    """For the group and the topic of this name."""
    cluster.run(f"group reset-offsets {name} --topic {name} {position} --execute")


def queue(stage: Stage, name: str, records: str, configs: str = "") -> None:
    """Creates a topic and a share group of this name, and starts its worker."""
    stage.cluster.run(f"topic create {name} --partitions 1")
    stage.cluster.run(f"group config {name} share.auto.offset.reset=earliest {configs}")
    stage.cluster.run(f"produce {name} -k :", records)
    stage.java.begin(stage.cluster, name)


def write(producer: Producer, topic: str, age_ms: int = 0) -> None:
    producer.produce(topic, b"a", timestamp=int(time.time() * 1000) - age_ms)
    assert producer.flush(60) == 0


def a_group_stops(stage: Stage) -> None:
    stage.cluster.run("produce stopped", "a\n")
    commit(stage.cluster, "stopped", "--to-earliest")
    stage.alerts.fires("ConsumerBehind", group="stopped")
    commit(stage.cluster, "stopped", "--to-latest")
    stage.alerts.ends("ConsumerBehind", group="stopped")


def a_group_keeps_up_with_old_records(stage: Stage) -> None:
    producer, ended = Producer({"bootstrap.servers": stage.cluster.servers}), threading.Event()

    def stay_one_record_behind() -> None:
        offset = 0
        while not ended.wait(5):
            write(producer, "old", HOUR_MS)
            commit(stage.cluster, "old", f"--to-offset {offset}")
            offset += 1

    stage.cluster.run("topic create old --partitions 1")
    thread = threading.Thread(target=stay_one_record_behind, daemon=True)
    thread.start()
    stage.alerts.fires("ConsumerLagsInTime", group="old")
    ended.set()
    thread.join()
    commit(stage.cluster, "old", "--to-latest")
    stage.alerts.ends("ConsumerLagsInTime", group="old")
    assert not stage.alerts.fired("ConsumerBehind", group="old")


def a_clock_is_ahead(stage: Stage) -> None:
    stage.cluster.run("topic create future --partitions 1")
    write(Producer({"bootstrap.servers": stage.cluster.servers}), "future", -HOUR_MS // 2)
    commit(stage.cluster, "future", "--to-earliest")
    stage.alerts.fires("ConsumerLagUnknown", group="future")
    commit(stage.cluster, "future", "--to-latest")
    stage.alerts.ends("ConsumerLagUnknown", group="future")


def a_transaction_stays_open(stage: Stage) -> None:
    stage.cluster.run("topic create open --partitions 1")
    producer = Producer({"bootstrap.servers": stage.cluster.servers, "transactional.id": "open", "transaction.timeout.ms": 600_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    write(producer, "open")
    stage.alerts.fires("TransactionHangs", topic="open")
    producer.abort_transaction(60)
    stage.alerts.ends("TransactionHangs", topic="open")


def a_dead_letter_has_no_topic(stage: Stage) -> None:
    stage.cluster.run("topic create dlq.gone --config errors.deadletterqueue.group.enable=true")
    stage.cluster.run("group config rejecting errors.deadletterqueue.topic.name=dlq.gone")
    stage.cluster.run("topic delete dlq.gone --yes")
    queue(stage, "rejecting", "k:a\n")
    stage.alerts.fires("DeadLettersWaiting")
    assert not stage.alerts.fired("DeadLettersIncomplete")
    stage.cluster.run("group config rejecting --unset errors.deadletterqueue.topic.name")
    stage.alerts.fires("DeadLettersIncomplete")
    stage.alerts.ends("DeadLettersWaiting")
    stage.alerts.ends("DeadLettersIncomplete")


def a_worker_holds_a_key(stage: Stage) -> None:
    queue(stage, "renewing", "k:a\nk:b\n", "share.key.ordering.enable=true")
    stage.alerts.fires("ShareKeyStuck", group="renewing")
    stage.java.recover("renewing")
    stage.alerts.ends("ShareKeyStuck", group="renewing")


def a_record_is_exhausted(stage: Stage) -> None:
    queue(stage, "releasing", "k:a\n")
    stage.alerts.fires("ShareRecordsSkipped")
    stage.alerts.ends("ShareRecordsSkipped")


SCENE = Scene(
    [
        a_group_stops,
        a_group_keeps_up_with_old_records,
        a_clock_is_ahead,
        a_transaction_stays_open,
        a_dead_letter_has_no_topic,
        a_worker_holds_a_key,
        a_record_is_exhausted,
    ]
)
