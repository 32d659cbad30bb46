#!/usr/bin/env python3
"""Brokers that find each other: real processes, a real dnsmasq and etcd, and the names that the manifest for Kubernetes leads to.

    tests/discovery/run.py BINARY [pods] [records] [examples] [gossip] [aws] [k8s] [enrolment] [orders]

pods: the StatefulSet of deploy/kubernetes as a cluster would run it, with the variables of the manifest and the records that
Kubernetes publishes for its headless service. records: what people write into zone files. examples: the files in deploy/dns.
gossip: over UDP. aws, k8s: asking servers.py, which answers like the clouds. enrolment: the discovery protocol of etcd.
orders: an operator founds a cluster, adds and removes nodes, and goes on with the last one.

Everything happens in namespaces that end with this process, so the machine's own names and ports are untouched. Needs root, Prometheus, dnsmasq
(Debian: dnsmasq-base), PyYAML (from PyPI), etcd (etcd-server) and OpenSSL, and installs all but root if it can. Exit code 77: no namespaces here.
"""

import glob
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request

import servers

sys.path.append(os.path.join(os.path.dirname(__file__), ".."))
from launcher import LIMIT_SECONDS, broker, show_logs, wait_until

HERE = os.path.dirname(os.path.abspath(__file__))
DEPLOY = os.path.join(HERE, "../../deploy")
INSTALLER = os.path.join(HERE, "../clients/install.sh")
MANIFESTS = os.path.join(DEPLOY, "kubernetes/*.yaml")
SUITES = ["pods", "records", "examples", "gossip", "aws", "k8s", "enrolment", "orders"]
# How long the resolver keeps what it has heard, also that there is no record.
TTL_SECONDS = 4
# The networks on the bridge, and where this process is in them. All nodes reach the resolver in the last one.
NETWORKS = ["10.53.0.254/24", "10.0.0.254/24", "fd53::254/64", "10.54.255.254/16"]
ZONE = "cluster.local"


def fail(text):
    sys.exit(f"error: {text}")


def install(package, is_there):
    if is_there():
        return
    subprocess.run(["bash", "-c", '. "$0" && install_package "$1"', INSTALLER, package])
    if not is_there():
        fail(f"{package} is missing, and could not be installed")


def python_with_yaml():
    command = '. "$0" && need_python "$1" "$1" >&2 && echo "$venv/bin/python"'
    return subprocess.check_output(["bash", "-c", command, INSTALLER, "PyYAML==6.0.5"], text=True).strip()


def seconds_until(what, condition):
    begun = time.monotonic()
    wait_until(what, condition)
    return time.monotonic() - begun


# An IPv6 address can be used at once if nobody is asked whether it is taken.
NO_DAD = {"16": [], "24": [], "64": ["nodad"]}


def ip(*arguments):
    subprocess.run(["ip", *arguments], check=True)


class Dns:
    """A server that has the zone, and a resolver that asks it and remembers the answers, as nodes of Kubernetes have one."""

    RESOLVER, SERVER, EXAMPLE_SERVER = "10.54.255.254", "127.0.0.54", "10.0.0.254"
    COMMON = "dnsmasq -C /dev/null -k --pid-file= --user=root --no-hosts --no-resolv --bind-interfaces".split()

    def __init__(self):
        self.server = None
        # Nobody has the names that are not complete.
        options = [f"--server={self.SERVER}", f"--server=/example.com/{self.EXAMPLE_SERVER}", "--local=/svc/"]
        options += [f"--neg-ttl={TTL_SECONDS}", f"--listen-address={self.RESOLVER}"]
        subprocess.Popen(self.COMMON + options)

    def publish(self, addresses, services):
        """`addresses`: from names to IP addresses; `services`: (name, target, port, priority)."""
        if self.server:
            self.server.kill()
            self.server.wait()
        options = [f"--listen-address={self.SERVER}", f"--auth-server=ns.{ZONE},{self.SERVER}"]
        options += [f"--auth-zone={ZONE}", f"--auth-ttl={TTL_SECONDS}"]
        options += [f"--host-record={name},{address}" for name, address in addresses.items()]
        options += [f"--srv-host={name},{target},{port},{priority},1" for name, target, port, priority in services]
        self.server = subprocess.Popen(self.COMMON + options)


