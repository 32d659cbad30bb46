"""See incidents.sh. It runs in a network of its own. The rules are the project's, with two seconds for each minute."""

import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from pathlib import Path

from launcher import Process, broker, show_logs, wait_until

HERE = Path(__file__).resolve().parent
ADDRESSES = {node: f"127.0.0.1:{9082 + 10 * node}" for node in (1, 2, 3)}
PROMETHEUS = "127.0.0.1:9090"
ALERTS = "Chronik(BatchesRejected|Producer(Fails|Retries|BufferFull)|ConsumerPollsLate)"


def query(expression: str) -> list[dict[str, str]]:
    with urllib.request.urlopen(f"http://{PROMETHEUS}/api/v1/query?query={urllib.parse.quote(expression)}", timeout=10) as response:
        return [series["metric"] for series in json.load(response)["data"]["result"]]


def firing(window: str = "3s") -> set[str]:
    found = query(f'last_over_time(ALERTS{{alertstate="firing", alertname=~"{ALERTS}"}}[{window}])')
    return {f"{alert['alertname'].removeprefix('Chronik')} {alert['client_id']}" for alert in found}


def prometheus(directory: Path) -> Process:
    rules = (HERE.parents[1] / "deploy/prometheus/chronik.rules.yml").read_text()
    rules = re.sub(r"(\[|offset |for: |interval: )(\d+)([mh])\b", lambda it: f"{it[1]}{int(it[2]) * (2 if it[3] == 'm' else 120)}s", rules)
    (directory / "rules.yml").write_text(re.sub(r"> 240(000)?\b", r"> 8\1", rules))
    routes = {"chronik": "/metrics", "kafka-clients": "/metrics/clients"}
    jobs = [{"job_name": job, "metrics_path": path, "static_configs": [{"targets": [*ADDRESSES.values()]}]} for job, path in routes.items()]
    settings = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": ["rules.yml"], "scrape_configs": jobs}
    (directory / "prometheus.yml").write_text(json.dumps(settings))
    flags = f"--config.file {directory}/prometheus.yml --storage.tsdb.path {directory}/samples --web.listen-address {PROMETHEUS}"
    return Process(["prometheus", *flags.split()], directory / "prometheus.log")


def home_of(client: str) -> set[int]:
    found = {series["instance"] for series in query(f'kafka_client_producer_record_error_total{{client_id="{client}"}}')}
    return {node for node, address in ADDRESSES.items() if address in found}


def check(binary: str, directory: Path, stack: contextlib.ExitStack) -> None:
    def start(node: int) -> Process:
        peers = ",".join(f"{peer}@{address}" for peer, address in ADDRESSES.items())
        flags = f"--node-id {node} --peers {peers} --data-dir {directory}/{node} --shards 1 --wal-budget-bytes 64MiB --disk-reserve-bytes 0"
        return stack.enter_context(broker(binary, *flags.split(), log=directory / f"{node}.log"))

    def tell(*names: str) -> None:
        assert java.stdin
        java.stdin.write("".join(f"{name}\n" for name in names).encode())
        java.stdin.flush()

    nodes = {node: start(node) for node in ADDRESSES}
    stack.enter_context(prometheus(directory))
    for process in nodes.values():
        process.await_ready()
    for line in ("topic create quiet", "topic create small --config max.message.bytes=2000", "topic create strict --config min.insync.replicas=3"):
        subprocess.run([binary, *line.split(), "--replication-factor", "3"], check=True, timeout=60)
    subprocess.run([binary, "client-metrics", "set", "all", "--interval", "1s"], check=True, timeout=60)
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", os.environ["INCIDENT_JARS"] + "/*", HERE / "Incidents.java", ",".join(ADDRESSES.values())]
    java = stack.enter_context(Process(command, directory / "java.log", stdin=subprocess.PIPE))
    wait_until("Prometheus scrapes", lambda: len(query("up == 1")) == 6, OSError)

    tell("early", "closing", "stuck", "assigned", "member", "waiting")
    failures, hangs = {"ProducerFails early", "BatchesRejected closing"}, {"ConsumerPollsLate assigned", "ConsumerPollsLate member"}
    wait_until("the failures have fired", lambda: failures <= firing("10m"))
    wait_until("the hanging consumers fire", lambda: hangs <= firing())
    tell("resume")
    wait_until("all have ended", lambda: not firing())

    (home,) = home_of("early")
    nodes[home].kill()
    moved_at = time.monotonic()
    stuck = {"ProducerRetries stuck", "ProducerBufferFull stuck"}
    wait_until("the series have moved", lambda: home_of("early") - {home})
    for alert in stuck:
        wait_until(f"{alert} fires", lambda it=alert: it in firing())
    assert "ProducerFails early" not in firing(f"{int(time.monotonic() - moved_at)}s")
    start(home)
    wait_until("all have ended again", lambda: not firing())
    # The last push of a client that closes is not always sent. What precedes a client's first scrape also counts as (other).
    assert firing("10m") - {"ProducerFails closing", "BatchesRejected (other)"} == failures | hangs | stuck, firing("10m")


def main() -> None:
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        try:
            check(sys.argv[1], Path(directory), stack)
        except BaseException:
            show_logs(directory)
            raise
    print("ok    the alerts about clients fire and end")


if __name__ == "__main__":
    main()
