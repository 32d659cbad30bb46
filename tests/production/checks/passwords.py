"""The recovery of a forgotten password, under load."""

import json

from harness import equal, ok
from hosts import WORK, Shell
from manual import Recipe
from production import Production

from checks import check
from checks.node_tls import MARKER, Load

LOGIN = "chronik-server user list"


@check("recovery#Forgotten administrator password")
def forgotten_password(cluster: Production, recipe: Recipe) -> None:
    node, log = cluster.nodes[1], WORK / "node1.log"
    cluster.create("load", "--partitions 6 --replication-factor 3")
    cluster.add_user("shop", "--producer --topic load")
    settings, load, known_lines = (node.directory / "chronik.toml").read_text(), Load(cluster.client("shop")), len(log.read_text().splitlines())
    cluster.run("openssl rand -hex 16 >forgotten; chronik-server user alter admin --password-file forgotten; rm forgotten")
    # An operator's shell has none of the service's settings.
    shell = recipe.shell = Shell(node.directory, prefix=node.prefix)
    load.start()
    try:
        cluster.run(LOGIN, code=1)
        recipe.run()
    finally:
        load.ended.set()
        load.join()
    for name in ("node1", "node2", "node3"):
        shell.run(f"{LOGIN} -b {name}:9092 --command-config recovery/admin.properties")
        shell.run(f"{LOGIN} -b {name}:9092 --command-config recovery/rescue.properties", code=1)
    equal((node.directory / "chronik.toml").read_text(), settings, "the configuration")

    events = [json.loads(line) for line in log.read_text().splitlines()[known_lines:] if line.startswith("{")]
    changes = [(it["action"], it["resource"], it["principal"] or it["details"]["setting"]) for it in events if it.get("resource_type") == "user"]
    expected = [("SetPassword", "rescue", "initial_user_again"), ("SetPassword", "admin", "User:rescue"), ("DeletePassword", "rescue", "User:admin")]
    equal(list(dict.fromkeys(changes))[-3:], expected, "the audit log")

    shell.run("chronik-server user alter admin --password-file certs/admin.password --command-config recovery/admin.properties; rm -r recovery")
    cluster.await_sync()
    equal(load.errors, [], "the errors of the producer")
    equal(sorted(cluster.values("load")), sorted(f"{MARKER}{it}" for it in range(load.sent)), "the records")
    ok(f"{load.sent} records, of which the slowest took {load.longest_s:.1f} s")
