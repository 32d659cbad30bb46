"""The certificates of all ports are about to expire, and are renewed under load."""

import re
import time

from harness import contains, equal, ok, wait_until
from hosts import Shell
from manual import Recipe
from production import Production

from checks import check
from checks.node_tls import MARKER, Load

HOUR_S = 3600
CA_SETTINGS = "[ca]\ndefault_ca = own\n[own]\ndatabase = index\nserial = serial\nnew_certs_dir = .\ndefault_md = sha256\ncopy_extensions = copy\npolicy = any\n[any]\ncommonName = supplied\n"


def shorten(shell: Shell, name: str) -> None:
    """Certifies the key again, for a day of which an hour is left."""
    start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + hours * HOUR_S)) for hours in (-23, 1))
    shell.write("ca.cnf", CA_SETTINGS)
    shell.run(f""": >index; openssl pkey -in {name} -out short.pem
        openssl x509 -x509toreq -in {name} -key {name} -copy_extensions copy -out request
        openssl ca -config ca.cnf -batch -notext -rand_serial -cert certs/ca.pem -keyfile certs/ca.key -in request \\
            -startdate {start} -enddate {end} >>short.pem
        mv short.pem {name}""")


def hours_left(cluster: Production) -> list[float]:
    """For the certificate of each port on each node."""
    series = re.findall(r'(?m)^chronik_tls_expiry_time_seconds{.*kind="certificate".*} (\S+)', cluster.metrics())
    equal(len(series), 4 * len(cluster.running()), "the certificates of the listener, and of the admin, metrics and Raft ports")
    return [(float(it) - time.time()) / HOUR_S for it in series]


@check("security#Create and rotate certificates", mixed=False)
def renewal(cluster: Production, recipe: Recipe) -> None:
    cluster.create("load", "--partitions 6 --replication-factor 3")
    load = Load(cluster.client())
    load.start()
    try:
        renew(cluster, recipe)
    finally:
        load.ended.set()
        load.join()
    equal(load.errors, [], "the errors of the producer")
    equal(sorted(cluster.values("load")), sorted(f"{MARKER}{it}" for it in range(load.sent)), "the records")
    ok(f"{load.sent} records, of which the slowest took {load.longest_s:.1f} s")


def renew(cluster: Production, recipe: Recipe) -> None:
    shell, nodes = recipe.shell, cluster.running()
    processes, hosts = [it.pid() for it in nodes], {"node1 node2 node3": " ".join(it.name for it in nodes), "/etc/chronik/": ""}
    distribute = recipe.left[-2]
    for example, value in hosts.items():
        distribute = distribute.replace(example, value)
    for node in nodes:
        shorten(shell, f"nodes/{node.name}/certs/node.pem")
    shell.run(distribute)
    wait_until("all ports have the short certificates", lambda: max(hours_left(cluster)) < 1)
    contains(recipe.step(), *(f"on node {it.name[-1]}, the certificate" for it in nodes))
    contains(nodes[0].run("chronik-server doctor --config chronik.toml", code=None), "certs/node.pem: the certificate")
    # The warning fails no probe, and a stranger learns only its kind.
    cluster.await_sync()
    shown = shell.run("curl -q -fs https://node1:9404/health")
    assert "certificate_expiring" in shown and "CN=" not in shown, shown

    recipe.step()
    recipe.step(hosts)
    wait_until("all ports have the new certificates", lambda: min(hours_left(cluster)) > 24)
    assert "the certificate" not in recipe.step()
    equal([it.pid() for it in nodes], processes, "the processes of the nodes")
    # Only a new connection shows that the nodes accept each other's new certificates.
    shell.run("deploy/rolling-restart 'ssh $HOST systemctl restart chronik' node3:9094")