class Node:
    """A broker on a host of its own: a network namespace beside the others on a bridge."""

    count, all = 0, []

    def __init__(self, folder, host, address, environment):
        self.folder, self.host, self.address = os.path.join(folder, host), host, address
        self.environment, self.process = environment, None
        os.makedirs(self.folder, exist_ok=True)
        Node.count += 1
        Node.all.append(self)
        self.space, link = f"host{Node.count}", f"v{Node.count}"
        self.to_resolver = f"10.54.0.{Node.count}/16"
        ip("netns", "add", self.space)
        ip("link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", self.space)
        ip("link", "set", link, "master", "br0", "up")
        for device in ("lo", "eth0"):
            ip("-n", self.space, "link", "set", device, "up")

    def start(self, typed="", entrypoint=None):
        """`typed` is what an operator enters. The command `entrypoint` replaces the binary."""
        ip("-n", self.space, "addr", "flush", "dev", "eth0", "scope", "global")
        ip("-n", self.space, "addr", "add", self.to_resolver, "dev", "eth0")
        prefix = "64" if ":" in self.address else "24"
        ip("-n", self.space, "addr", "add", f"{self.address}/{prefix}", "dev", "eth0", *NO_DAD[prefix])
        # To the servers of clouds.
        ip("-n", self.space, "route", "replace", "default", "via", Dns.RESOLVER)
        small = {"CHRONIK_SHARDS": "1", "CHRONIK_WAL_BUDGET_BYTES": "64MiB"}
        kept = {name: os.environ[name] for name in ("PATH", "RUST_LOG") if name in os.environ}
        environment = {**kept, **self.environment, **small, "CHRONIK_DATA_DIR": os.path.join(self.folder, "data")}
        there = ["nsenter", f"--net=/run/netns/{self.space}", "unshare", "--uts"]
        named = [*there, "sh", "-c", 'hostname "$0" && exec "$@"', self.host]
        *wrapper, program = entrypoint or [BINARY]
        self.process = broker(program, prefix=named + wrapper, log=f"{self.folder}/log", env=environment, stdin=subprocess.PIPE)
        self.process.stdin.write(typed.encode())
        self.process.stdin.close()

    def kill(self):
        self.process.stop()

    @classmethod
    def remove_all(cls):
        """Others may have their addresses afterwards."""
        for node in cls.all:
            if node.process:
                node.kill()
            ip("netns", "del", node.space)
        cls.all.clear()
        # The kernel removes entries too when the bridge loses its last port, and `ip` fails if one vanishes.
        flush = ["ip", "neigh", "flush", "dev", "br0"]
        wait_until("the bridge forgets its neighbours", lambda: subprocess.run(flush).returncode == 0)

    def text(self):
        return self.process.log.read_text()

    def says(self, pattern):
        return self.process.says(pattern)

    def status(self):
        """The cluster as this node sees it; nothing while it does not serve."""
        self.process.must_run()
        host = f"[{self.address}]" if ":" in self.address else self.address
        try:
            with urllib.request.urlopen(f"http://{host}:9092/cluster/status", timeout=2) as answer:
                status = json.load(answer)
        except (OSError, ValueError):
            return None
        return status if status.get("cluster_id") else None


class Cluster:
    """Brokers that have to agree on one cluster."""

    def __init__(self):
        self.id = None

    def serves(self, nodes):
        """Whether all of these nodes are members, reach each other, and have leaders."""
        found = [node.status() for node in nodes]
        if not all(found):
            return False
        ids = {status["cluster_id"] for status in found}
        if len(ids | {self.id or min(ids)}) > 1:
            fail(f"two clusters: {ids}, and before {self.id}")
        self.id = ids.pop()
        return all(
            status["reachable"] == len(nodes) and status["controller_id"] is not None
            and status["partitions"]["without_leader"] == 0 for status in found)

    def await_all(self, what, nodes):
        seconds = seconds_until(what, lambda: self.serves(nodes))
        print(f"ok    {what}: after {seconds:.1f} s", flush=True)


def client(arguments, node, text=""):
    server = f"[{node.address}]:9092" if ":" in node.address else f"{node.address}:9092"
    command = [BINARY, *arguments, "--bootstrap-server", server]
    done = subprocess.run(command, input=text, text=True, capture_output=True, timeout=LIMIT_SECONDS)
    if done.returncode:
        fail(f"{' '.join(command)}: {done.stdout}{done.stderr}")
    return done.stdout


