"""The alerts about corrupt segments, on three nodes."""

import contextlib
import os
import subprocess
from pathlib import Path

from alerts import query
from confluent_kafka import Consumer, TopicPartition
from launcher import wait_until
from loopback import Cluster
from scene import Scene, Stage

RECORD_BYTES = 100_000


def fill(cluster: Cluster, topic: str, replicas: int) -> None:
    """Each record repeats the topic's name, by which its segment is found."""
    cluster.run(f"topic create {topic} --partitions 1 --replication-factor {replicas}")
    cluster.run(f"produce {topic}", f"{topic * (RECORD_BYTES // len(topic))}\n" * 20)
    wait_until("the replicas are in sync", cluster.is_in_sync)


def segment_of(cluster: Cluster, node: int, topic: str) -> Path:
    (segment,) = (it for it in (cluster.data(node) / "topics").rglob("*.log") if topic.encode() * 10 in it.read_bytes())
    return segment


def segments_are_corrupted(stage: Stage) -> None:
    cluster, alerts = stage.cluster, stage.alerts
    fill(cluster, "copied", 3)
    cluster.terminate(3)
    os.truncate(segment_of(cluster, 3, "copied"), 10 * RECORD_BYTES)
    cluster.start(3)
    alerts.fires("ReplicaCorrupt", instance=cluster.addresses[3])
    alerts.ends("PartitionDamaged", topic="copied")

    fill(cluster, "single", 1)
    (replica,) = wait_until("the replica is scraped", lambda: query('chronik_partition_damaged{topic="single"}'))
    (node,) = cluster.nodes_at({replica["instance"]})
    cluster.terminate(node)
    with segment_of(cluster, node, "single").open("r+b") as file:
        file.seek(RECORD_BYTES // 2)
        file.write(b"garbage")
    cluster.start(node)
    with contextlib.closing(Consumer({"bootstrap.servers": cluster.servers, "group.id": "reader"})) as consumer:
        consumer.assign([TopicPartition("single", 0, 0)])
        alerts.fires("PartitionDamaged", topic="single")
        alerts.fires("ServerErrors", api="Fetch", error="KAFKA_STORAGE_ERROR")
        cluster.terminate(node)
        subprocess.run([cluster.binary, "repair", "--yes", "--data-dir", cluster.data(node)], check=True, capture_output=True, timeout=120)
        cluster.start(node)
        wait_until("the consumer reads again", lambda: (record := consumer.poll(1)) is not None and not record.error())
    alerts.ends("PartitionDamaged|ServerErrors")
    alerts.ends("ReplicaCorrupt")


SCENE = Scene([segments_are_corrupted], nodes=3)
