"""Metrics, health and lag."""

import json
import re
import time

from confluent_kafka import Consumer, Producer
from harness import Process, contains, equal, now_ms, wait_until

from checks import check


@check("monitoring#Monitoring", "monitoring#Who loads the cluster")
def health(cluster, recipe, clients):
    equal(json.loads(recipe.step())["status"], "ready", "the state")
    contains(recipe.step(), "chronik_partitions_under_replicated")
    contains(recipe.step(), "node1:9092", "node2:9092", "node3:9092", "SURVIVES-LOSS")
    app = cluster.shell("app")
    consume = "chronik-server consume kind-plain --from-beginning -e"
    wait_until("the user is counted", lambda: app.run(consume) and "app" in str(cluster.get("/cluster/clients")))
    contains(clients.run(), "app")


@check("monitoring#Why a client is in trouble")
def diagnosis(cluster, recipe):
    """It runs as a user who has only the rights that the manual names."""
    cluster.create("invoices", "--partitions 3", records=3000)
    cluster.add_user("shop", "--operation read --topic invoices")
    cluster.add_user("oncall", "--operation describe,describe_configs --cluster", "--operation describe --group billing --topic invoices --transactional-id payer")
    recipe.shell = cluster.shell("oncall")
    is_mixed = bool(recipe.shell.ask("diagnose --user shop")["silent_nodes"])
    of_group, settings = recipe.take(), cluster.client("shop") | {"group.id": "billing", "client.id": "till", "auto.offset.reset": "earliest"}

    def shows(text):
        consumer.consume(3000, 1)
        found = recipe.shell.run(of_group)
        return text in found or (is_mixed and "Node 2 has not responded" in found)

    consumer = Consumer(settings)
    consumer.subscribe(["invoices"])
    wait_until("the denial shows", lambda: shows("acl create --principal User:shop --operation Describe --group billing"))
    consumer.close()
    cluster.ask("acl create --principal shop --operation read --group billing")
    producer = Producer(cluster.client() | {"transactional.id": "payer"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("invoices", "x" * 100_000, partition=1)
    producer.flush()
    consumer = Consumer(settings)
    consumer.subscribe(["invoices"])
    wait_until("the transaction shows", lambda: shows('"payer" blocks it in invoices-1'))
    cluster.ask("quota create --user shop --consumer-byte-rate 1000")
    producer.commit_transaction()
    wait_until("the quota shows", lambda: shows("consumer_byte_rate=1000 of --user shop throttles it now"))
    contains(recipe.step(), "Node 2" if is_mixed else "it is allowed by now")
    cluster.ask("quota delete --user shop")
    consumer.close()


@check(mixed=False)
def prometheus(cluster):
    """It runs with the commented lines of deploy/prometheus/prometheus.yml, and with the user that they create."""
    shell, url = cluster.shell(), "https://node1:9404/metrics"
    for options in ("", '-H "Authorization: Bearer $(cat certs/admin-token)"'):
        equal(shell.run(f"curl -q -so/dev/null -w '%{{http_code}}' {options} {url}"), "401", "the status without a user")
    text = (shell.directory / "deploy/prometheus/prometheus.yml").read_text()
    shell.run("openssl rand -hex 16 >chronik.password; cp certs/ca.pem chronik-ca.pem; cp deploy/prometheus/chronik.rules.yml .")
    shell.run("\n".join(re.findall("chronik-server .*", text)))
    shell.write("prometheus.yml", re.sub(r"(?m)^    # (?= *\w+:)", "    ", text).replace(".example.com", "").replace("15s", "2s"))
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--web.listen-address=127.0.0.1:9090"]
    with Process(command, shell.directory / "prometheus.log", cwd=shell.directory):
        query = "curl 127.0.0.1:9090/api/v1/query?query=chronik_topics"
        wait_until("all nodes are scraped", lambda: len(json.loads(shell.run(query))["data"]["result"]) == 3, AssertionError)


@check("monitoring#What clients report", mixed=False)
def client_metrics(cluster, recipe):
    app = cluster.shell("app")
    contains(app.run("chronik-server client-metrics set own", code=None), "AUTHORIZATION_FAILED")
    recipe.step({"30s": "1s"})
    producer = Producer(cluster.client("app") | {"client.id": "shop"})

    def series():
        producer.poll(0.5)
        return "".join(cluster.run(f"curl {node.metrics_port()}/metrics/clients") for node in cluster.running())

    wait_until("the client has pushed", lambda: '{user="app",client_id="shop",' in series())
    recipe.step()
    contains(str(cluster.get("/api/v1/cluster/client-metrics")), "shop")
    cluster.ask("client-metrics delete everybody")
    wait_until("its series have ended", lambda: not series())


@check("monitoring#The log", "monitoring#Bug reports", mixed=False)
def log_levels_and_report(cluster, levels, report):
    app = cluster.shell("app")
    contains(app.run("chronik-server broker log-level debug", code=None), "AUTHORIZATION_FAILED")
    contains(levels.step(), "DEBUG")
    app.run("chronik-server bug-report cluster", code=None)
    equal(list(app.directory.glob("chronik-report-*")), [], "the reports of a user without rights")
    contains(report.step(), "the reports of 3 nodes")
    text = next(report.shell.directory.glob("chronik-report-*.json")).read_text()
    equal(json.loads(text)["missing"], [], "what the report lacks")
    hidden = [*cluster.passwords.values(), cluster.run("cat certs/admin-token").strip(), *cluster.kinds, "node1", "10.0.0.", "kafka-backup"]
    equal([it for it in hidden if it in text], [], "secrets and names in the report")
    contains(levels.step(), "INFO")


@check(mixed=False)
def lag(cluster):
    """The command and the console run as a user who has only a consumer's and a producer's rights."""
    app, deadline = cluster.shell("app"), time.monotonic() + 60
    # The metric is measured in the background.
    while (wrong := list(wrong_lags(cluster, app))) and time.monotonic() < deadline:
        time.sleep(2)
    assert not wrong, "\n".join(wrong)


def wrong_lags(cluster, app):
    metrics = cluster.metrics()
    for topic, kind in cluster.kinds.items():
        series = re.findall(rf'^chronik_consumer_lag_seconds{{.*group="{topic}".*}} (\S+)', metrics, re.MULTILINE)
        api = f"curl https://node1:9094/api/v1/groups/{topic}"
        shown = {
            "the metric": sum(map(float, series)) if series else None,
            "group describe": app.ask(f"group describe {topic}")["partitions"][0]["lag_seconds"],
            "the console's group": json.loads(app.run(api))["lag_seconds"],
            "the console's offsets": json.loads(app.run(f"{api}/offsets"))["items"][0]["lag_seconds"],
        }
        age = 0 if kind.next_ms is None else (now_ms() - kind.next_ms) / 1000
        expected = None if kind.next_ms == -1 or age < -60 else age
        for place, value in shown.items():
            if not (abs(value - expected) < 60 if value and expected else value == expected):
                yield f"{topic}: {place} shows {value} instead of {expected}"