def listens(node, port):
    try:
        socket.create_connection((node.address, port), timeout=2).close()
        return True
    except OSError:
        return False


def write_records(nodes, partitions):
    client(["topic", "create", "orders", "--partitions", str(partitions)], nodes[0])
    client(["produce", "orders"], nodes[1], "".join(f"{number}\n" for number in range(100)))


def check_records(node):
    found = client(["consume", "orders", "--from-beginning", "--until-end"], node).split()
    if sorted(map(int, found)) != list(range(100)):
        fail(f"{node.host} has other records: {found}")


class Kubernetes:
    """The names and variables that the manifest leads to in the namespace `kafka`."""

    NAMESPACE = "kafka"

    def __init__(self):
        import yaml
        parts = [part for path in glob.glob(MANIFESTS) for part in yaml.safe_load_all(open(path)) if part]
        [self.set] = [part for part in parts if part["kind"] == "StatefulSet"]
        named = self.set["spec"]["serviceName"]
        [self.service] = [part for part in parts if part["kind"] == "Service" and part["metadata"]["name"] == named]
        if self.service["spec"]["clusterIP"] != "None":
            fail("the service is not headless: its pods have no names")
        labels = self.set["spec"]["template"]["metadata"]["labels"]
        if not self.service["spec"]["selector"].items() <= labels.items():
            fail("the service does not select the pods of the StatefulSet")
        self.domain = f"{named}.{self.NAMESPACE}.svc.{ZONE}"
        self.replicas = self.set["spec"]["replicas"]

    def name(self, number):
        return f"{self.set['metadata']['name']}-{number}"

    def environment(self, number):
        [container] = self.set["spec"]["template"]["spec"]["containers"]
        fields = {"metadata.name": self.name(number), "metadata.namespace": self.NAMESPACE}
        fields["metadata.labels['topology.kubernetes.io/zone']"] = f"zone-{number}"
        variables = {"KUBERNETES_SERVICE_HOST": "10.96.0.1"}
        for variable in container["env"]:
            if "fieldRef" in variable.get("valueFrom", {}):
                value = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
            elif "valueFrom" in variable:
                # Processors and memory of a pod. These nodes are small.
                continue
            else:
                value = re.sub(r"\$\((\w+)\)", lambda it: variables[it[1]], variable["value"])
            variables[variable["name"]] = value
        return variables

    def publish(self, dns, pods, ready):
        """What the cluster's DNS server says about these pods, of which some are ready."""
        spec = self.service["spec"]
        shown = pods if spec.get("publishNotReadyAddresses") else ready
        addresses = {f"{pod.host}.{self.domain}": pod.address for pod in shown}
        services = [
            (f"_{port['name']}._{port.get('protocol', 'TCP').lower()}.{self.domain}", name, port["port"], 0)
            for port in spec["ports"] for name in addresses]
        dns.publish(addresses, services)


