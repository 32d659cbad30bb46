"""The two ways to a strict cluster, each under load: a new one, and one that has been open."""

import contextlib
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import manual
from harness import contains, equal, ok, wait_until
from hosts import DISKS, WORK, Host, Shell
from manual import Recipe
from production import Production

from checks import check
from checks.node_tls import MARKER, Load

# These only save time and memory.
SMALL = f'data_dir = "{DISKS[0]}"\nshards = 1\nwal_budget_bytes = "64 MiB"\n'
CREATE = "chronik-server topic create orders --partitions 6 --replication-factor 3"


@contextlib.contextmanager
def other_hosts(production: Production, recipe: Recipe) -> Iterator[list[Host]]:
    """The recipe gets a new shell and the names of three empty hosts, whose home stands for /etc/chronik."""
    hosts = [production.hosts[f"plain{number}"] for number in (1, 2, 3)]
    recipe.shell = Shell(Path(tempfile.mkdtemp(dir=WORK)))
    (recipe.shell.directory / "deploy").symlink_to(manual.ROOT / "deploy")
    recipe.left = [re.sub(r"node(?=[123{])", "plain", it).replace("/etc/chronik/", "./") for it in recipe.left]
    try:
        for host in hosts:
            host.run("rm -rf certs *.toml")
        yield hosts
    finally:
        for host in hosts:
            host.erase()


@contextlib.contextmanager
def load_of(client: dict[str, str], loads: list[Load]) -> Iterator[None]:
    load = Load(client, "orders")
    loads.append(load)
    load.start()
    try:
        wait_until("records are acknowledged", lambda: load.acknowledged > 100 or load.errors)
        yield
    finally:
        load.ended.set()
        load.join()
    equal(load.errors, [], "the errors of the producer")


def client(shell: Shell, port: int, user: str, password: str) -> dict[str, str]:
    lines = (shell.directory / "prod/certs/admin.properties").read_text().splitlines()
    own = {"bootstrap.servers": f"plain1:{port}", "ssl.ca.location": f"{shell.directory}/prod/certs/ca.pem"}
    return dict(it.split("=", 1) for it in lines) | own | {"sasl.username": user, "sasl.password": password}


def verify(shell: Shell, hosts: list[Host], loads: list[Load]) -> None:
    wait_until("the cluster is strict", lambda: shell.ask("security profile --profile prod")["cluster"] == "strict")
    wait_until("it remembers its ACLs", lambda: shell.ask("security profile --profile prod")["protection"] == "acls")
    stored = shell.run("chronik-server consume orders --from-beginning --until-end --profile prod").split()
    equal(sorted(stored), sorted(f"{MARKER}{it}" for load in loads for it in range(load.sent)), "the records")
    for host in hosts:
        report = host.run("chronik-server doctor --config chronik.toml", code=None)
        equal(re.findall(r"(?m)^(?:security|certificates) +(\S+)", report), ["ok", "ok"], f"the verdicts in {report}")
    ok(f"{len(stored)} records, of which the slowest took {max(it.longest_s for it in loads):.1f} s")


@check("README#Secure it", mixed=False)
def new_cluster(production: Production, recipe: Recipe) -> None:
    with other_hosts(production, recipe) as hosts:
        shell, loads = recipe.shell, list[Load]()
        recipe.run(2)
        recipe.take("systemctl enable --now chronik")
        for host in hosts:
            host.write("chronik.toml", (host.directory / "chronik.toml").read_text() + SMALL)
            host.start()
        for host in hosts:
            host.await_health("ready")
        contains(recipe.step(), "plain1:9092", "plain2:9092", "plain3:9092")
        shell.run(f"{CREATE} --profile prod")
        with load_of(client(shell, 9092, "admin", (shell.directory / "prod/certs/admin.password").read_text().strip()), loads):
            shell.run("SSL_CERT_FILE=prod/certs/ca.pem CHRONIK_ADMIN_TOKEN_FILE=prod/certs/admin-token deploy/rolling-restart 'ssh $HOST systemctl restart chronik' plain2:9094")
        verify(shell, hosts, loads)


@check("security#Secure a running cluster", mixed=False)
def running_cluster(production: Production, recipe: Recipe) -> None:
    with other_hosts(production, recipe) as hosts:
        shell, loads = recipe.shell, list[Load]()
        for host in hosts:
            host.write("chronik.toml", SMALL + 'peers = "1@plain1:9092,2@plain2:9092,3@plain3:9092"\n')
            host.start()
        wait_until("the topic is created", lambda: shell.run(f"{CREATE} -b plain1:9092"), AssertionError)
        with load_of({"bootstrap.servers": "plain1:9092"}, loads):
            while "user create" not in recipe.left[0]:
                assert "would lose" not in recipe.step()
            shell.run(f"{recipe.take('user create').strip()} --output json >user.json")
            contains(recipe.step(), "no ACL restricts anonymous clients")
            contains(recipe.step(), "ANONYMOUS")
        password = shell.run("sed -n 's/.*\"password\": *\"\\([^\"]*\\).*/\\1/p' user.json").strip()
        with load_of(client(shell, 9096, "shop", password), loads):
            contains(recipe.step(), "anonymous clients on port 9092 would lose their access")
            recipe.step()
        verify(shell, hosts, loads)
