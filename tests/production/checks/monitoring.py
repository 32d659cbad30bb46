"""Metrics, health and lag."""

import json
import re
import time

from harness import contains, equal, now_ms, wait_until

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


@check(mixed=False)
def lag(cluster):
    """The command and the console run as a user who has only a consumer's and a producer's rights."""
    app, deadline = cluster.shell("app"), time.monotonic() + 60
    # The metric is measured in the background.
    while (wrong := list(wrong_lags(cluster, app))) and time.monotonic() < deadline:
        time.sleep(2)
    assert not wrong, "\n".join(wrong)


def wrong_lags(cluster, app):
    metrics = "".join(cluster.run(f"curl {node.name}:9404/metrics") for node in cluster.running())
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
