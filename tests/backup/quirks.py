"""What real stores and networks do: folder markers, slow listings over delete markers, and names with a dead address."""

import itertools
import socket
import time

import clients
import contract
import stores
import stubs
from cluster import PREFIX, serving, single, verify
from harness import equal, ok, require, wait_until


def lost_node(world, store):
    """Returns the records that it had."""
    node = serving(world, "lost", store.variables)
    node.command("topic create notes")
    records = clients.write(node.address, "notes", clients.values(20))
    node.await_point()
    node.destroy()
    return records


def restores(world, store, records):
    node = single(world, "restored", store.variables)
    node.restore()
    equal(clients.read(node.address, "notes"), records, "the restored records")
    node.await_point()
    node.destroy()


def markers(world):
    store = stores.S3Stub(world)
    node = serving(world, "node", store.variables | contract.SHORT)
    # The first page has only the marker and keys of another tool, and every second request for a later page fails.
    strangers = ["segments/", *(f"segments/0.{number}" for number in range(stubs.Bucket.PAGE))]
    strangers, garbage = {f"{PREFIX}/{key}" for key in strangers}, f"{PREFIX}/segments/{0:020}-{1:032x}"
    failures = itertools.cycle([True, False])

    def fails(query):
        is_later = query["prefix"].endswith("/segments/") and "continuation-token" in query
        return is_later and next(failures) and stubs.error(503, "SlowDown")

    with store.stub.lock:
        store.stub.objects |= dict.fromkeys([*strangers, garbage], b"")
        store.stub.on_list = fails
    wait_until("the garbage is deleted", lambda: garbage not in store.objects())
    require(strangers <= set(store.objects()), "keys of another tool are deleted")
    ok("a folder marker does not end a listing")

    store.stub.objects[f"{PREFIX}/points/old/{9999:020}"] = b""
    require(node.await_point()["number"] < 9999, "a key in a subfolder counts as a restore point")
    node.kill()
    verify(world, store)
    ok("keys in a subfolder are ignored")


def versions(world):
    store = stores.S3Stub(world)
    records, requests = lost_node(world, store), itertools.count()

    def is_first(query):
        return query["prefix"].endswith("/points/") and "start-after" not in query

    def empty_pages(query):
        token = query.get("continuation-token", "0")
        if not is_first(query) or not token.isdigit() or int(token) == 60:
            return None
        time.sleep(0.25)
        if next(requests) % 25 == 24:
            return stubs.error(503, "SlowDown")
        return 200, {}, f"<ListBucketResult><NextContinuationToken>{int(token) + 1}</NextContinuationToken></ListBucketResult>".encode()

    store.stub.on_list = empty_pages
    restores(world, store, records)
    ok("a restore begins after 15 s of empty pages, some of which fail")

    store.stub.on_list = lambda query: is_first(query) and "continuation-token" not in query and time.sleep(15)
    restores(world, store, records)
    ok("a restore begins after a page that takes 15 s")


def addresses(world):
    """The resolver sorts 127.0.0.1 first. Its queue of connections is full, so it drops further ones."""
    stub = world.enter_context(stubs.Bucket(stores.BUCKET, stubs.Bucket.S3, "127.0.0.2"))
    dead = world.enter_context(socket.create_server(("127.0.0.1", stub.server_port), backlog=0))
    world.enter_context(socket.create_connection(dead.getsockname()))
    hosts = world.folder / "hosts"
    hosts.write_text("127.0.0.1 store.test\n127.0.0.2 store.test\n")
    world.prefix = ["unshare", "-rm", "sh", "-c", f'mount --bind {hosts} /etc/hosts && exec "$@"', "sh"]
    node = serving(world, "node", stores.s3_variables(f"http://store.test:{stub.server_port}"))
    node.command("topic create notes")
    clients.write(node.address, "notes", clients.values(1, 500_000))
    wait_until("a large object arrives", lambda: any(len(data) > 500_000 for data in list(stub.objects.values())))
    require(not node.process.says("no response within"), "an upload has waited for the dead address")
    ok("a large upload goes to the second address of a name")
