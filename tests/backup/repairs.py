"""`repair` on a restored partition whose first records are only in the bucket."""

import signal

import clients
import stores
from cluster import PREFIX, serving, single, verify
from harness import contains, equal, ok, require, wait_until

# The magic and the version of a checkpoint with a remote start (shards/log/FORMAT.md, section 2).
CHECKPOINT = b"CKLC\x06\x00"
WAL_FILES = "wal/*/*/*.wal"
ONE_SHARD = {"CHRONIK_SHARDS": "1", "CHRONIK_WAL_BUDGET_BYTES": "64MiB"}


def restore_slowly(node, store, last_value):
    """The restore waits for its last pack, so the gap batch reaches a segment before the local log start passes it."""
    packs = {path: path.read_bytes() for path in store.path.glob(f"{PREFIX}/packs/*") if last_value in path.read_bytes()}
    for path, contents in packs.items():
        path.write_bytes(contents.replace(last_value, bytes(len(last_value))))
    node.get("/health/live")
    contains(node.command("backup restore", code=1), "the restore waits")
    # A staged batch creates the file earlier, with zeros in place of the gap batch.
    first = f"topics/*/0/*/{0:020}.log"
    wait_until("the gap batch is flushed", lambda: any(any(path.read_bytes()[:61]) for path in node.data.glob(first)))
    for path, contents in packs.items():
        path.write_bytes(contents)
    node.await_clients()


def recycle_wal(node):
    """Otherwise `repair` replays the entries of the restore."""
    def sequences():
        return [int(path.name[:20]) for path in node.data.glob(WAL_FILES)]

    newest = max(sequences())
    node.command("topic create filler --partitions 1")

    def is_recycled():
        clients.write(node.address, "filler", clients.values(400, 10_000))
        return min(sequences()) > newest

    wait_until("the WAL recycles its files", is_recycled)


def corrupt_checkpoints(node):
    count = 0
    for path in node.data.glob(WAL_FILES):
        contents = path.read_bytes()
        count += contents.count(CHECKPOINT)
        path.write_bytes(contents.replace(CHECKPOINT, bytes(len(CHECKPOINT))))
    require(count, "the WAL has no checkpoint with a remote start")


def repair(world):
    store = stores.Folder(world)
    variables = store.variables | ONE_SHARD
    node = serving(world, "old", variables)
    node.command("topic create orders --partitions 1")
    records = clients.write(node.address, "orders", clients.values(500, 10_000))
    node.await_point()
    # Those records are in a remote segment. These are in two packs, which a restore downloads.
    for _ in range(2):
        records += clients.write(node.address, "orders", clients.values(5, 10_000))
        node.await_point()
    node.destroy()

    node = single(world, "repaired", variables)
    restore_slowly(node, store, records[-1].value)
    records += clients.write(node.address, "orders", clients.values(500, 10_000))
    recycle_wal(node)
    node.await_point()
    equal(node.process.stop(signal.SIGTERM), 0, "the exit code of the node")
    corrupt_checkpoints(node)
    contains(world.command(f"repair -y --data-dir {node.data}", ONE_SHARD), "the checkpoint is lost", "offsets 0 to ")
    node.start()
    node.await_clients()
    equal(clients.read(node.address, "orders"), records, "the records after the repair")
    ok("a partition that has lost its checkpoint serves the records in the bucket")

    records += clients.write(node.address, "orders", clients.values(10))
    node.await_point()
    node.destroy()
    verify(world, store)
    node = single(world, "new", variables)
    node.restore()
    equal(clients.read(node.address, "orders"), records, "the restored records")
    ok("the backup of the repaired partition restores all records")
