"""Three nodes under load are lost with their disks. Three empty ones restore them, with the default settings of the backup."""

import collections
import json
import random
import sys

import clients
import stores
from cluster import Node, verify
from confluent_kafka import Producer, TopicCollection, admin
from harness import (
    HERE,
    LIMIT_SECONDS,
    contains,
    equal,
    free_port,
    now_ms,
    ok,
    require,
    wait_until,
)
from load import EVENTS, GROUP, LEDGER, ORDERS, patiently

LOSS_MS_MAX = 10_000
TOPICS = {
    "events": (EVENTS, {"retention.ms": "123456789", "max.message.bytes": "500000"}),
    "orders": (ORDERS, {}),
    "ledger": (LEDGER, {"min.insync.replicas": "2"}),
    "profiles": (1, {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}),
}
USER, PASSWORD = "alice", "a dummy password"
ACL = (admin.ResourceType.TOPIC, "orders", admin.ResourcePatternType.LITERAL, f"User:{USER}", "*", admin.AclOperation.READ,
       admin.AclPermissionType.ALLOW)
AUDITED = [7, 11]


class Cluster:
    """The second listener of each node asks for a password. Clients of the first one may do everything."""

    def __init__(self, world, store, name):
        token = world.folder / "token"
        token.write_text("a-dummy-token-for-changes\n")
        token.chmod(0o600)
        common = {"CHRONIK_SUPER_USERS": "User:ANONYMOUS", "CHRONIK_ADMIN_TOKEN_FILE": str(token)}
        common |= {"CHRONIK_LOG_CLEANER_BACKOFF_MS": "500", "CHRONIK_RAFT_TRUSTED_NETWORK": "true", **store.variables}
        self.nodes = [Node(world, f"{name}{number}", {**common, "CHRONIK_NODE_ID": str(number)}) for number in (1, 2, 3)]
        self.first, self.address = self.nodes[0], ",".join(node.address for node in self.nodes)
        peers = ",".join(f"{number}@{node.address}:{free_port()}" for number, node in enumerate(self.nodes, 1))
        for node in self.nodes:
            self.secured = f"127.0.0.1:{free_port()}"
            node.variables["CHRONIK_LISTENERS"] = f"PLAINTEXT://{node.address},SASL_PLAINTEXT://{self.secured}"
            node.variables["CHRONIK_PEERS"] = peers
            node.start()

    def await_clients(self):
        for node in self.nodes:
            node.await_clients()
            wait_until("all nodes are reached", lambda node=node: json.loads(node.get("/cluster/status"))["reachable"] == 3)

    def admin(self):
        return admin.AdminClient(clients.settings(self.address, {"socket.timeout.ms": LIMIT_SECONDS * 1000}))


class Load:
    def __init__(self, world, name, cluster):
        self.journal = world.folder / f"{name}.json"
        self.journal.touch()
        self.process = world.start(name, [sys.executable, "-B", HERE / "load.py", cluster.address, self.journal], {})

    def noted(self, kind, before_ms=float("inf")):
        lines = map(json.loads, self.journal.read_text().split("\n")[:-1])
        return [line for line in lines if line["kind"] == kind and line["time_ms"] < before_ms]

    def await_work(self):
        def has_worked():
            self.process.must_run()
            commits = collections.Counter(line["worker"] for line in self.noted("commit"))
            partitions = {line["partition"] for line in self.noted("event")}
            return all(commits[worker] >= 5 for worker in range(ORDERS)) and self.noted("abort") and len(partitions) == EVENTS

        wait_until("all clients have written", has_worked)


def results(futures):
    return [future.result(LIMIT_SECONDS) for future in futures.values()]


def prepare(cluster):
    """Returns the orders, and the profiles that are not deleted."""
    for topic, (partitions, settings) in TOPICS.items():
        flags = " ".join(f"--config {name}={value}" for name, value in settings.items())
        cluster.first.command(f"topic create {topic} --partitions {partitions} {flags}")
    client = cluster.admin()
    mechanism = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_512, 4096)
    results(client.alter_user_scram_credentials([admin.UserScramCredentialUpsertion(USER, mechanism, PASSWORD.encode())]))
    results(client.create_acls([admin.AclBinding(*ACL)]))
    transfers = [(None, json.dumps([*random.sample(range(10), 2), random.randint(1, 99)])) for _ in range(20_000)]
    orders = clients.write(cluster.address, "orders", transfers, ORDERS)
    clients.commit(cluster.address, "audit", "orders", AUDITED)
    changes = clients.values(20) + clients.values(20) + [(key, None) for key, _ in clients.values(5)]
    clients.write(cluster.address, "profiles", changes)
    return orders, table(changes)


def table(changes):
    return {key: value for key, value in dict(changes).items() if value and key != b"clock"}


def await_moment(cluster, load):
    """Returns a status with a consistent point that is some seconds old, so that the disaster has something to take.

    A starved machine can delay a point beyond the promised ten seconds without a fault of the broker. The disaster waits then.
    """
    load.await_work()
    earliest_ms = now_ms() + LOSS_MS_MAX
    wait_until("`profiles` is compacted", lambda: clients.read(cluster.address, "profiles")[0].offset > 0)
    age_ms = random.randrange(1000, 4500)

    def is_due(status):
        load.process.must_run()
        point = status["consistent"]
        return point and status["now_ms"] > earliest_ms and age_ms < status["now_ms"] - point["time_ms"] < LOSS_MS_MAX

    return cluster.first.status_when("has a recent point under load", is_due)


