"""Checks that applications receive every record that their client library reported as sent, while nodes are stopped and killed.

    restarts.py DIRECTORY PROGRAM RESTARTS [CLIENT…]        started by restarts.sh, which builds the applications in DIRECTORY

An application sends a record for each line `TOPIC VALUE` of its input, and prints `sent VALUE` or `failed VALUE REASON`. KafkaJS prints
`dropped VALUE` for a send that it has silently skipped, which only a crash may cause. An application also has
two members of a group, which print `received VALUE`. Failed sends and duplicates are counted, but allowed. After each restart, every
application must deliver new records. Each of its transactional producers, which commit offsets too, must print `committed NUMBER`
again. The clients reach the nodes through a proxy that delays the responses.
"""

import asyncio
import bisect
import collections
import contextlib
import itertools
import random
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import KafkaError
from confluent_kafka.admin import AdminClient, NewTopic
from kafka.protocol.metadata import MetadataRequest
from launcher import Process, show_logs, wait_until
from nodes import CLIENT, IDS, JAVA, PORT, Nodes, address, ask, create_network

HERE = Path(__file__).parent
RECORDS_PER_SECOND = 40
# An application with so many unfinished sends gets one record a second, or its retries would overload a slow machine.
PENDING_MAX = 100
REPLICATION_FACTORS = (3, 2)
PARTITIONS = 3
# So many consecutive records reach every partition and every producer of an application.
RUN = 100
# Each connection has one of these delays, so that a response of one node can overtake an earlier one of another.
DELAYS_SECONDS = (0, 0.01, 0.05, 0.2)
DOWN_SECONDS = (0, 0, 1, 3, 12, 25)
# The last of at least ten restarts takes this long.
LONG_DOWN_SECONDS = 300


def commands(directory):
    return {
        "java": [*JAVA, "Relay"],
        "librdkafka": [sys.executable, HERE / "python/relay.py", "librdkafka"],
        "franz-go": [directory / "franz-go"],
        "sarama": [directory / "sarama"],
        "kafkajs": ["node", HERE / "node/relay.js"],
        "kafka-python": [sys.executable, HERE / "python/relay.py", "kafka-python"],
    }


def proxy_of(node):
    return CLIENT, PORT + node


BROKERS = ",".join("{}:{}".format(*proxy_of(node)) for node in IDS)


async def forward(reader, writer, delay):
    """Delays the data, and the end of the connection too."""
    queue = asyncio.Queue()

    async def read():
        with contextlib.suppress(OSError):
            while data := await reader.read(65536):
                queue.put_nowait((time.monotonic() + delay, data))
        queue.put_nowait((time.monotonic() + delay, b""))

    reading = asyncio.create_task(read())
    while True:
        due, data = await queue.get()
        await asyncio.sleep(due - time.monotonic())
        if not data or writer.is_closing():
            break
        writer.write(data)
    writer.close()
    await reading


async def proxy(node):
    """Listens only while the node does, so that clients see refused connections."""

    async def serve(reader, writer):
        try:
            node_reader, node_writer = await asyncio.open_connection(address(node), PORT)
        except OSError:
            writer.close()
            return
        await asyncio.gather(forward(reader, node_writer, 0), forward(node_reader, writer, random.choice(DELAYS_SECONDS)))

    while True:
        await asyncio.sleep(0.05)
        with contextlib.suppress(OSError):
            reader, writer = await asyncio.open_connection(address(node), PORT)
            with contextlib.closing(writer), contextlib.closing(await asyncio.start_server(serve, *proxy_of(node))):
                await reader.read()


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def create_topics(admin, topics):
    def exist():
        errors = [future.exception() for future in admin.create_topics(topics).values()]
        return all(not error or error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS for error in errors)

    wait_until("the topics are created", exist)


def check_admin(admin):
    """A long-lived admin client of librdkafka must work while a node is down."""
    # On Kafka too, it waits for the controller that it has cached, until a call refreshes its metadata (docs/stopping.md).
    admin.list_topics(timeout=60)
    wait_until("the admin client sees two nodes", lambda: len(admin.describe_cluster().result().nodes) == len(IDS) - 1)
    groups = admin.list_consumer_groups().result()
    assert groups.valid and not groups.errors, groups.errors
    # On Kafka too, an admin client keeps using the coordinator that it has cached after the group has moved (docs/stopping.md).
    new_admin = AdminClient({"bootstrap.servers": BROKERS, "log_level": 0})
    for future in new_admin.describe_consumer_groups([group.group_id for group in groups.valid]).values():
        future.result()
    create_topics(admin, [NewTopic("by-admin", 1, 1)])
    admin.delete_topics(["by-admin"])["by-admin"].result()


