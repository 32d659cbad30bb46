"""What a node needs of every store: to create only if the key is free, to read ranges, to list, and to delete."""

import clients
import stores
from cluster import PREFIX, serving, single, verify
from harness import equal, ok, require, wait_until

SHORT = {
    "CHRONIK_OBJECT_STORE_INTERVAL_MS": "100",
    "CHRONIK_OBJECT_STORE_HISTORY_MS": "10s",
    "CHRONIK_LOG_RETENTION_CHECK_INTERVAL_MS": "200",
}
TIERED = "--config remote.storage.enable=true --config segment.bytes=1048576 --config local.retention.bytes=1"
LOADS = "chronik_bucket_cache_loads_total"


def contract(world, store):
    variables = store.variables | SHORT
    first = serving(world, "first", variables)
    early = set(store.objects())
    wait_until("the probe is deleted", lambda: not any("/probes/" in key for key in store.objects()))
    owner = first.status()["cluster_id"]
    second = single(world, "second", variables)
    second.await_problem(f"has the backup of cluster {owner}")
    require(not clients.is_served(second), "a second cluster on the prefix serves clients")
    second.destroy()
    ok("the store passes the probe, and a second cluster on the prefix is kept out")

    first.command(f"topic create tiered {TIERED}")
    first.command("topic create plain --partitions 2")
    tiered = clients.write(first.address, "tiered", clients.values(500, 10_000))
    plain = clients.write(first.address, "plain", clients.values(100), 2)

    def is_read_from_bucket():
        equal(clients.read(first.address, "tiered"), tiered, "the tiered records")
        return first.metric(LOADS) >= 3

    wait_until("old records are read from the bucket", is_read_from_bucket)
    ok("a tiered topic is read back from the bucket")

    # The first metadata have no topics, so no later point needs them.
    old = {key for key in early if key.startswith((f"{PREFIX}/points/", f"{PREFIX}/metadata/"))}
    equal({key.split("/")[1] for key in old}, {"points", "metadata"}, "the kinds of the first objects")
    first.status_when("shortens the history", lambda status: status["oldest"] > 1)
    wait_until("the first objects are deleted", lambda: old.isdisjoint(store.objects()))
    ok("old points and their objects are deleted")

    first.await_point()
    first.kill()
    verify(world, store)
    restored = single(world, "restored", store.variables)
    restored.restore()
    equal(clients.read(restored.address, "tiered", start=250), tiered[250:], "the later half of the tiered records")
    equal(clients.read(restored.address, "tiered"), tiered, "the tiered records")
    require(restored.metric(LOADS) > 0, "the restored node has read nothing from the bucket")
    equal(clients.read(restored.address, "plain", 2), plain, "the plain records")
    ok("an empty node restores both topics")

    restored.await_point()
    first.start()
    first.await_problem(f"belongs to cluster {restored.status()['cluster_id']}")
    restored.await_point()
    verify(world, store)
    ok("the old node returns, and leaves the prefix to the new one")


def s3(world):
    contract(world, stores.Seaweed(world))


def azure(world):
    contract(world, stores.Azurite(world))


def gcs(world):
    contract(world, stores.GcsStub(world))


def local(world):
    contract(world, stores.Folder(world))
