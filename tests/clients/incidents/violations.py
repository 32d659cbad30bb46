"""The alerts about refused records. Their series begin with the first refusal, and begin again after a restart."""

import signal
import time

from scene import Scene, Stage

ALERTS = ("SchemaViolations", "BatchesRejected")
# The longest window of these rules, and a margin.
WINDOW_SECONDS = 40


def one_record_violates_its_schema(stage: Stage) -> None:
    cluster, alerts = stage.cluster, stage.alerts

    def violate() -> None:
        cluster.run("produce payments", "plain text\n", check=False)
        alerts.fires("SchemaViolations", topic="payments")
        alerts.fires("BatchesRejected", client_id="chronik.*")
        for name in ALERTS:
            alerts.ends(name)

    cluster.run("schema create payments-value - --type avro", '"long"')
    cluster.run("topic create payments --config confluent.value.schema.validation=true")
    violate()

    paused_at = time.monotonic()
    cluster.nodes[1].send_signal(signal.SIGSTOP)
    time.sleep(5)
    cluster.nodes[1].send_signal(signal.SIGCONT)
    time.sleep(WINDOW_SECONDS)
    assert not (again := alerts.fired("|".join(ALERTS), time.monotonic() - paused_at)), f"failed scrapes have raised {again}"

    # The counters reach the values that they had before.
    cluster.terminate()
    cluster.start(1)
    violate()


SCENE = Scene([one_record_violates_its_schema], flags="--schema-registry-port 8081")