def pods(folder, dns):
    kubernetes, cluster = Kubernetes(), Cluster()

    def pod(number, address):
        return Node(folder, kubernetes.name(number), address, kubernetes.environment(number))

    # A user's own manifest, without the setting that matters.
    publishes = kubernetes.service["spec"].pop("publishNotReadyAddresses", False)
    nodes = [pod(number, f"10.53.0.{number + 1}") for number in range(kubernetes.replicas)]
    kubernetes.publish(dns, nodes, ready=[])
    for node in nodes:
        node.start()
    said = "there are no service records .*publishNotReadyAddresses: true"
    wait_until("the log names the missing setting", lambda: all(node.says(said) for node in nodes))
    if any(node.status() for node in nodes):
        fail("a cluster was founded by nodes that do not know each other")
    print("ok    only ready pods are published: the log names the setting", flush=True)
    kubernetes.service["spec"]["publishNotReadyAddresses"] = publishes
    kubernetes.publish(dns, nodes, ready=[])
    cluster.await_all(f"{len(nodes)} pods found a cluster without a restart (missing records are remembered for "
                      f"{TTL_SECONDS} s)", nodes)
    write_records(nodes, partitions=3)
    # The name of the pod still leads to its former address when it returns.
    moved = nodes[2]
    moved.kill()
    moved.address = "10.53.0.13"
    moved.start()
    cluster.await_all("a pod returns with a new address, which DNS does not know", nodes)
    former = socket.gethostbyname(f"{moved.host}.{kubernetes.domain}")
    if former == moved.address:
        fail("DNS knew the new address")

    for number, node in enumerate(nodes):
        node.kill()
        node.address = f"10.53.0.{number + 21}"
    kubernetes.publish(dns, nodes, ready=[])
    time.sleep(TTL_SECONDS)
    for node in nodes:
        node.start()
    cluster.await_all("all pods return, every address new", nodes)
    check_records(nodes[0])

    added = [pod(number, f"10.53.0.{number + 1}") for number in range(len(nodes), len(nodes) + 2)]
    # They find each other first, and nobody else.
    kubernetes.publish(dns, added, ready=[])
    time.sleep(TTL_SECONDS)
    for node in added:
        node.start()
    time.sleep(TTL_SECONDS)
    if any(node.status() for node in added):
        fail("pods that were added founded a cluster")
    kubernetes.publish(dns, nodes + added, ready=nodes)
    cluster.await_all("two pods are added, and only join", nodes + added)
    check_records(added[1])
    check_metrics(folder, len(nodes + added))


def check_metrics(folder, count):
    """Prometheus finds the pods with the part for Kubernetes of its configuration, and they accept the names that it uses."""
    with open(os.path.join(DEPLOY, "prometheus/prometheus.yml")) as file:
        part = re.search(r"^  # - job_name.*", file.read(), re.MULTILINE | re.DOTALL)[0]
    with open(os.path.join(folder, "prometheus.yml"), "w") as file:
        file.write("global: {scrape_interval: 1s}\nscrape_configs:\n" + part.replace("  # ", "  "))
    options = [f"--config.file={folder}/prometheus.yml", f"--storage.tsdb.path={folder}/prometheus"]
    server = "127.0.0.1:9090"
    process = subprocess.Popen(["prometheus", f"--web.listen-address={server}", *options], stderr=subprocess.DEVNULL)

    def scraped():
        try:
            with urllib.request.urlopen(f"http://{server}/api/v1/query?query=up==1", timeout=2) as answer:
                return len(json.load(answer)["data"]["result"]) == count
        except OSError:
            return False

    wait_until(f"Prometheus has metrics of {count} pods", scraped)
    print(f"ok    Prometheus finds {count} pods by their service records", flush=True)
    process.kill()


def records(folder, dns):
    cluster, domain = Cluster(), f"dc1.{ZONE}"
    common = {"CHRONIK_DISCOVERY_SRV": f"DC1.{ZONE.upper()}.", "CHRONIK_BOOTSTRAP_EXPECT": "3"}

    def node(number):
        own = {"CHRONIK_NODE_ID": str(number), "CHRONIK_ADVERTISED_ADDR": f"Node{number}.{domain}"}
        return Node(folder, f"node{number}", f"fd53::{number}", {**common, **own})

    alone = node(40)
    alone.environment = {**alone.environment, "CHRONIK_BOOTSTRAP_TIMEOUT": "2s"}
    alone.start()
    if alone.process.wait(LIMIT_SECONDS) != 5 or not alone.says("belongs to no cluster after 2s"):
        fail(f"a node that found nobody ended with {alone.process.returncode}: {alone.text()}")
    print("ok    a node that may wait for 2 s ends with exit code 5", flush=True)

    nodes = [node(number) for number in (10, 20, 30)]
    # Only IPv6; and in one record port and priority have changed places.
    addresses = {f"node{number}.{domain}": f"fd53::{number}" for number in (10, 20, 30)}
    service = f"_chronik-raft._tcp.{domain}"
    good = [(service, f"NODE{number}.{domain}", 9093, 0) for number in (10, 20, 30)]
    dns.publish(addresses, [good[0]])
    nodes[0].start()
    wait_until("the first node finds itself", lambda: nodes[0].says(r"Discovered 1 peers via DNS"))
    dns.publish(addresses, good[:2] + [(service, f"node30.{domain}", 1, 9093)])
    nodes[1].start()
    nodes[2].start()
    bad = rf"no node responds at node30\.{domain}:1\b"
    wait_until("the log names the bad record", lambda: nodes[0].says(bad))
    if any(node.status() for node in nodes):
        fail("a cluster was founded although nobody answers at one address")
    print("ok    port and priority swapped: the log names the record", flush=True)
    dns.publish(addresses, good)
    cluster.await_all("one node was early, names have only IPv6 addresses, capitals and dots", nodes)


