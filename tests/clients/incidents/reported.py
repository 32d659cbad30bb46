"""The alerts about what Java clients report, on three nodes of which one dies."""

import time

from alerts import query
from launcher import wait_until
from loopback import Cluster
from scene import Scene, Stage

ALERTS = "BatchesRejected|Producer(Fails|Retries|BufferFull)|ConsumerPollsLate"


def home_of(client: str, cluster: Cluster) -> set[int]:
    return cluster.nodes_at({series["instance"] for series in query(f'kafka_client_producer_record_error_total{{client_id="{client}"}}')})


def clients_fail_and_hang(stage: Stage) -> None:
    cluster, alerts, java = stage.cluster, stage.alerts, stage.java

    def fired() -> set[str]:
        return {f"{alert['alertname'].removeprefix('Chronik')} {alert['client_id']}" for alert in alerts.fired(ALERTS)}

    for topic in ("quiet", "small --config max.message.bytes=2000", "strict --config min.insync.replicas=3"):
        cluster.run(f"topic create {topic} --replication-factor 3")
    cluster.run("client-metrics set all --interval 1s")
    java.begin(cluster, "early", "closing", "stuck", "assigned", "member", "waiting")
    first = {"ProducerFails early", "BatchesRejected closing", "ConsumerPollsLate assigned", "ConsumerPollsLate member"}
    for client in ("assigned", "member"):
        alerts.fires("ConsumerPollsLate", client_id=client)
    wait_until("the failures have fired", lambda: first <= fired())
    java.recover("assigned", "member")
    alerts.ends(ALERTS)

    (home,) = wait_until("the series are on one node", lambda: home_of("early", cluster))
    cluster.nodes[home].stop()
    moved_at = time.monotonic()
    java.begin(cluster, "late")
    wait_until("the series have moved", lambda: home_of("early", cluster) - {home})
    second = {f"Producer{name} {client}" for name in ("Retries", "BufferFull") for client in ("stuck", "late")}
    for alert in second:
        name, client = alert.split()
        alerts.fires(name, client_id=client)
    assert not alerts.fired("ProducerFails", time.monotonic() - moved_at, client_id="early")
    cluster.start(home)
    alerts.ends(ALERTS)
    # The last push of a client that closes is not always sent. What precedes a client's first scrape also counts as (other).
    assert fired() - {"ProducerFails closing", "BatchesRejected (other)"} == first | second, fired()


SCENE = Scene([clients_fail_and_hang], nodes=3)
