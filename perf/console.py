#!/usr/bin/env python3
"""Measures what ten open consoles cost three nodes with 10,000 partitions and 1,000 groups.

A console here sends the requests of its page every three seconds, as the pages do; the page of records
does so only on request. Real browsers would take the processor from the brokers.
Turns with and without consoles alternate under the same load.
With --chromium, one browser then loads every page beside these consoles. With --background, the nodes
are then restarted with `console` on and off in turn, which shows what collecting the figures costs.
SCALE=0.01 creates fewer topics and groups, to try the script.
"""

import argparse
import contextlib
import http.client
import json
import os
import random
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from launcher import broker, peers
from queues import SCALE

# PAGES needs topic-7 and group-7.
TOPICS = GROUPS = max(8, int(1000 * SCALE))
PARTITIONS = 10
POLL_SECONDS = 3
SETTLING_SECONDS = 30
API = "/api/v1"
PAGES = {
    "cluster": ["/cluster", "/cluster/traffic", "/topics?sort=size&per_page=5", "/groups?sort=lag_seconds&per_page=5"],
    "topics": ["/topics?sort=size"],
    "topic": ["/topics/topic-7", "/topics/topic-7/partitions"],
    "records": ["/topics/load", "/topics/load/records?max_field_bytes=1024"],
    "groups": ["/groups?sort=lag_seconds"],
    "group": ["/groups/group-7", "/groups/group-7/offsets"],
    "transactions": ["/transactions"],
}
CONSOLES = [*PAGES, "cluster", "cluster", "groups"]

Times = dict[str, list[float]]
Turn = tuple[float, float, float]


class Api:
    """One connection to a node."""

    def __init__(self, port: int, base: str = API) -> None:
        self.base = base
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)

    def call(self, method: str, path: str, body: object = None) -> bytes:
        self.connection.request(method, self.base + path, json.dumps(body) if body else None)
        answer = self.connection.getresponse()
        text = answer.read()
        if answer.status >= 300:
            raise OSError(f"{method} {path}: {text.decode()}")
        return text


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", default="target/release/chronik-server")
    parser.add_argument("--loadgen", default="target/release/loadgen")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=20, help="of each turn")
    parser.add_argument("--port", type=int, default=24000, help="the first of six")
    parser.add_argument("--chromium", help="its path; needs `npm ci` in tests/console")
    parser.add_argument("--background", type=int, default=0, metavar="ROUNDS")
    options = parser.parse_args()
    ports = [options.port + 2 * node for node in range(3)]
    with tempfile.TemporaryDirectory() as folder:
        with cluster(options.server, ports, folder) as processes:
            fill(ports[0])
            measure_consoles(options, ports, processes)
            if options.chromium:
                measure_browser(options, ports)
        if options.background:
            measure_background(options, ports, folder)


def measure_consoles(options: argparse.Namespace, ports: list[int], processes: list[int]) -> None:
    times: Times = {page: [] for page in PAGES}

    def turn(is_open: bool) -> Turn:
        with consoles(CONSOLES if is_open else [], ports, times):
            return produce(options, processes)

    produce(options, processes)
    compare("open consoles", options.rounds, turn)
    for page, taken in times.items():
        print(f"requests of page {page}, ms: {spread(taken)}")


def measure_browser(options: argparse.Namespace, ports: list[int]) -> None:
    script = str(Path(__file__).with_name("console-browser.mjs"))
    command = ["node", script, f"http://127.0.0.1:{ports[0]}", str(options.rounds)]
    with consoles(CONSOLES, ports, {page: [] for page in PAGES}):
        printed = subprocess.check_output(command, env={**os.environ, "CONSOLE_CHROMIUM": options.chromium})
    for page, taken in json.loads(printed).items():
        print(f"page {page} in Chromium, ms: {spread(taken)}")


def measure_background(options: argparse.Namespace, ports: list[int], folder: str) -> None:
    def turn(has_console: bool) -> Turn:
        with cluster(options.server, ports, folder, has_console) as processes:
            # Leaders are elected and then rest, and the first round of lags reads from the disk.
            time.sleep(SETTLING_SECONDS)
            return produce(options, processes)

    compare("console = true", options.background, turn)


