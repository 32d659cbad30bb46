"""Recipes that involve a second cluster, and the schema registry, which must be empty for its import."""

import json

import manual
from confluent_kafka import Producer
from harness import contains, equal, wait_until
from kinds import FLAGS
from production import Source

from checks import check


@check("schemas#Moving from another registry")
def schema_import(cluster, recipe):
    old = Source(cluster.hosts["kafka1"])
    for kind in ("int", "long"):
        old.write("count.avsc", f'"{kind}"')
        old.ask("schema create counts-value count.avsc")
    old.ask("schema delete counts-value:1 --yes")
    recipe.shell.write(".netrc", cluster.netrc() + old.netrc())
    recipe.shell.run(f"cat {old.directory}/certs/ca.pem >>certs/ca.pem; OLD=https://kafka1:8081")
    recipe.run()
    for path in ("/schemas/ids/1/schema", "/schemas/ids/2/schema", "/subjects/counts-value/versions", "/mode"):
        equal(cluster.get(path, 8081), old.get(path, 8081), path)


@check("schemas#Commands", "schemas#Compatibility", "command-line#Schemas")
def schemas(cluster, avro, compatibility, protobuf):
    cluster.add_user("clerk", "--operation create,read,write,delete,alter-configs --topic orders,sales,money")
    shell = avro.shell = compatibility.shell = protobuf.shell = cluster.shell("clerk")
    avro.run(4)
    equal(json.loads(avro.step()), {"id": 1}, "the decoded record")
    contains(avro.run(), "long")
    equal(cluster.get("/subjects/orders-value/versions", 8081), [1], "the versions")
    compatibility.run()
    equal(cluster.ask("schema describe orders-value")["compatibility"], "FULL", "the level")
    shell.write("money.proto", 'syntax = "proto3"; message Money { int32 cents = 1; }')
    shell.write("sale.proto", 'syntax = "proto3"; import "money.proto"; message Sale { Money price = 1; }')
    shell.write("sales.jsonl", '{"price": {"cents": 5}}\n')
    shell.run("chronik-server schema create money money.proto; chronik-server topic create sales")
    contains(protobuf.run(), "message Sale")
    equal(json.loads(shell.run("chronik-server consume sales --from-beginning -e --decode")), {"price": {"cents": 5}}, "the sale")


@check("schemas#Validate records")
def validation(cluster, recipe):
    cluster.add_user("clerk", "--operation create,read,write --topic payments --prefixed", "--operation write --transactional-id payments")
    recipe.shell = clerk = cluster.shell("clerk")
    contains(recipe.run(), "there is no schema id")
    clerk.write("looser.avsc", '{"type": "record", "name": "Payment", "fields": []}')
    contains(clerk.run("chronik-server schema create payments-value looser.avsc", code=1), "AlterConfigs")
    equal(json.loads(clerk.run("chronik-server consume payments --from-beginning -e --decode")), {"cents": 250}, "the only record")
    switch_off = "chronik-server topic alter payments --config confluent.value.schema.validation=false"
    contains(clerk.run(switch_off, code=1), "the missing permission")
    violators = json.loads(clerk.run("curl https://node1:9094/api/v1/topics/payments/violations"))["clients"]
    equal([(it["user"], it["invalid_records"]) for it in violators], [("clerk", 1)], "the violations")
    contains(cluster.metrics(), 'chronik_schema_invalid_records_total{topic="payments",user="clerk"')

    producer, errors = Producer(cluster.client("clerk") | {"transactional.id": "payments", "compression.type": "zstd", "log_level": 0}), []
    producer.init_transactions(60)
    for kind in ("compacted", "tiered", "single", "spare"):
        topic = f"payments-{kind}"
        cluster.create(topic, f"{FLAGS[kind]} --config redpanda.value.schema.id.validation=true --config schema.validation.level=contents")
        prefix = b"\0" + json.loads(clerk.run(f"chronik-server schema create {topic}-value payment.avsc --output json"))["id"].to_bytes(4, "big")
        for payload, end in ((b"\x02", producer.commit_transaction), (b"\x80", producer.abort_transaction)):
            producer.begin_transaction()
            producer.produce(topic, prefix + payload, "k" * 500, on_delivery=lambda error, _: errors.append(error and error.name()))
            producer.flush(60)
            end(60)
        equal(json.loads(clerk.run(f"chronik-server consume {topic} --from-beginning -e --decode")), {"cents": 1}, topic)
    equal(errors, [None, "INVALID_RECORD"] * 4, "the outcomes")
    cluster.run(switch_off)
    wait_until("the topic takes any record", lambda: clerk.run("echo plain | chronik-server produce payments") is not None, AssertionError)


