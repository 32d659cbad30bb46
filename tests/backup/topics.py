"""The restore of one topic into a running cluster, and the check of a damaged bucket."""

import datetime

import clients
import stores
from cluster import PREFIX, serving, verify
from harness import contains, equal, ok, require


def names(node):
    return sorted(name for name in node.command("topic list").split() if not name.startswith("__"))


def topic(world):
    store = stores.Folder(world)
    node = serving(world, "node", store.variables)
    node.command("topic create orders --partitions 2 --config retention.ms=123456789")
    early = clients.write(node.address, "orders", clients.values(100), 2)
    time_ms = node.await_point()["time_ms"]
    records = sorted(early + clients.write(node.address, "orders", clients.values(60), 2))
    clients.commit(node.address, "billing", "orders", [70, 30])
    node.await_point()

    contains(node.command("backup restore --topic orders", code=1), "topic orders exists", "--as")
    moment = datetime.datetime.fromtimestamp(0, datetime.UTC) + datetime.timedelta(milliseconds=time_ms)
    node.restore(f"--topic orders --as orders-old --at {moment.isoformat(timespec='milliseconds')}")
    equal(clients.read(node.address, "orders-old", 2), early, "the records of the earlier time")
    equal(clients.committed(node.address, "billing", "orders-old", 2), [None, None], "the offsets in the copy")
    equal(clients.read(node.address, "orders", 2), records, "the records of the present topic")
    ok("--at and --as put an earlier state beside the present one")

    node.command("topic delete orders")
    node.await_point()
    equal([one["name"] for one in node.status()["deleted_topics"]], ["orders"], "the deleted topics")
    contains(node.command("backup status"), "DELETED-TOPIC", "orders")
    before = store.objects()
    contains(node.command("backup restore --topic orders --with-offsets --dry-run"), "orders", "nothing has been changed")
    node.await_point()
    equal((names(node), node.status()["restore"]), (["orders-old"], None), "the topics and the restore after a dry run")
    require(before.items() <= store.objects().items(), "a dry run has changed or deleted objects")
    ok("--dry-run changes nothing")

    node.restore("--topic orders --with-offsets")
    equal(clients.read(node.address, "orders", 2), records, "the restored records")
    equal(clients.committed(node.address, "billing", "orders", 2), [70, 30], "the restored offsets")
    contains(node.command("topic describe orders"), "123456789")
    equal([one.offset for one in clients.write(node.address, "orders", clients.values(2), 2)], [80, 80], "the next offsets")
    node.await_point()
    verify(world, store)
    ok("a deleted topic is back with its records, settings and offsets")


def damage(world):
    store = stores.Folder(world)
    node = serving(world, "node", store.variables)
    node.command("topic create orders")
    value = clients.write(node.address, "orders", clients.values(100))[50].value
    node.await_point()
    node.kill()
    verify(world, store)
    # A pack that no point names may have the record too.
    paths = [store.path / key for key in store.objects() if value in (store.path / key).read_bytes()]
    keys = [str(path.relative_to(store.path / PREFIX)) for path in paths]

    def is_named(flags, word):
        before = store.objects()
        said = world.command(f"backup verify {flags}", store.variables, code=1)
        contains(said, "orders-0, offsets ")
        require(any(f"{key} is {word}" in said for key in keys), f"none of {keys} is called {word} in: {said}")
        equal(store.objects(), before, "the bucket after `backup verify`")

    for path in paths:
        path.write_bytes(path.read_bytes().replace(value, bytes([value[0] ^ 1]) + value[1:]))
    is_named("--deep", "damaged")
    ok("verify --deep names the object with a flipped bit")
    for path in paths:
        path.unlink()
    is_named("", "missing")
    ok("verify names a missing object")