def compare(what: str, rounds: int, turn: Callable[[bool], Turn]) -> None:
    """Takes turns without and with something, in changing order."""
    turns: dict[bool, list[Turn]] = {False: [], True: []}
    for number in range(rounds):
        for has_it in sorted(turns, reverse=number % 2 == 1):
            turns[has_it].append(turn(has_it))
            print(f"{what}: {has_it}; p50, p99 and load: {turns[has_it][-1]}", flush=True)
    for at, name in enumerate(["produce p50, ms", "produce p99, ms", "all brokers, % of a core"]):
        without, with_it = ([each[at] for each in turns[has_it]] for has_it in (False, True))
        ratio = statistics.median(with_it) / statistics.median(without)
        print(f"{name}: {spread(without)} without {what}, {spread(with_it)} with; ratio {ratio:.2f}")


@contextlib.contextmanager
def cluster(server: str, ports: list[int], folder: str, has_console: bool = True) -> Iterator[list[int]]:
    """Yields the process ids."""
    with contextlib.ExitStack() as stack:
        processes = []
        for node in range(1, len(ports) + 1):
            flags = ["--peers", peers(ports), "--node-id", str(node), "--bind-addr", "127.0.0.1"]
            flags += ["--data-dir", f"{folder}/{node}", "--log-filter", "error", "--console", str(has_console).lower()]
            processes.append(stack.enter_context(broker(server, *flags, stdout=subprocess.DEVNULL)).pid)
        for port in ports:
            patiently(port, "GET", "/health", base="")
        yield processes


def patiently(
    port: int, method: str, path: str, body: object = None, holds: Callable[[Any], bool] = bool, base: str = API
) -> None:
    """Repeats a request until its answer holds, while nodes start or leaders are elected."""
    last: object = None
    for _ in range(600):
        try:
            last = json.loads(Api(port, base).call(method, path, body) or "true")
            if holds(last):
                return
        except OSError as error:
            last = error
        time.sleep(0.2)
    raise SystemExit(f"{method} {path} does not succeed: {last}")


def fill(port: int) -> None:
    """Every partition gets records, and every group lags in all partitions of its topic."""

    def one(number: int) -> None:
        topic = f"topic-{number}"
        Api(port).call("POST", "/topics", {"name": topic, "partitions": PARTITIONS})
        records = [{"partition": at % PARTITIONS, "value": "x" * 100} for at in range(2 * PARTITIONS)]
        patiently(port, "POST", f"/topics/{topic}/records", {"records": records})
        offsets = [{"topic": topic, "partition": at, "offset": 1} for at in range(PARTITIONS)]
        patiently(port, "PUT", f"/groups/group-{number % GROUPS}/offsets", {"offsets": offsets})

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(one, range(TOPICS)))
    patiently(port, "GET", "/cluster", holds=lambda it: it["groups"] == GROUPS and it["health"] == "healthy")


@contextlib.contextmanager
def consoles(pages: list[str], ports: list[int], times: Times) -> Iterator[None]:
    """The consoles are spread over the nodes. A failed request ends the run."""
    closing = threading.Event()

    def show(number: int, page: str) -> None:
        api, pause = Api(ports[number % len(ports)]), random.uniform(0, POLL_SECONDS)
        while not closing.wait(pause):
            begin, pause = time.monotonic(), POLL_SECONDS
            for path in ["/session", *PAGES[page]]:
                api.call("GET", path)
            times[page].append(1e3 * (time.monotonic() - begin))

    with ThreadPoolExecutor(len(CONSOLES)) as pool:
        shown = pool.map(show, range(len(pages)), pages)
        try:
            yield
        finally:
            closing.set()
        list(shown)


def produce(options: argparse.Namespace, processes: list[int]) -> Turn:
    """The p50 and p99 of one turn in milliseconds, and the brokers' load."""
    command = [options.loadgen, "--broker", f"127.0.0.1:{options.port}", "--topic", "load", "--replicas", "3"]
    command += ["--rate", "500", "--warm-up", "1", "--duration", str(options.seconds), "--json"]
    begin, before = time.monotonic(), processor_seconds(processes)
    latency = json.loads(subprocess.check_output(command))["produced"]["latency"]
    load = (processor_seconds(processes) - before) / (time.monotonic() - begin)
    return latency["p50_us"] / 1e3, latency["p99_us"] / 1e3, round(100 * load, 1)


def processor_seconds(processes: list[int]) -> float:
    fields = (Path(f"/proc/{process}/stat").read_text().rsplit(")", 1)[1].split() for process in processes)
    return sum(int(it[11]) + int(it[12]) for it in fields) / os.sysconf("SC_CLK_TCK")


def spread(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"


if __name__ == "__main__":
    main()
