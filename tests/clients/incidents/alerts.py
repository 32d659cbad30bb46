"""A real Prometheus with the project's rules, in which each minute takes two seconds."""

import json
import re
import time
import urllib.parse
import urllib.request
from dataclasses import dataclass
from pathlib import Path

from launcher import Process, wait_until
from loopback import Cluster

RULES = Path(__file__).resolve().parents[3] / "deploy/prometheus/chronik.rules.yml"
ADDRESS = "127.0.0.1:9090"
SPEEDUP = 30
# The thresholds of the rules that are times of several minutes.
THRESHOLDS = r"(?<=[<>] )(240|240000|300|600|840|900|1200|3600)\b"


def prometheus(directory: Path, clusters: dict[str, Cluster]) -> Process:
    """Scrapes each cluster as the jobs `chronik-NAME` and `clients-NAME`."""
    seconds = {"m": 60 // SPEEDUP, "h": 3600 // SPEEDUP}
    rules = re.sub(r"(\[|offset |for: )(\d+)([mh])\b", lambda it: f"{it[1]}{int(it[2]) * seconds[it[3]]}s", RULES.read_text())
    (directory / "rules.yml").write_text(re.sub(THRESHOLDS, lambda it: str(int(it[0]) // SPEEDUP), rules))
    jobs = [
        {"job_name": f"{kind}-{name}", "metrics_path": path, "static_configs": [{"targets": [*cluster.addresses.values()]}]}
        for name, cluster in clusters.items()
        for kind, path in {"chronik": "/metrics", "clients": "/metrics/clients"}.items()
    ]
    settings = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": ["rules.yml"], "scrape_configs": jobs}
    (directory / "prometheus.yml").write_text(json.dumps(settings))
    flags = f"--config.file {directory}/prometheus.yml --storage.tsdb.path {directory}/samples --web.listen-address {ADDRESS}"
    return Process(["prometheus", *flags.split()], directory / "prometheus.log")


def query(expression: str) -> list[dict[str, str]]:
    """The labels of each series."""
    with urllib.request.urlopen(f"http://{ADDRESS}/api/v1/query?query={urllib.parse.quote(expression)}", timeout=60) as response:
        return [series["metric"] for series in json.load(response)["data"]["result"]]


@dataclass
class Alerts:
    """Those of one cluster. A name lacks the prefix `Chronik`. Names and the values of labels are regular expressions."""

    cluster: str
    nodes: int

    def await_scrapes(self) -> None:
        wait_until("Prometheus scrapes", lambda: len(query(f'up{{job=~".*-{self.cluster}"}} == 1')) == 2 * self.nodes, OSError)

    def fired(self, name: str, within_seconds: float = 3600, **labels: str) -> list[dict[str, str]]:
        wanted = {"alertstate": "firing", "alertname": f"Chronik({name})", "job": f".*-{self.cluster}", **labels}
        matchers = ",".join(f'{label}=~"{value}"' for label, value in wanted.items())
        return query(f"last_over_time(ALERTS{{{matchers}}}[{int(within_seconds)}s])")

    def fires(self, name: str, **labels: str) -> None:
        self.wait(name, labels, is_firing=True)

    def ends(self, name: str, **labels: str) -> None:
        """A node that is not scraped has no alerts either, so that does not count."""
        self.await_scrapes()
        self.wait(name, labels, is_firing=False)
        print(f"ok    {self.cluster}: {name} has ended", *labels.values(), flush=True)

    def wait(self, name: str, labels: dict[str, str], *, is_firing: bool) -> None:
        def is_reached() -> bool:
            time.sleep(1)
            return bool(self.fired(name, 5, **labels)) == is_firing

        wait_until(f"{name} {labels} {'fires' if is_firing else 'ends'}", is_reached)
