"""Topics, records and groups."""

import json
import time
from datetime import datetime

from confluent_kafka import Producer
from harness import contains, equal, wait_until

from checks import check


def dated_orders(cluster):
    cluster.create("orders", "--config retention.ms=-1")
    times = {f"day{day}": datetime.fromisoformat(f"2026-03-0{day}T12:00+00:00").timestamp() for day in (1, 3, 6)}
    cluster.write("dated", "\n".join(json.dumps({"value": value, "timestamp_ms": int(it * 1000)}) for value, it in times.items()))
    cluster.ask("produce orders --input json <dated")


@check("command-line#Manage topics")
def topics(cluster, recipe):
    recipe.run(2)
    equal(cluster.config("orders")["segment.bytes"], str(3 << 29), "segment.bytes")
    equal(cluster.describe("orders")["partition_count"], 4, "partitions")
    cluster.run("echo fresh | chronik-server produce orders")
    recipe.run()
    equal(cluster.values("orders"), ["fresh"], "the records")


@check("command-line#Produce records", "console#Export records")
def produce(cluster, recipe, export):
    cluster.create("orders copy")
    cluster.add_user("clerk", "--producer --consumer --topic orders,copy --group billing")
    recipe.shell = export.shell = cluster.shell("clerk")
    recipe.shell.write("orders.txt", "a:overdue\nb:\n")
    recipe.run()
    export.run()
    copies = [json.loads(it) for it in cluster.run("chronik-server consume copy --from-beginning -e --output json").splitlines()]
    equal([(it["key"], it["value"]) for it in copies], [("a", "overdue"), ("b", None), ("a", "overdue")], "the copies")
    equal({it["headers"][0]["value"] for it in copies}, {"shop"}, "the headers")


@check("command-line#Consume records", "command-line#Reset consumer group offsets")
def consume(cluster, recipe, reset):
    dated_orders(cluster)
    cluster.create("invoices", records=3)
    cluster.add_user("clerk", "--consumer --topic orders,invoices --group billing --group shop")
    recipe.shell = reset.shell = cluster.shell("clerk")
    equal(sorted(recipe.step().split()), ["2", "3", "day3", "day6"], "the last records")
    equal(recipe.step().split(), ["day3"], "the records between the dates")
    contains(recipe.step(until="day6"), "orders 0 2 ")
    recipe.step(until="day6")
    wait_until("the group has committed", lambda: cluster.offsets("billing") == [3])
    reset.run()
    equal(cluster.offsets("shop"), [1], "the offset after a reset and a dry run")


@check("command-line#Find and erase a key")
def keys(cluster, recipe):
    cluster.create("users", "--partitions 6 --config cleanup.policy=compact")
    cluster.add_user("clerk", "--operation Read,Write,DescribeConfigs --topic users,kind-compacted")
    recipe.shell = clerk = cluster.shell("clerk")
    producer = Producer(cluster.client("clerk"))
    for number in range(50):
        producer.produce("users", "old", f"u-{number}")
    equal(producer.flush(60), 0, "unsent records")
    clerk.write("users.txt", "u-42:new\nu-420:other\nu-1:\n")
    contains(clerk.run("chronik-server produce users -k : -Z <users.txt 2>&1", code=1), "--partitioner librdkafka")
    recipe.step()
    found = [line.split("\t") for line in recipe.step().splitlines()]
    equal([(it[0], it[-1]) for it in found], [(found[0][0], "old"), (found[0][0], "new")], "the records of the key")
    clerk.run("echo u-42:java | chronik-server produce users -k :")
    contains(recipe.step(), "2 tombstone(s) written")
    equal(clerk.ask("topic erase-key users u-1")["tombstones"], 0, "further tombstones for a deleted key")
    contains(clerk.run("chronik-server topic erase-key kind-compacted y --dry-run"), "1 partition(s) would")
    for topic in ("kind-tiered", "kind-mirrored"):
        contains(cluster.run(f"chronik-server topic erase-key {topic} y --yes 2>&1", code=1), "not compacted")
        equal(cluster.run(f"chronik-server consume {topic} --key y -e").split(), ["b" * 40, "c" * 40], topic)


