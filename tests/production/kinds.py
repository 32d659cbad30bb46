"""One topic of each kind, named kind-NAME, with a consumer group of that name. The user `app` writes and reads them."""

import re
from typing import NamedTuple

from confluent_kafka import Producer
from harness import equal, now_ms, wait_until
from production import Source

HOUR_MS = 3_600_000
FLAGS = {
    "plain": "",
    "transactional": "",
    "aborted": "",
    "compacted": "--config cleanup.policy=compact --config segment.ms=1000 --config min.cleanable.dirty.ratio=0.01",
    "tiered": "--config remote.storage.enable=true --config local.retention.ms=1000 --config segment.ms=1000",
    "single": "--replication-factor 1",
    "spare": "--replication-factor 2",
    "compressed": "",
    "old": "--config retention.ms=-1",
    "future": "",
    "timeless": "",
    "recreated": "",
}


class Kind(NamedTuple):
    # What a consumer reads with read_committed.
    values: list
    # The timestamp of the group's next record. None means that there is no such record.
    next_ms: int | None


def create(cluster):
    """Every group has committed offset 1. Neighbouring records are far apart in time, so that a lag shows whose age it is."""
    upstream, now = Source(cluster.hosts["upstream"]), now_ms()
    upstream.create("kind-mirrored")
    cluster.create("kind-recreated", records=5)
    cluster.ask("group reset-offsets kind-recreated --topic kind-recreated --to 1")
    cluster.ask("topic delete kind-recreated")
    for name, flags in FLAGS.items():
        cluster.create(f"kind-{name}", flags)
    cluster.ask("partition move kind-single 0 --to 1")

    client = cluster.client("app") | {"linger.ms": 100}
    usual = Producer(client)
    producers = {"compressed": Producer(client | {"compression.type": "zstd"}), "mirrored": Producer(upstream.client())}
    recent = [now - hours * HOUR_MS for hours in (3, 2, 1)]
    unusual = {"old": [it - 10_000 * HOUR_MS for it in recent], "future": [now + HOUR_MS - 60_000] * 3, "timeless": [-1] * 3}
    kinds = transactions(client, recent)
    for name in [it for it in [*FLAGS, "mirrored"] if f"kind-{it}" not in kinds]:
        producer, times, values = producers.get(name, usual), unusual.get(name, recent), [letter * 40 for letter in "abc"]
        for key, value, time_ms in zip("xyy", values, times, strict=True):
            producer.produce(f"kind-{name}", value, key, timestamp=time_ms)
        kinds[f"kind-{name}"] = Kind(values, times[1])
    for producer in (usual, *producers.values()):
        equal(producer.flush(60), 0, "unsent records")

    cluster.add_source("upstream", upstream, upstream.properties())
    cluster.ask("link create upstream --exclude-topics _schemas")
    wait_until("the mirror is complete", lambda: len(cluster.values("kind-mirrored")) == 3, AssertionError)
    # This record closes the segment, from which compaction then removes offset 1.
    cluster.run("echo z:d | chronik-server produce kind-compacted -k :")
    kinds["kind-compacted"] = Kind(["a" * 40, "c" * 40, "d"], recent[2])
    wait_until("the topic is compacted", lambda: cluster.values("kind-compacted") == kinds["kind-compacted"].values)
    cluster.await_backup()
    sizes = re.compile(r"^chronik_partition_size_bytes.*kind-tiered.* (\S+)$", re.MULTILINE)
    wait_until("only the bucket has the tiered records", lambda: sizes.findall(cluster.metrics()) == ["0"] * 3)
    assert cluster.partition("kind-spare")["spare"]
    for topic in kinds:
        cluster.ask(f"group reset-offsets {topic} --topic {topic} --to 1")
    return kinds


def transactions(client, times):
    """After a committed record come four aborted ones and five markers. Only one of the two topics has a further record."""
    first, *others = producers = [Producer(client | {"transactional.id": f"kind-{number}"}) for number in range(5)]
    for producer in producers:
        producer.init_transactions(60)
        producer.list_topics(timeout=60)
        producer.begin_transaction()
        for topic in ("kind-transactional", "kind-aborted"):
            producer.produce(topic, "a" if producer is first else "aborted", timestamp=times[0])
        producer.flush(60)
    first.commit_transaction(60)
    for producer in others:
        producer.abort_transaction(60)
    first.begin_transaction()
    first.produce("kind-transactional", "b", timestamp=times[1])
    first.commit_transaction(60)
    return {"kind-transactional": Kind(["a", "b"], times[1]), "kind-aborted": Kind(["a"], None)}


def verify(cluster):
    """No recipe may harm these topics."""
    command = f"chronik-server consume {' '.join(cluster.kinds)} --from-beginning -e --isolation-level read_committed -f '%t %s\\n'"
    lines = cluster.shell("app").run(command).splitlines()
    for topic, kind in cluster.kinds.items():
        equal([line.split()[1] for line in lines if line.startswith(f"{topic} ")], kind.values, topic)
