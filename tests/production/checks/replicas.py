"""Moving leaders and replicas."""

import json

from harness import contains, equal, wait_until

from checks import check


def moves(cluster):
    return cluster.get("/cluster/moves")["partitions"]


def begin_slow_moves(cluster):
    """Node 4 gets replicas from node 3, which is in the same rack, at a rate that would take hours."""
    cluster.create("bulk", "-p 4")
    cluster.ask("partition move bulk --all --to 1,2,3")
    cluster.fill("bulk", range(4))
    cluster.start(4)
    cluster.ask("cluster rebalance --replicas --rate 1KiB --no-wait")
    wait_until("replicas are moving", lambda: moves(cluster))


@check("clusters#Leadership transfer and failover", "reference/http#Admin endpoints")
def leaders(cluster, recipe, route):
    cluster.create("orders", "-p 3")
    cluster.await_sync()

    def has_preferred_leaders():
        return not cluster.ask("cluster rebalance")["moved"]

    # After a restart, leaderships would return to node 2 during the transfer.
    wait_until("all grants have ended", lambda: not any(it["allowed_to_stop"] for it in cluster.members().values()))
    wait_until("the preferred replicas lead", has_preferred_leaders, AssertionError)
    recipe.step()
    wait_until("node 2 leads nothing", lambda: not cluster.members()[2]["leads"])
    recipe.step()
    wait_until("node 2 leads again", lambda: cluster.members()[2]["leads"])
    route.shell.run("rm .curlrc")
    assert json.loads(route.step({"curl": "curl -s"}))["moved"]
    wait_until("node 1 leads only the topic with one replica", lambda: cluster.members()[1]["leads"] == 1)
    cluster.ask("cluster rebalance")


@check("clusters#Partition reassignment", "command-line#Move a partition")
def reassignment(cluster, rebalance, move):
    cluster.create("orders", records=2)
    move.step()
    equal(cluster.partition("orders")["replicas"][:2], [2, 3], "the replicas")
    cluster.start(4)
    rebalance.step()
    assert next(it["replicas"] for it in cluster.ask("cluster status")["nodes"] if it["id"] == 4)
    cluster.create("uneven", "-p 8")
    cluster.ask("partition move uneven --all --to 1,2,3")
    for has_moved in (False, True):
        rebalance.step()
        equal(any(4 in it["replicas"] for it in cluster.describe("uneven")["partitions"]), has_moved, "node 4 has replicas")
    cluster.ask("partition move orders 0 --to 1,2,3")
    cluster.fill("orders", [0])
    begin_slow_moves(cluster)
    cluster.run("chronik-server partition move orders 0 --to 1,2,4 --no-wait")
    move.step()
    wait_until("the move is undone", lambda: sorted(cluster.partition("orders")["replicas"]) == [1, 2, 3])
    assert moves(cluster)
    rebalance.step()
    wait_until("nothing moves", lambda: not moves(cluster))


@check()
def restart_during_rebalance(cluster):
    begin_slow_moves(cluster)
    output = cluster.shell().run("rm .curlrc; PATIENCE=2m deploy/rolling-restart 'ssh $HOST systemctl restart chronik' node{3,4}:9094")
    contains(output, "restarted 2 brokers", "except those that reassignments are adding")
    cluster.ask("cluster rebalance --cancel")


@check("balancing#Automatic balancing", "balancing#Topics that it leaves alone", mixed=False)
def balancer(cluster, recipe, exclude):
    def is_on_node_4(topic):
        return any(4 in it["replicas"] for it in cluster.describe(topic)["partitions"])

    cluster.start(4)
    for topic in ("orders", "uneven"):
        cluster.create(topic, "-p 8 --config auto.balance=true")
        cluster.ask(f"partition move {topic} --all --to 1,2,3")
    exclude.run()
    contains(recipe.step(), "uneven")
    assert not is_on_node_4("uneven")
    contains(recipe.run(), "orders")
    wait_until("node 4 gets replicas", lambda: is_on_node_4("uneven"))
    cluster.ask("broker config unset auto.balance.enable")
    wait_until("nothing moves", lambda: not moves(cluster))
    assert not is_on_node_4("orders")


@check("clusters#Decommission a node", scripts=["helm/check-removed.bash"])
def decommission(cluster, recipe):
    remove, node = recipe.take(), cluster.nodes[3]
    begin_slow_moves(cluster)
    cluster.ask("cluster remove 3 --no-wait")
    wait_until("node 3 is leaving", lambda: cluster.members()[3].get("leaving"))
    # The script waits until its shell is a minute old.
    contains(cluster.run_job("bash", "check-removed.bash", "SECONDS=60", "node3", code=1), "is still a member")
    recipe.step()
    wait_until("node 3 stays", lambda: not cluster.members()[3].get("leaving"))
    cluster.ask("topic delete bulk")
    cluster.ask("cluster rebalance --rate 0")
    recipe.shell.run(remove)
    equal((node.service.wait(60), set(cluster.members())), (0, {1, 2, 4}), "the exit code and the members")
    cluster.run("chronik-server cluster status")
    node.erase()
    cluster.start(3)