@check("console#JSON API")
def json_api(cluster, recipe):
    recipe.run(3)
    equal(cluster.values("clicks"), ["hello"], "the records")
    contains(recipe.step(), "hello")
    assert "hello" not in recipe.step()
    recipe.step()
    equal(cluster.offsets("reports"), [1], "the offsets")
    equal(len(json.loads(recipe.step())["items"]), 5, "the groups of a page")
    recipe.step()
    assert "clicks" not in cluster.topics()


@check("queues#A worker", "queues#Dead letters", "queues#Operate a share group")
def queues(cluster, worker, dead_letters, operate):
    worker.run()
    assert "warning" not in dead_letters.run()
    contains(str(cluster.ask("group config workers")), "dlq.orders")
    cluster.run("echo job | chronik-server produce orders")
    cluster.add_user("clerk", "--consumer --topic orders --group workers --group replay")
    clerk, work = cluster.shell("clerk"), "chronik-server consume orders -n 1 --share-group"
    contains(clerk.run(f"{work} workers"), "job")
    contains(operate.step(), "orders")
    for group in ("workers", "replay"):
        operate.step()
        contains(clerk.run(f"{work} {group}"), "job")
    operate.step()
    assert "workers" not in str(cluster.ask("group list"))


@check("queues#Keep each key's order", "queues#Retries and delays")
def ordered_queues(cluster, ordering, waits):
    cluster.create("orders", "--partitions 1")
    cluster.add_user("clerk", f"--consumer --topic orders,{','.join(cluster.kinds)} --group accounts --group reminders --group kinds")
    clerk = cluster.shell("clerk")
    ordering.run(2)
    ordering.shell = clerk
    equal(ordering.step().split(), ["alice:open", "bob:open", "alice:close"], "the records, of which the second waits for the first")
    waits.run()
    began = time.monotonic()
    contains(clerk.run("chronik-server consume orders --share-group reminders -n 3"), "close")
    assert time.monotonic() - began >= 5
    equal([it["waiting_records"] for it in cluster.ask("group describe reminders")["partitions"]], [0], "the waiting records")

    options = "key.ordering.enable=true retry.backoff.ms=100 delivery.delay.ms=500 isolation.level=read_committed auto.offset.reset=earliest"
    cluster.ask("group config kinds " + " ".join(f"share.{it}" for it in options.split()))
    count = sum(len(kind.values) for kind in cluster.kinds.values())
    lines = clerk.run(f"chronik-server consume {' '.join(cluster.kinds)} --share-group kinds -n {count} -f '%t %s\\n'").splitlines()
    for topic, kind in cluster.kinds.items():
        values = [line.split()[1] for line in lines if line.startswith(f"{topic} ")]
        # The keys of a compacted topic differ, so its records have no order.
        equal(sorted(values) if "compacted" in topic else values, kind.values, topic)


@check("backup#Tiered storage", "backup#Restore points and RPO", "backup#Restore a topic")
def topic_backup(cluster, tiering, points, restore):
    tiering.run()
    equal(cluster.config("clicks")["remote.storage.enable"], "true", "tiering")
    cluster.create("orders", records=2)
    cluster.ask("group reset-offsets shop --topic orders --to 1")
    earlier = {"--at 2h": f"--at {cluster.await_backup()}"}
    cluster.run("echo 3 | chronik-server produce orders")
    cluster.await_backup()
    cluster.ask("topic delete orders")
    cluster.await_backup()
    contains(points.step(), "orders")
    contains(points.step(earlier), "yes")
    points.shell = cluster.nodes[1]
    contains(points.step(), "s3://kafka-backup")
    restore.step()
    equal((cluster.values("orders"), cluster.offsets("shop")), (["1", "2", "3"], [1]), "the undeleted topic")
    restore.step(earlier)
    equal(cluster.values("orders-old"), ["1", "2"], "the earlier state")


@check("command-line#Benchmark a broker")
def bench(cluster, recipe):
    cluster.add_user("bench", "--operation create,write,read,delete --topic chronik-bench- --prefixed")
    recipe.shell = cluster.shell("bench")
    contains(recipe.step({" bench ": " bench --duration 2s --max-bytes 8MiB "}), "p99")
    contains(recipe.step(), "p99")
    equal(cluster.topics(), set(cluster.kinds), "the topics afterwards")