def examples(folder, dns):
    domain = "chronik.example.com"
    path = os.path.join(DEPLOY, "dns/dnsmasq.conf")
    with open(path) as file:
        lines = [line.strip().split("=") for line in file if line.strip() and not line.startswith("#")]
    hosts = dict(value.split(",") for kind, value in lines if kind == "host-record")
    services = {value for kind, value in lines if kind == "srv-host"}
    with open(os.path.join(DEPLOY, "dns/route53.json")) as file:
        sets = [change["ResourceRecordSet"] for change in json.load(file)["Changes"]]
    same = {(one["Name"], one["Type"], record["Value"]) for one in sets for record in one["ResourceRecords"]}
    here = {(name, "A", address) for name, address in hosts.items()}
    for name, target, port in (service.split(",") for service in services):
        here.add((name, "SRV", f"0 0 {port} {target}"))
    if same != here:
        fail(f"the files in deploy/dns have different records: {same ^ here}")
    command = [path if word == "/dev/null" else word for word in dns.COMMON]
    subprocess.Popen([*command, f"--listen-address={dns.EXAMPLE_SERVER}"])
    # The resolver would remember that it does not answer yet.
    time.sleep(0.5)
    nodes = []
    for number, (name, address) in enumerate(hosts.items(), 1):
        environment = {"CHRONIK_NODE_ID": str(number), "CHRONIK_ADVERTISED_ADDR": name}
        environment |= {"CHRONIK_DISCOVERY_SRV": domain, "CHRONIK_BOOTSTRAP_EXPECT": str(len(hosts))}
        if number == 3:
            environment["CHRONIK_DNS_SERVER"] = dns.EXAMPLE_SERVER
        nodes.append(Node(folder, name, address, environment))
        nodes[-1].start()
    Cluster().await_all("the examples for dnsmasq and Route 53", nodes)


def machine(folder, number, environment):
    """A node that is known by its IP address only."""
    address = f"10.53.0.{number}"
    own = {"CHRONIK_NODE_ID": str(number), "CHRONIK_ADVERTISED_ADDR": address}
    return Node(folder, f"machine{number}", address, {**own, **environment})


def gossip(folder, _):
    common = {"CHRONIK_GOSSIP_JOIN": "10.53.0.1,10.53.0.2", "CHRONIK_BOOTSTRAP_EXPECT": "3"}
    common["CHRONIK_GOSSIP_KEY"] = "a key that all nodes have"
    nodes, cluster = [machine(folder, number, common) for number in (1, 2, 3)], Cluster()
    stranger = machine(folder, 4, {**common, "CHRONIK_GOSSIP_KEY": "a key that nobody else has"})
    nodes[0].start()
    nodes[2].start()
    silent = r"nobody has responded to gossip at 10\.53\.0\.2:7946"
    wait_until("the log names who is missing", lambda: all(node.says(silent) for node in (nodes[0], nodes[2])))
    stranger.start()
    wait_until("the log names the other key", lambda: nodes[0].says("its sender has another gossip.key"))
    if any(node.status() for node in (*nodes[::2], stranger)):
        fail("two nodes founded a cluster that expects three")
    stranger.kill()
    nodes[1].start()
    cluster.await_all("the third node starts, and gossip has found all", nodes)
    client(["topic", "create", "orders", "--partitions", "3"], nodes[0])
    nodes[1].kill()
    noticed = "Node 2 at 10.53.0.2 does not respond to gossip any more"
    seconds = seconds_until("a dead node is noticed", lambda: all(node.says(noticed) for node in nodes[::2]))
    print(f"ok    a dead node is noticed: after {seconds:.1f} s", flush=True)
    nodes[1].start()
    added = machine(folder, 5, common)
    added.start()
    cluster.await_all("it returns, and another node joins", [*nodes, added])


