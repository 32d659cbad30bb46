"""The replay of dead letters."""

import contextlib
import json
from typing import Any

from confluent_kafka import AcknowledgeType, ShareConsumer
from harness import contains, equal, wait_until
from manual import Recipe
from production import Production

from checks import check

LETTERS = "group dead-letters list workers"


def reject(cluster: Production, topics: list[str], letters: int) -> None:
    """Rejects records until there are this many letters."""
    config = cluster.client() | {"group.id": "workers", "share.acknowledgement.mode": "explicit"}
    with contextlib.closing(ShareConsumer(config)) as worker:
        worker.subscribe(topics)

        def are_written() -> bool:
            for record in worker.poll(1):
                worker.acknowledge(record, AcknowledgeType.REJECT)
            worker.commit_sync(30)
            return len(cluster.ask(LETTERS)["letters"]) >= letters

        wait_until("the letters are written", are_written)


def records(cluster: Production, topic: str) -> list[dict[str, Any]]:
    lines = cluster.run(f"chronik-server consume {topic} --from-beginning --until-end --output json 2>/dev/null").splitlines()
    return [json.loads(line) for line in lines]


@check("queues#Replay dead letters")
def replay(cluster: Production, recipe: Recipe) -> None:
    cluster.create("orders", "--partitions 3")
    cluster.create("dlq.orders", "--partitions 1 --config errors.deadletterqueue.group.enable=true")
    cluster.ask("group config workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.orders errors.deadletterqueue.copy.record.enable=true")
    for number in range(3):
        cluster.run(f"echo key:{number} | chronik-server produce orders -k : -p {number} -H trace={number}")
    reject(cluster, ["orders"], 3)
    cluster.add_user(
        "clerk",
        "--operation describe-configs --group workers",
        "--operation read --topic dlq.orders",
        "--operation read --operation write --operation describe-configs --topic orders",
        "--operation read --group workers.replay.orders",
    )
    recipe.shell = cluster.shell("clerk")
    contains(recipe.step(), "rejected")
    contains(recipe.step(), "2 letters would be replayed")
    contains(recipe.step(), "3 letters replayed")
    contains(recipe.shell.run("chronik-server group dead-letters replay workers --topic orders --new"), "0 letters replayed")
    found = sorted((it["partition"], it["key"], it["value"], it["headers"][0]["value"], len(it["headers"])) for it in records(cluster, "orders"))
    equal(found, [(number, "key", str(number), str(number), 1) for number in (0, 0, 1, 1, 2, 2)], "the records")
