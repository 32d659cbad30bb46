"""A second cluster, which began without TLS between its nodes, becomes strict under load."""

import re
import threading
import time

from confluent_kafka import KafkaError, Message, Producer
from harness import contains, equal, ok, wait_until
from hosts import Host
from manual import Recipe
from production import Cluster, Production

from checks import check
from checks.restarts import packets

# Clients use TLS throughout, so only the connections between nodes can show this.
MARKER = "a-confidential-record-"
# A record that waits for longer counts as an outage. A leadership transfer takes a fraction of a second.
OUTAGE_MS = 20_000
TRUSTED = "raft.trusted_network = true\n"
EXAMPLES = {"node1 node2 node3": "plain1 plain2 plain3", "node{": "plain{", "/etc/chronik/": ""}


class Load(threading.Thread):
    """An idempotent producer of numbered records, with acks=all."""

    def __init__(self, client: dict[str, str], topic: str = "load") -> None:
        super().__init__(daemon=True)
        self.topic = topic
        self.producer = Producer(client | {"enable.idempotence": True, "message.timeout.ms": OUTAGE_MS, "log_level": 0})
        self.sent, self.acknowledged, self.longest_s, self.ended = 0, 0, 0.0, threading.Event()
        self.errors: list[KafkaError] = []

    def run(self) -> None:
        while not self.ended.is_set():
            self.producer.produce(self.topic, f"{MARKER}{self.sent}", partition=self.sent % 6, on_delivery=self.note)
            self.sent += 1
            self.producer.poll(0)
            time.sleep(0.002)
        self.producer.flush()

    def note(self, error: KafkaError | None, message: Message) -> None:
        self.errors += [error] if error else []
        self.acknowledged += not error
        self.longest_s = max(self.longest_s, message.latency() or 0)

    def is_readable(self) -> bool:
        with packets() as seen:
            wanted = self.acknowledged + 200
            wait_until("records are acknowledged", lambda: self.acknowledged > wanted)
        return MARKER.encode() in seen


def edit(hosts: list[Host], line: str) -> None:
    for host in hosts:
        host.write("chronik.toml", f"{line}\n" + (host.directory / "chronik.toml").read_text().replace(TRUSTED, ""))
        host.run("chown chronik: chronik.toml")


def change_access(cluster: Cluster, hosts: list[Host], step: str) -> None:
    """Each node takes the request itself, whichever is the controller."""
    for host in hosts:
        user, api = f"{step}-{host.name}", f"https://{host.name}:9094/api/v1"
        cluster.passwords[user] = "a-long-enough-password"
        cluster.run(f"""curl -X PUT {api}/users/{user} --json '{{"password": "{cluster.passwords[user]}"}}'""")
        cluster.ask(f"acl create --principal {user} --operation describe --topic load")
        shell = cluster.shell(user)
        wait_until(f"{user} sees the topic", lambda it=shell: "load" in it.run("chronik-server topic list"), AssertionError)


@check("security#Enable inter-node TLS in a running cluster", mixed=False)
def from_plaintext_to_strict(production: Production, recipe: Recipe) -> None:
    hosts = [production.hosts[f"plain{number}"] for number in (1, 2, 3)]
    cluster = Cluster("plain1:9092", hosts)
    stores = re.findall(r"(?m)^raft\..*", cluster.settings)
    settings = re.sub(r"(?m)^(raft\.|security_profile).*\n", "", cluster.settings)
    try:
        for host in hosts:
            cluster.install(host, settings + f'advertised_addr = "{host.name}"\n{TRUSTED}')
            host.start()
        for host in hosts:
            host.await_health("ready")
        cluster.create("load", "--partitions 6 --replication-factor 3")
        recipe.shell, load = cluster.shell(), Load(cluster.client())
        load.start()
        try:
            take_steps(cluster, hosts, recipe, load, stores)
        finally:
            load.ended.set()
            load.join()
        equal(load.errors, [], "the errors of the producer")
        equal(sorted(cluster.values("load")), sorted(f"{MARKER}{it}" for it in range(load.sent)), "the records")
        ok(f"{load.sent} records, of which the slowest took {load.longest_s:.1f} s")
    finally:
        for host in hosts:
            host.erase()


def take_steps(cluster: Cluster, hosts: list[Host], recipe: Recipe, load: Load, stores: list[str]) -> None:
    edit(hosts, "\n".join([*stores, 'raft.ssl_mode = "allowed"']))
    recipe.step(EXAMPLES)
    for mode in ("allowed", "preferred", "required"):
        contains(recipe.step(), "restarted 3 brokers")
        equal(load.is_readable(), mode == "allowed", f"whether records are readable on the network with {mode}")
        change_access(cluster, hosts, mode)
        strict = hosts[0].run("chronik-server config check --config chronik.toml --security-profile strict", code=0 if mode == "required" else 2)
        doctor = hosts[0].run("chronik-server doctor --config chronik.toml", code=None)
        for said in (strict, doctor):
            equal("still accepts plaintext" in said, mode != "required", f"whether the port counts as open with {mode}")
    edit(hosts, 'security_profile = "strict"')
    recipe.shell.run("deploy/rolling-restart 'ssh $HOST systemctl restart chronik' https://plain{1,2,3}:9094")
    wait_until("the cluster is strict", lambda: cluster.ask("security profile")["cluster"] == "strict")
    change_access(cluster, hosts, "strict")