def aws(folder, _):
    cloud = servers.Aws(folder, Dns.RESOLVER)
    environment = {"CHRONIK_RETRY_JOIN": "provider=aws tag_key=cluster tag_value=\"one of two\""}
    environment |= {"CHRONIK_BOOTSTRAP_EXPECT": "3", "SSL_CERT_FILE": os.path.join(folder, "ca.crt")}
    nodes = [machine(folder, number, environment) for number in (1, 2, 3)]
    others = [("10.53.0.8", "running", "another"), ("10.53.0.9", "stopped", "one of two")]
    cloud.machines = [(node.address, "running", "one of two") for node in nodes] + others
    for node in nodes:
        node.start()
    silent = r"no node responds at 10\.53\.0\.9:9093, found by AWS"
    wait_until("the log names the machine that is stopped", lambda: all(node.says(silent) for node in nodes))
    if any(node.status() for node in nodes):
        fail("a cluster was founded although there is another machine")
    cloud.machines.pop()
    Cluster().await_all("three machines with the same tag at AWS", nodes)


def k8s(folder, _):
    api = servers.KubernetesApi(folder)
    server = {"KUBERNETES_SERVICE_HOST": servers.API_SERVER, "KUBERNETES_SERVICE_PORT": "443"}
    search = {"CHRONIK_RETRY_JOIN": "provider=k8s label_selector=app=chronik", "CHRONIK_BOOTSTRAP_EXPECT": "3"}
    nodes = [machine(folder, number, server | search) for number in (1, 2, 3)]
    api.pods = {node.host: node.address for node in nodes} | {nodes[2].host: None}
    for node in nodes[:2]:
        node.start()
    waiting = f"pod {nodes[2].host} has no address yet"
    wait_until("the log names the pod without an address", lambda: all(node.says(waiting) for node in nodes[:2]))
    api.pods[nodes[2].host] = nodes[2].address
    nodes[2].start()
    Cluster().await_all("three pods with the same label", nodes)