class Application:
    def __init__(self, name, command, directory, brokers):
        self.name, self.topics = name, [f"{name}-{factor}" for factor in REPLICATION_FACTORS]
        topics = zip([*self.topics, f"{name}-transactions"], [*REPLICATION_FACTORS, 3])
        create_topics(AdminClient({"bootstrap.servers": brokers}), [NewTopic(topic, PARTITIONS, factor) for topic, factor in topics])
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": -1}
        self.process = Process([*command, brokers, name, *self.topics], directory / f"{name}.log", **pipes)
        # The time at which each value was given to the application, and the range of the values that count.
        self.times, self.first, self.end = [], 0, 0
        self.sent, self.failed, self.received, self.slowest = set(), set(), collections.Counter(), 0
        self.dropped = 0
        # When each transactional producer has last committed, and the longest wait for an acknowledgement.
        self.committed, self.slowest_send = {}, 0
        in_background(self.feed)
        in_background(self.listen)

    def feed(self):
        with contextlib.suppress(BrokenPipeError):
            for value, topic in enumerate(itertools.cycle(self.topics)):
                self.times.append(time.monotonic())
                self.process.stdin.write(f"{topic} {value}\n".encode())
                self.process.stdin.flush()
                pending = len(self.times) - len(self.sent) - len(self.failed)
                time.sleep(random.uniform(0, 2 / RECORDS_PER_SECOND) if pending < PENDING_MAX else 1)

    def listen(self):
        with self.process.log.open("ab", buffering=0) as log:
            for line in self.process.stdout:
                match line.split():
                    case [b"sent", value]:
                        self.sent.add(value := int(value))
                        if 0 < self.first <= value:
                            self.slowest_send = max(self.slowest_send, time.monotonic() - self.times[value])
                    case [b"committed", producer]:
                        self.committed[producer] = time.monotonic()
                    case [b"received", value]:
                        self.received[value := int(value)] += 1
                        if self.received[value] == 1 and 0 < self.first <= value:
                            self.slowest = max(self.slowest, time.monotonic() - self.times[value])
                    case words:
                        log.write(line)
                        if words[:1] in ([b"failed"], [b"dropped"]):
                            self.failed.add(int(words[1]))
                            self.dropped += words[0] == b"dropped"

    def await_delivery(self, start):
        """Waits until a run of values from `start` on has been both sent and received."""

        def delivered():
            self.process.must_run()
            return bytes(value in self.sent and value in self.received for value in range(start, len(self.times)))

        wait_until(f"{self.name} delivers new records", lambda: b"\1" * RUN in delivered())
        wait_until(f"{self.name} commits transactions", lambda: min(self.committed.values(), default=0) > self.times[start])

    def missing(self, end):
        return [value for value in range(self.first, end) if value in self.sent and value not in self.received]

    def finish(self):
        """Waits for the outcome of all records so far."""
        end = len(self.times)
        wait_until(f"{self.name} finishes its sends", lambda: set(range(self.first, end)) <= self.sent | self.failed)
        wait_until(f"{self.name} receives all that it has sent", lambda: not self.missing(end))
        self.end = end

    def summary(self):
        # After a failure, the latest records are left out, because they may still be on their way.
        end = self.end or bisect.bisect(self.times, time.monotonic() - 30)
        values, missing = range(self.first, end), self.missing(end)
        return (
            f"{self.name}: {len(self.sent.intersection(values))} sent, {len(self.failed.intersection(values))} failed, "
            f"{sum(self.received[value] > 1 for value in values)} received again, slowest {self.slowest:.1f} s, "
            f"slowest send {self.slowest_send:.1f} s, "
            f"{len(missing)} missing {missing[:20] or ''}"
        )


def is_in_sync(node):
    response = ask(node, MetadataRequest, 12, topics=None)
    partitions = [partition for topic in response.topics for partition in topic.partitions]
    return len(response.brokers) == len(IDS) and all(set(it.isr_nodes) >= set(it.replica_nodes) for it in partitions)


def await_delivery(applications):
    """Also waits for the replicas, as an operator does before the next restart."""
    starts = [len(application.times) for application in applications]
    wait_until("all replicas are in sync", lambda: all(map(is_in_sync, IDS)), OSError)
    for application, start in zip(applications, starts):
        application.await_delivery(start)


def begin_counting(applications):
    for application in applications:
        application.await_delivery(len(application.times))
    # Most clients start at the end of a partition until their group has committed an offset, which they do every five seconds.
    time.sleep(12)
    for application in applications:
        application.first = len(application.times)


def restart(nodes, applications, count, admin):
    begin_counting(applications)
    for number in range(count):
        began, node, down = time.monotonic(), random.choice(IDS), random.choice(DOWN_SECONDS)
        down = LONG_DOWN_SECONDS if number + 1 == count >= 10 else down
        how = signal.SIGKILL if number % 2 else signal.SIGTERM
        dropped = sum(application.dropped for application in applications)
        nodes.stop(node, how)
        time.sleep(down)
        if down >= max(DOWN_SECONDS):
            check_admin(admin)
            for application in applications:
                application.await_delivery(len(application.times))
        nodes.start(node)
        await_delivery(applications)
        dropped = sum(application.dropped for application in applications) - dropped
        if dropped:
            print(f"{dropped} sends were dropped silently")
            assert how == signal.SIGKILL, "a controlled shutdown must not cause that"
        print(f"restart {number + 1}: {how.name} to node {node}, down for {down} s, took {time.monotonic() - began:.0f} s", flush=True)


def main(directory, program, count, *names):
    directory = Path(directory)
    create_network()
    for node in IDS:
        in_background(asyncio.run, proxy(node))
    applications = []
    with Nodes(program, directory / "nodes", proxy_of) as nodes:
        try:
            wait_until("the cluster is formed", lambda: all(map(is_in_sync, IDS)), OSError)
            applications = [Application(name, commands(directory)[name], directory, BROKERS) for name in names or commands(directory)]
            restart(nodes, applications, int(count), AdminClient({"bootstrap.servers": BROKERS, "log_level": 0}))
            for application in applications:
                application.finish()
        except BaseException:
            show_logs(directory)
            raise
        finally:
            for application in applications:
                print(application.summary())


if __name__ == "__main__":
    main(*sys.argv[1:])
