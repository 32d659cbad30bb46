"""Wrong settings and bad stores: each gives one message, and harms neither the bucket nor the clients of a node with data."""

import clients
import stores
from cluster import PREFIX, serving, single, verify
from harness import contains, equal, ok, require, wait_until


def with_data(world, name):
    """A stopped node that has a topic, and has never had a store."""
    node = single(world, name, {})
    node.get("/health/ready")
    node.command("topic create notes")
    node.kill()
    return node


def takes_records(node):
    written = clients.write(node.address, "notes", clients.values(20))
    equal(clients.read(node.address, "notes", start=written[0].offset), written, f"the new records of {node.name}")
    return written


def settings(world):
    store = stores.Seaweed(world)
    owner = serving(world, "owner", store.variables)
    owner.command("topic create notes")
    takes_records(owner)
    owner.await_point()
    owner.kill()
    verify(world, store)
    before = store.objects()
    mistakes = {
        "bucket": ({"S3_BUCKET": "mistyped"}, "the bucket does not exist"),
        "key": ({"AWS_ACCESS_KEY_ID": "mistyped"}, "the store refuses the credentials"),
        "secret": ({"AWS_SECRET_ACCESS_KEY": "mistyped-secret"}, "the store refuses the credentials"),
    }
    for name, (wrong, message) in mistakes.items():
        empty = single(world, f"empty-{name}", store.variables | wrong)
        empty.await_problem(message, "serves no clients")
        require(not clients.is_served(empty), "an empty node serves clients although it cannot read the bucket")
        empty.destroy()
        owner.variables |= store.variables | wrong
        owner.start()
        owner.await_problem(message, "nothing is backed up")
        takes_records(owner)
        owner.kill()
        contains(world.command("backup verify", store.variables | wrong, code=1), message)
        equal((store.buckets(), store.objects()), ([stores.BUCKET], before), "the contents of the store")
        require(owner.variables["AWS_SECRET_ACCESS_KEY"] not in owner.process.log.read_text(), "the log shows the secret")
        ok(f"a wrong {name}: {message}")
    owner.variables |= store.variables
    owner.start()
    owner.await_point()
    verify(world, store)
    ok("with the right settings the backup goes on")


def conditions(world):
    store = stores.S3Stub(world, honours_conditions=False)
    node = with_data(world, "node")
    node.variables |= store.variables
    node.start()
    node.await_problem("overwrites objects in spite of `If-None-Match: *`")
    takes_records(node)
    seen = len(store.stub.requests)
    wait_until("the node tries again", lambda: sum(one.method == "PUT" for one in store.stub.requests[seen:]) > 2)
    written = {one.path.rpartition("/")[0] for one in store.stub.requests if one.method == "PUT"}
    equal(written, {f"/{stores.BUCKET}/{PREFIX}/probes"}, "the folders that were written to")
    wait_until("the probes are deleted", lambda: not store.objects())
    ok("a store that ignores conditions gets nothing but probes")


def prefix(world):
    store = stores.S3Stub(world)
    # A restore watches the owner for two intervals and two seconds. On a busy machine, a point can be late by more than that.
    owner = serving(world, "owner", store.variables | {"CHRONIK_OBJECT_STORE_INTERVAL_MS": "3000"})
    owner.command("topic create notes")
    records, owner_id = takes_records(owner), owner.status()["cluster_id"]
    # Their key tells the requests of the others apart.
    other = stores.s3_variables(store.stub.url, "other-key")
    full, empty = with_data(world, "full"), single(world, "empty", other)
    full.variables |= other
    full.start()
    full.await_problem(f"belongs to cluster {owner_id}", "set another object_store.prefix")
    takes_records(full)
    empty.await_problem(f"has the backup of cluster {owner_id}", "set another object_store.prefix")
    point = owner.await_point()
    empty.status_when("sees the new point", lambda status: status["newest"]["number"] >= point["number"])
    contains(empty.command("backup restore", code=1), f"cluster {owner_id} has written to", "--take-over")
    equal({one.method for one in store.requests_with("other-key")} - {"HEAD"}, {"GET"}, "the requests of the other clusters")
    ok("other clusters only read the prefix of a running one, and a restore is refused")

    full.destroy()
    empty.restore("--take-over")
    equal(clients.read(empty.address, "notes"), records, "the restored records")
    owner.await_problem(f"belongs to cluster {empty.status()['cluster_id']}")
    takes_records(owner)
    empty.await_point()
    verify(world, store)
    ok("--take-over ends the backup of the running cluster")


def outage(world):
    store = stores.S3Stub(world)
    node = serving(world, "node", store.variables)
    node.command("topic create notes")
    records = takes_records(node)
    node.await_point()
    store.stub.is_down = True
    node.await_problem(f"s3://{stores.BUCKET}/{PREFIX}", store.stub.url)
    before = store.objects()
    records += takes_records(node)
    node.kill()
    node.start()
    node.await_problem("cannot be read, so nothing is backed up")
    records += takes_records(node)
    ok("a node takes records while the store is down, also after a restart")

    store.stub.is_down = False
    node.await_point()
    node.command("backup status")
    node.destroy()
    changed = [key for key, data in before.items() if store.objects().get(key) != data]
    equal([key for key in changed if "heartbeats/" not in key and "probes/" not in key], [], "changed or deleted objects")
    restored = single(world, "restored", store.variables)
    restored.restore()
    equal(clients.read(restored.address, "notes"), records, "the restored records")
    ok("the backup catches up by itself")