def enrolment(folder, _):
    # Version 3.6 has the old interface no more.
    url = f"http://{Dns.RESOLVER}:2379"
    subprocess.Popen(["etcd", "--enable-v2", "--data-dir", os.path.join(folder, "etcd"), "--listen-client-urls", url,
                      "--advertise-client-urls", url], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    token = f"{url}/v2/keys/discovery/a-new-token"
    nodes = [machine(folder, number, {"CHRONIK_DISCOVERY": token}) for number in (1, 2, 3, 4)]
    nodes[0].start()
    wait_until("the log says that the folder is missing", lambda: nodes[0].says("cannot register at the URL of `discovery`"))

    def set_size():
        size = urllib.request.Request(f"{token}/_config/size", b"value=3", method="PUT")
        try:
            return urllib.request.urlopen(size, timeout=2).status == 201
        except OSError:
            return False

    wait_until("etcd answers", set_size)
    nodes[1].start()
    wait_until("the log says how many have registered", lambda: nodes[0].says("2 of 3 nodes have registered"))
    nodes[2].start()
    cluster = Cluster()
    cluster.await_all("three nodes have registered at etcd", nodes[:3])
    nodes[3].start()
    cluster.await_all("a fourth one joins", nodes)


def orders(folder, _):
    cluster = Cluster()
    nodes = [machine(folder, number, {"CHRONIK_BOOTSTRAP": "manual"}) for number in (1, 2, 3)]
    for one in nodes:
        one.start()
    for one in nodes:
        wait_until("a node waits for an order", lambda: one.says("Waiting for `chronik-server cluster init`"))
    client(["cluster", "init"], nodes[0])
    cluster.await_all("one node founds a cluster when it is told to", nodes[:1])
    client(["cluster", "join", nodes[0].address], nodes[1])
    client(["cluster", "join", nodes[2].address], nodes[0])
    cluster.await_all("one joins when it is told to, and one is invited", nodes)
    nodes.append(machine(folder, 4, {"CHRONIK_JOIN": f"{nodes[1].address},{nodes[2].address}"}))
    nodes[3].start()
    cluster.await_all("a node joins without an order", nodes)
    write_records(nodes, partitions=8)
    # The node that is asked is the one that leaves, so the others must show the end of it.
    print(client(["cluster", "remove", "2"], nodes[1]), end="")
    removed = nodes.pop(1)
    if removed.process.wait(LIMIT_SECONDS) != 0 or not removed.says("has left the cluster as ordered"):
        fail(f"the removed node has ended with {removed.process.returncode}: {removed.text()}")
    cluster.await_all("a node is removed, and ends", nodes)
    check_records(nodes[0])
    wait_until("all replicas are in sync", lambda: nodes[0].status()["partitions"]["under_replicated"] == 0)

    last = nodes[1]
    for one in nodes:
        one.kill()
    last.environment = {**last.environment, "CHRONIK_FORCE_BOOTSTRAP": "true"}
    last.start("yes\n")
    if last.process.wait(LIMIT_SECONDS) != 1 or not last.says("nothing has been changed"):
        fail(f"a forced founding without a confirmation ended with {last.process.returncode}: {last.text()}")
    nodes[0].start()
    wait_until("another node answers", lambda: listens(nodes[0], 9093))
    last.start(f"{cluster.id}\n")
    if last.process.wait(LIMIT_SECONDS) != 1 or not last.says("so the cluster is not lost"):
        fail(f"a forced founding beside another node ended with {last.process.returncode}: {last.text()}")
    nodes[0].kill()
    last.start(f"{cluster.id}\n")
    cluster.await_all("the last node goes on alone", [last])
    check_records(last)


def inside(suites):
    """In namespaces of this process alone."""
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["mount", "-t", "tmpfs", "run", "/run"], check=True)
    ip("link", "set", "lo", "up")
    # Without an address of its own the bridge takes that of a port, and changes it as hosts come and go.
    ip("link", "add", "br0", "address", "02:00:00:00:00:01", "type", "bridge")
    ip("link", "set", "br0", "up")
    for network in NETWORKS:
        ip("addr", "add", network, "dev", "br0", *NO_DAD[network.split("/")[1]])
    for address in (servers.METADATA, servers.API_SERVER):
        ip("addr", "add", f"{address}/32", "dev", "lo")
    folder = tempfile.mkdtemp(prefix="chronik-discovery-")
    try:
        # As a pod of the namespace `kafka` has it.
        domains = " ".join([f"kafka.svc.{ZONE}", f"svc.{ZONE}", ZONE])
        resolver = f"search {domains}\nnameserver {Dns.RESOLVER}\noptions ndots:5\n"
        for name, text in {"resolv.conf": resolver, "hosts": f"127.0.0.1 localhost\n{Dns.RESOLVER} {servers.EC2}\n"}.items():
            with open(os.path.join(folder, name), "w") as file:
                file.write(text)
            # The machine's own file may be a link into /run, which is empty here.
            place = os.path.realpath(f"/etc/{name}")
            os.makedirs(os.path.dirname(place), exist_ok=True)
            open(place, "a").close()
            subprocess.run(["mount", "--bind", os.path.join(folder, name), place], check=True)
        servers.certificates(folder)
        dns = Dns()
        for suite in suites:
            place = os.path.join(folder, suite.__name__)
            os.mkdir(place)
            for file in ("ca.crt", "server.crt", "server.key"):
                shutil.copy(os.path.join(folder, file), place)
            suite(place, dns)
            Node.remove_all()
    except BaseException:
        show_logs(folder, "*/*/log")
        raise
    finally:
        shutil.rmtree(folder, ignore_errors=True)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        fail(f"usage: {sys.argv[0]} BINARY [{'] ['.join(SUITES)}]")
    BINARY = os.path.realpath(sys.argv[1])
    if os.environ.get("CHRONIK_INSIDE"):
        inside([globals()[name] for name in sys.argv[2:] or SUITES])
        sys.exit()
    SPACES = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if subprocess.run(SPACES + ["true"]).returncode:
        print("no namespaces here: brokers that find each other were NOT tried")
        sys.exit(77)
    install("prometheus", lambda: shutil.which("prometheus"))
    install("dnsmasq-base", lambda: shutil.which("dnsmasq"))
    install("etcd-server", lambda: shutil.which("etcd"))
    install("openssl", lambda: shutil.which("openssl"))
    os.environ["CHRONIK_INSIDE"] = "1"
    os.execvp(SPACES[0], SPACES + [python_with_yaml(), *sys.argv])
