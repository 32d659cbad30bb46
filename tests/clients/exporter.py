"""Compares /metrics/kafka-exporter on three nodes with what clients see, before and after the controller is killed.

With a second argument, it also compares all series with those of that kafka_exporter program. See exporter.sh.
"""

import contextlib
import json
import re
import sys
import threading
import urllib.request
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

sys.path.append(str(Path(__file__).resolve().parents[1]))
from launcher import PORT, Lab, port_of, wait_until

PORTS = {node: port_of(node) for node in (1, 2, 3)}
EXPORTER = PORT + 8
SERVERS = ",".join(f"127.0.0.1:{port}" for port in PORTS.values())


def get(port, path):
    with urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=120) as response:
        return response.read().decode()


def series(ports, path):
    lines = [line.rsplit(" ", 1) for port in ports for line in get(port, path).splitlines() if re.match("kafka_(?!exporter_build_info)", line)]
    found = {name: float(value) for name, value in lines}
    assert len(found) == len(lines), "a series is reported twice"
    return found


def join(lab, group, protocol):
    """A member that commits offsets for two of the three partitions of `orders`, and stays."""
    consumer = Consumer({"bootstrap.servers": SERVERS, "group.id": group, "group.protocol": protocol, "enable.auto.commit": False, "log_level": 0})
    consumer.subscribe(["orders"])
    wait_until(f"{group} has its partitions", lambda: consumer.poll(0.1) is None and consumer.assignment())
    consumer.commit(offsets=[TopicPartition("orders", 0, 3), TopicPartition("orders", 1, 10)], asynchronous=False)
    is_done = threading.Event()

    def poll():
        while not is_done.is_set():
            consumer.poll(0.2)

    thread = threading.Thread(target=poll)
    thread.start()
    for step in consumer.close, thread.join, is_done.set:
        lab.stack.callback(step)


def check(ports, has_exporter):
    ours = series(ports, "/metrics/kafka-exporter")
    for group in "old", "new":
        lags = [ours[f'kafka_consumergroup_lag{{consumergroup="{group}",partition="{number}",topic="orders"}}'] for number in range(3)]
        assert lags == [7, 0, -1] and ours[f'kafka_consumergroup_members{{consumergroup="{group}"}}'] == 1, ours

    def is_equal():
        theirs = series([EXPORTER], "/metrics")
        # The exporter cannot describe a group of the new protocol.
        different = {pair for pair in theirs.items() ^ series(ports, "/metrics/kafka-exporter").items() if '"new"' not in pair[0]}
        print(f"{len(theirs)} series of the exporter; different: {sorted(different)[:6]}", flush=True)
        return not different

    if has_exporter:
        wait_until("both have the same series", is_equal, OSError)


def main(lab, exporter):
    nodes = {node: lab.join(node, "--shards 2 --wal-budget-bytes 64MiB") for node in PORTS}
    for topic, replicas in ("orders", 3), ("pair", 2), ("single", 1):
        lab.command(PORT, f"topic create {topic} --partitions 3 --replication-factor {replicas}")
        for partition in range(3):
            lab.command(PORT, f"produce {topic} --partition {partition}", b"record\n" * 10)
    join(lab, "old", "classic")
    join(lab, "new", "consumer")
    if exporter:
        servers = [f"--kafka.server={server}" for server in SERVERS.split(",")]
        lab.start([*exporter, *servers, f"--web.listen-address=127.0.0.1:{EXPORTER}", "--refresh.metadata=1s"])
    wait_until("all nodes vote", lambda: all(node["votes"] for node in json.loads(get(PORT, "/cluster/status"))["nodes"]))
    check(PORTS.values(), exporter)
    controller = json.loads(get(PORT, "/cluster/status"))["controller_id"]
    nodes[controller].stop()
    check([port for node, port in PORTS.items() if node != controller], exporter)
    print("the series are right before and after the failover")


with contextlib.ExitStack() as stack:
    main(Lab(sys.argv[1], stack), sys.argv[2:])
