"""Users, ACLs, quotas and profiles."""

from harness import contains, equal

from checks import check

LOGIN = "chronik-server topic list"


@check("security#Users")
def users(cluster, recipe):
    recipe.shell.write("certs/admin.properties", cluster.properties())
    cluster.passwords["alice"] = "a-new-password"
    recipe.shell.write("certs/new-password", cluster.passwords["alice"])
    alice = cluster.shell("alice")
    recipe.run(2)
    alice.run(LOGIN, code=1)
    recipe.step()
    alice.run(LOGIN)
    contains(recipe.step(), "alice")
    recipe.step()
    alice.run(LOGIN, code=1)


@check("security#ACLs and quotas")
def acls(cluster, recipe):
    cluster.create("orders")
    cluster.create("logs-eu", records=1)
    for user in ("alice", "bob"):
        cluster.add_user(user)
    alice, bob, read = cluster.shell("alice"), cluster.shell("bob"), "chronik-server consume logs-eu --from-beginning -e"
    recipe.run(2)
    contains(alice.run("echo paid | chronik-server produce orders; chronik-server consume orders --group shop --from-beginning -n 1"), "paid")
    alice.run(read, code=1)
    equal(bob.run(read), "1\n", "what bob reads")
    contains(recipe.step(), "bob")
    recipe.step()
    bob.run(read, code=1)
    recipe.run()
    assert {1e6, 50e6} <= {it["limit"] for it in cluster.ask("quota list")["quotas"]}


@check("command-line#Connections and profiles")
def profiles(cluster, recipe):
    shell = recipe.shell
    shell.run("cp $CHRONIK_COMMAND_CONFIG client.properties; cp client.properties admin.properties; unset ${!CHRONIK_@} SSL_CERT_FILE")
    shell.run(recipe.take())
    contains(recipe.step(), "kind-plain")
    recipe.step()
    contains(shell.run(LOGIN), "kind-plain")
    # The second block is an alternative. It needs the token, which only its profile names.
    shell.ask("profile delete prod")
    recipe.run()


@check(scripts=["helm/create-users.sh"])
def chart_users(cluster):
    cluster.passwords["carol"] = "from-the-secret"
    cluster.run("mkdir -p /run/chronik/users; echo from-the-secret >/run/chronik/users/carol")
    cluster.run_job("sh", "create-users.sh", "MONITOR_USER=carol")
    carol = cluster.shell("carol")
    carol.run(LOGIN)
    contains(carol.run("curl https://node1:9404/metrics"), "chronik_topics")
