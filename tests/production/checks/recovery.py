"""Damaged files, lost disks and a lost cluster."""

import signal

import kinds
from harness import contains, equal, wait_until
from hosts import DISKS, Shell

from checks import check


def orders_on(cluster, nodes):
    cluster.create("orders", "-p 4 --config spare.replica=false")
    cluster.ask(f"partition move orders --all --to {nodes} --yes")
    cluster.run("echo precious | chronik-server produce orders -p 3")


@check("recovery#Copying a data directory", "recovery#Offline repair", "recovery#Permission denied")
def files(cluster, copy, repair, permissions):
    node = copy.shell = permissions.shell = cluster.nodes[3]
    orders_on(cluster, "3")
    cluster.fill("orders", [0])
    topic_id = cluster.describe("orders")["id"]
    node.stop()
    node.run("mkdir /mnt/new")
    copy.run()
    node.run("rm -r /var/lib/chronik; mv /mnt/new/chronik /var/lib")
    node.run(f"sed -i s/AAAAAA/ROTTEN/ {' '.join(node.segments(topic_id))}")
    # An operator's shell has none of the service's settings.
    repair.shell = Shell(node.directory, prefix=node.prefix)
    repair.step()
    contains(repair.step(code=None), "orders")
    contains(repair.step(), "orders")
    node.run("chown -R chronik: /var/lib/chronik /mnt/disk2/chronik")
    cluster.start(3)
    before = node.pid()
    node.run("touch /var/lib/chronik/left-by-root")
    permissions.run()
    equal((node.run("find /var/lib/chronik ! -user chronik"), node.pid() != before), ("", True), "the files of root, and the restart")
    cluster.await_sync()
    equal([it[:8] for it in cluster.values("orders") if it.strip("A")], ["precious"], "the other records")


@check("recovery#Unclean leader election", "recovery#Replace a failed disk")
def lost_disk(cluster, election, replace):
    cluster.ask("partition move kind-single 0 --to 1")
    cluster.ask("partition move kind-tiered 0 --to 1,2,3")
    orders_on(cluster, "1,3")
    cluster.nodes[3].erase()
    wait_until("node 3 is down", lambda: not cluster.members()[3]["reachable"])
    election.run()
    cluster.run("echo later | chronik-server produce orders -p 3")
    equal(cluster.values("orders -p 3"), ["precious", "later"], "the recovered partition")
    cluster.ask("topic delete orders")
    replace.run()
    cluster.start(3)
    wait_until("node 3 has its replica again", lambda: 3 in cluster.partition("kind-tiered")["isr"])


@check("backup#Restore a cluster", "reference/backup-prefix#Backup prefix conflicts")
def lost_cluster(cluster, restore, reclaim):
    """The old disks are set aside, so that the old cluster can return and find its prefix taken."""
    old, old_id = [number for number, node in cluster.nodes.items() if node.is_running()], cluster.get("/health")["cluster_id"]
    cluster.await_backup()
    for node in cluster.nodes.values():
        node.stop(signal.SIGKILL)
        node.run(f"for disk in {' '.join(DISKS)}; do mv $disk $disk.old; done")
        node.erase()
    for number in (1, 2, 3):
        cluster.nodes[number].start()
    cluster.await_level()
    wait_until("the nodes have found the backup", lambda: cluster.get("/backup/status")["owner"] == old_id, AssertionError)
    contains(restore.step(), *cluster.kinds)
    restore.step()
    cluster.await_sync()
    kinds.verify(cluster)
    equal(cluster.offsets("kind-tiered"), [1], "a restored offset")
    cluster.await_backup()

    for node in cluster.nodes.values():
        node.erase()
        node.run(f"for disk in {' '.join(DISKS)}; do mv -T $disk.old $disk; done")
    cluster.start(*old)
    wait_until("the old cluster sees the conflict", lambda: cluster.get("/backup/status")["owner"] not in (None, old_id))
    reclaim.run()
    cluster.await_backup()
    equal(cluster.get("/backup/status")["owner"], old_id, "the owner of the prefix")
