"""Dynamic configurations of brokers and topics."""

from harness import contains, equal, wait_until

from checks import check


@check("command-line#Change broker configuration", "clusters#Dead nodes", "durability#Write caching")
def configurations(cluster, recipe, dead_nodes, caching):
    contains(recipe.step(), "log.retention.ms")
    recipe.run()
    equal(cluster.setting("log.retention.ms"), str(30 * 86_400_000), "the retention")
    equal([cluster.setting("max.connections.per.ip", f"--node {it}") == "500" for it in (1, 2)], [False, True], "the limited nodes")
    cluster.create("clicks")
    caching.run()
    equal(cluster.config("clicks")["write.caching"], "true", "write.caching")
    cluster.run("head -c 2000000 /dev/urandom | base64 -w0 | chronik-server produce clicks")
    for expected in ("1800000", "-1"):
        dead_nodes.step()
        equal(cluster.setting("dead.node.reassignment.delay.ms"), expected, "the delay")
    cluster.ask("broker config unset log.retention.ms message.max.bytes dead.node.reassignment.delay.ms")


@check("durability#Two replicas")
def spares(cluster, recipe):
    cluster.ask("broker config set spare.replicas=none")
    cluster.create("orders", "--replication-factor 2")
    equal(cluster.partition("orders")["spare"], None, "the spare")
    recipe.step()
    wait_until("the topic has a spare", lambda: cluster.partition("orders")["spare_in_sync"])
    recipe.step()
    cluster.create("later", "--replication-factor 2")
    equal(cluster.partition("later")["spare"], None, "the spare of a new topic")
    recipe.step()
    wait_until("the spare is an ordinary replica", lambda: (it := cluster.partition("orders"))["spare"] is None and len(it["isr"]) == 3)
    cluster.ask("broker config unset spare.replicas")


@check("balancing#Cordon a disk or a node")
def cordon(cluster, recipe):
    recipe.step()
    cluster.create("cordoned", "-p 4")
    cluster.fill("cordoned", range(4))
    cluster.await_sync()
    node, directory = cluster.nodes[3], f"topics/{cluster.describe('cordoned')['id']}"
    wait_until("the first disk has all replicas", lambda: node.run(f"ls -d /var/lib/chronik/{directory}/{{0..3}}"), AssertionError)
    node.run(f"test ! -e /mnt/disk2/chronik/{directory}")
    recipe.step()
    contains(cluster.run("chronik-server topic create orders --replication-factor 3", code=1), "cordoned")
    recipe.step()
    cluster.create("orders", "--replication-factor 3")


@check("datacentres#Topology", "datacentres#Leader placement")
def leader_racks(cluster, topology, placement):
    # The cluster is up already, with these racks.
    topology.take("standalone")
    cluster.create("clicks")
    contains(topology.run(), "SURVIVES-LOSS")
    equal(cluster.setting("leader.racks"), "fra,ams", "leader.racks")
    placement.run()
    wait_until("London leads one topic, and Frankfurt the rest", lambda: [cluster.members()[it]["leads"] for it in (2, 3)] == [0, 1])
    wait_until("that topic is clicks", lambda: cluster.partition("clicks")["leader"] == 3)
    cluster.ask("broker config unset leader.racks")


@check("upgrading#Format levels", mixed=False)
def format_level(cluster, recipe):
    """A new cluster has the highest level already. tests/releases/upgrade raises a lower one."""
    version = cluster.ask("version")
    contains(recipe.step(), version["version"])
    for _ in range(2):
        contains(recipe.step(), f"level {version['format_level_max']}")