def check_events(cluster, load, before_ms):
    found = {(one.partition, one.offset): one.value.decode() for one in clients.read(cluster.address, "events", EVENTS)}
    due = load.noted("event", before_ms)
    require(due, "no event was acknowledged that early")
    equal([line for line in due if (line["partition"], line["offset"]) not in found], [], "missing events")
    equal([line for line in load.noted("event") if found.get((line["partition"], line["offset"]), line["value"]) != line["value"]],
          [], "events whose offset has another value")
    equal([place for place in found if place[1] and (place[0], place[1] - 1) not in found], [], "events after a gap")
    return len(due)


def check_ledger(cluster, load, orders, before_ms):
    """The ledger must have both entries of each order below the committed offsets, once, and nothing else."""
    offsets = clients.committed(cluster.address, GROUP, "orders", ORDERS)
    expected = []
    for order in orders:
        if order.offset < offsets[order.partition]:
            source, target, amount = json.loads(order.value)
            expected += [(order.partition, order.offset, *entry, False) for entry in ((source, -amount), (target, amount))]
    found = [tuple(json.loads(one.value).values()) for one in clients.read(cluster.address, "ledger", LEDGER)]
    expected, found = collections.Counter(expected), collections.Counter(found)
    equal((list(expected - found), list(found - expected)), ([], []), "the entries that the ledger lacks, and those too many")
    equal([line for line in load.noted("commit", before_ms) if line["order"] >= offsets[line["worker"]]], [], "missing commits")
    return sum(offsets)


def topic_ids(cluster):
    client = cluster.admin()
    return {one.name: str(one.topic_id) for one in results(client.describe_topics(TopicCollection(list(TOPICS))))}


def check_metadata(cluster, orders):
    client = cluster.admin()
    for topic, (partitions, settings) in TOPICS.items():
        [found] = results(client.describe_configs([admin.ConfigResource("topic", topic)]))
        equal({name: found[name].value for name in settings}, settings, f"the settings of {topic}")
        places = client.list_topics(topic, LIMIT_SECONDS).topics[topic].partitions.values()
        equal([len(place.replicas) for place in places], [3] * partitions, f"the replicas of {topic}")
    every = admin.AclBindingFilter(
        admin.ResourceType.ANY, None, admin.ResourcePatternType.ANY, None, None, admin.AclOperation.ANY, admin.AclPermissionType.ANY)
    equal(client.describe_acls(every).result(LIMIT_SECONDS), [admin.AclBinding(*ACL)], "the ACLs")
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": USER, "sasl.password": PASSWORD}
    user = admin.AdminClient(clients.settings(cluster.secured, login))
    equal(list(user.list_topics(timeout=LIMIT_SECONDS).topics), ["orders"], f"the topics that {USER} may see")
    equal(clients.committed(cluster.address, "audit", "orders", ORDERS), AUDITED, "the offsets of `audit`")
    equal(clients.read(cluster.address, "orders", ORDERS), orders, "the orders")


def disaster(world):
    store = stores.Seaweed(world)
    old = Cluster(world, store, "old")
    old.await_clients()
    orders, profiles = prepare(old)
    ids = topic_ids(old)
    load = Load(world, "load", old)
    last = await_moment(old, load)
    for node in old.nodes:
        node.process.kill()
    killed_ms = now_ms()
    load.process.stop()
    for node in old.nodes:
        node.destroy()
    equal(last["interval_ms"], 5000, "the default interval")

    new = Cluster(world, store, "new")
    for node in new.nodes:
        node.await_problem(f"has the backup of cluster {last['cluster_id']}", "backup restore")
        require(not clients.is_served(node), f"{node.name} serves clients before the restore")
    before = store.objects()
    contains(new.first.command("backup restore --dry-run"), *TOPICS, "1 user and 1 ACL", "nothing has been changed")
    equal(store.objects(), before, "the bucket after a dry run")
    ok("three empty nodes keep clients out, and say what to do")

    point = new.first.point(new.first.restore())
    new.await_clients()
    require(point["consistent"] and point["number"] >= last["consistent"]["number"], f"{point} is restored after {last}")
    require(point["time_ms"] > last["now_ms"] - LOSS_MS_MAX, f"{point} is more than ten seconds older than {last}")
    count = check_events(new, load, point["time_ms"])
    ok(f"all {count} events from before the point are at their offsets; it is {(killed_ms - point['time_ms']) / 1000:.1f} s before the kill")
    count = check_ledger(new, load, orders, point["time_ms"])
    ok(f"{count} transfers are whole, and agree with the committed offsets")
    check_metadata(new, orders)
    equal(topic_ids(new), ids, "the ids of the topics")
    equal(table((one.key, one.value) for one in clients.read(new.address, "profiles")), profiles, "the profiles")
    ok("topics, settings, the user, the ACL, offsets and the compacted topic are back")

    load = Load(world, "load-again", new)
    load.await_work()
    load.process.stop()
    end_transactions(new)
    check_events(new, load, now_ms())
    require(check_ledger(new, load, orders, now_ms()) > count, "no transfer was added")
    new.first.await_point()
    verify(world, store)
    ok("the clients go on where the backup ends, and so does the backup")


def end_transactions(cluster):
    """A new producer ends what the last one with its id has left open."""
    for worker in range(ORDERS):
        patiently(Producer(clients.settings(cluster.address, {"transactional.id": f"worker-{worker}"})).init_transactions)