@check("links#Create a link")
def link(cluster, recipe):
    old = Source(cluster.hosts["kafka1"])
    old.create("orders", records=2)
    old.create("tmp-1")
    old.run("""echo secret >password; chronik-server user create link --password-file password --mechanism SCRAM-SHA-256
        chronik-server acl create --principal link --operation read --topic '*'
        chronik-server acl create --principal link --operation describe,describe-configs --topic '*' --group '*' --cluster""")
    cluster.add_source("old", old, manual.blocks(recipe.name, ["properties"])[0])
    contains(recipe.step(), "orders")
    equal(cluster.topics(), set(cluster.kinds), "the topics after the dry run")
    recipe.step()
    recipe.step(until="caught up")
    equal(cluster.values("orders"), ["1", "2"], "the mirror")
    assert "tmp-1" not in cluster.topics()
    cluster.run("chronik-server link promote old --force; chronik-server link delete old")


@check(*(name for name in manual.SECTIONS if name.startswith("migrating#") and manual.blocks(name)))
def migration(cluster, variables, create, access, wait, readers, producers, finish):
    old, shell, write = Source(cluster.hosts["kafka1"]), create.shell, "echo 3 | chronik-server produce"
    for topic in ("orders", "invoices"):
        old.create(topic, records=2)
    old.add_user("alice", "--producer --topic orders,invoices")
    old.ask("group reset-offsets shop --topic orders --to 1")
    old.passwords["link"], cluster.passwords["alice"] = "for-the-link", "password-for-alice"
    shell.write("link.password", old.passwords["link"])
    shell.write("alice.password", cluster.passwords["alice"])
    shell.write("admin.properties", old.properties())
    shell.write("sources/kafka.properties", old.properties("link"))
    cluster.add_source("kafka", old, old.properties("link"))
    shell.write("certs/admin.properties", cluster.properties())
    shell.run("unset ${!CHRONIK_@} SSL_CERT_FILE")
    variables.run()
    contains(create.run(), "closed")
    access.run()
    wait.step(until="caught up")
    wait_until("the group can move", lambda: "can_move" in str(cluster.get("/links/status?name=kafka")))
    contains(readers.run(), "can_move")
    equal(cluster.offsets("shop"), [1], "the group's offset")
    producers.run()
    contains(old.shell("alice").run(f"{write} orders", code=1), "TOPIC_AUTHORIZATION_FAILED")
    cluster.shell("alice").run(f"{write} orders")
    finish.run()
    cluster.shell("alice").run(f"{write} invoices")
    for topic in ("orders", "invoices"):
        equal((old.values(topic), cluster.values(topic)), (["1", "2"], ["1", "2", "3"]), topic)
    equal([it["name"] for it in cluster.get("/links/status")["links"]], ["upstream"], "the links")


@check("benchmarking#Benchmarking your cluster")
def bench_report(cluster, recipe):
    other = Source(cluster.hosts["kafka1"], 9092)
    cluster.add_user("bench", "--operation create,write,read,delete --topic chronik-bench- --prefixed")
    shell = recipe.shell = cluster.shell("bench")
    shell.run("CHRONIK_ADMIN_TOKEN_FILE=certs/admin-token")
    shell.write("other.properties", other.properties())
    short = " report --duration 10s --max-bytes 16MiB -r 1 -p 3 "
    recipe.step({" report ": short})
    report = json.loads((shell.directory / "report.json").read_text())
    equal((report["complete"], len(report["hardware"]["disks"])), (True, 6), "the report and its disks")
    recipe.step({" report ": f"{short}--no-hardware --compare-config other.properties "})
    contains((shell.directory / "report.html").read_text(), "kafka1:9092")
    equal((cluster.topics(), other.topics()), (set(cluster.kinds), set()), "the topics afterwards")
