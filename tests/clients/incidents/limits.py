"""The alerts about clients that reach a node's limits, and about records that are deleted before a share group has read them."""

import socket
import threading

from groups import commit
from scene import Scene, Stage

REFUSED = "127.0.0.9"


def an_address_has_too_many_connections(stage: Stage) -> None:
    (host, port), ended = stage.cluster.servers.split(":"), threading.Event()

    def keep_connecting() -> None:
        while not ended.wait(1):
            socket.create_connection((host, int(port)), 60, (REFUSED, 0)).close()

    threading.Thread(target=keep_connecting, daemon=True).start()
    stage.alerts.fires("ConnectionsRefused")
    ended.set()
    stage.alerts.ends("ConnectionsRefused")


def a_topic_is_too_wide(stage: Stage) -> None:
    stage.cluster.run("topic create wide --partitions 42")
    commit(stage.cluster, "wide", "--to-earliest")
    stage.alerts.fires("LimitNear", limit="partitions_max")
    stage.alerts.fires("ConsumersNotMonitored")
    stage.cluster.run("topic delete wide --yes")
    stage.alerts.ends("LimitNear", limit="partitions_max")
    stage.alerts.ends("ConsumersNotMonitored")


def an_application_invents_transactional_ids(stage: Stage) -> None:
    stage.java.begin(stage.cluster, "inventing")
    stage.alerts.fires("TransactionalIdsExpireYoung")
    stage.java.recover("inventing")
    stage.alerts.ends("TransactionalIdsExpireYoung")
    assert not stage.alerts.fired("LimitNear", limit="transactions_max_bytes")


def records_are_deleted_while_no_worker_runs(stage: Stage) -> None:
    stage.cluster.run("produce unread", "a\nb\nc\n")
    stage.cluster.run("group reset-offsets unread --share-group --topic unread --to-earliest --execute")
    stage.cluster.run("topic trim unread --before-offset 2 --yes")
    assert stage.cluster.run("consume unread --share-group unread -n 1") == "c\n"
    stage.alerts.fires("ShareRecordsSkipped")
    stage.alerts.ends("ShareRecordsSkipped")


SCENE = Scene(
    [an_address_has_too_many_connections, a_topic_is_too_wide, an_application_invents_transactional_ids, records_are_deleted_while_no_worker_runs],
    flags=f"--max-connections-per-ip-overrides {REFUSED}:0 --partitions-max 55 --consumer-lag-series-max 10 --transactions-max-bytes 1MiB",
)
