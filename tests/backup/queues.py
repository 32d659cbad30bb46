"""A share group after a restore: it reads from the bucket, and gets only what it had not finished."""

import clients
import stores
from cluster import serving, single
from harness import equal, ok


def work(node, topic, count):
    return node.command(f"consume {topic} --share-group workers -n {count} -f %o,").strip()


def queues(world):
    store = stores.Folder(world)
    node = serving(world, "old", store.variables)
    node.command("topic create jobs --partitions 1")
    clients.write(node.address, "jobs", clients.values(2000, 10_000))
    node.command("group config workers share.auto.offset.reset=earliest")
    equal(work(node, "jobs", 3), "0,1,2,", "the first records")
    node.command("topic create grown --partitions 1")
    node.command("group reset-offsets late --share-group --topic grown --to-latest")
    node.command("topic alter grown --partitions 2")
    clients.write(node.address, "grown", clients.values(2), 2)
    node.await_point()
    node.destroy()

    node = single(world, "new", store.variables)
    node.restore()
    equal(work(node, "jobs", 1000), "".join(f"{offset}," for offset in range(3, 1003)), "the records after the restore")
    partitions = node.command("consume grown --share-group late -n 2 -f %p").strip()
    equal(sorted(partitions), ["0", "1"], "the partitions of a topic that grew while its group had no members")
    ok("a restored cluster delivers only unfinished records")

    node.await_point()
    node.restore("--topic jobs --as copy --with-offsets")
    equal(work(node, "copy", 2), "1003,1004,", "the records of the copy")
    ok("--with-offsets gives the group its progress in a restored topic")
