"""Runs the binary as the pods of the chart, with their variables and volumes, on the network and DNS of tests/discovery.

    helm_pods.py BINARY [SCENARIO…]        helm is on PATH

It must run as root, in namespaces of its own for network, mounts and process ids: it changes all three.
"""

import base64
import errno
import json
import os
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Any

import yaml
from helm import STRICT, equal, render, replicas_check

sys.path += [str(Path(__file__).resolve().parents[1] / folder) for folder in ["discovery", "backup", "."]]
import run as discovery
import stores
from harness import World
from launcher import Process, wait_until

BINARY = discovery.BINARY = sys.argv[1]
PASSWORD = "password-of-admin"
ADMIN = f"security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-512 sasl.username=admin sasl.password={PASSWORD}"
# The DNS name of a pod, and the address of the host on the pods' network.
FIRST, HOST = "chronik-0.chronik.kafka.svc", discovery.Dns.RESOLVER
TLS = {"secret": "server", "nodeSecret": "node"}
Secrets = dict[str, dict[str, str]]


def make_secrets(world: World) -> Secrets:
    world.command("certs init --host chronik.kafka.svc,*.chronik.kafka.svc,localhost", {})

    def tls(name: str) -> dict[str, str]:
        keystore = world.folder / f"certs/{name}.pem"
        parts = {"tls.crt": "x509", "tls.key": "pkey"}
        return {file: subprocess.check_output(["openssl", kind, "-in", keystore], text=True) for file, kind in parts.items()}

    authority = {"ca.crt": (world.folder / "certs/ca.pem").read_text()}
    return {
        "server": tls("server") | authority,
        "node": tls("node") | authority,
        "keys": {"AWS_ACCESS_KEY_ID": stores.KEY, "AWS_SECRET_ACCESS_KEY": stores.SECRET},
        "passwords": {"admin.password": PASSWORD},
    }


def mount_volumes(parts: dict[str, Any], secrets: Secrets, kind: str = "StatefulSet") -> None:
    """As the kubelet does: read-only, and readable by all users. /run is private to this process and its children."""
    pod = parts[kind]["spec"]["template"]["spec"]
    paths = {mount["name"]: Path(mount["mountPath"]) for mount in pod["containers"][0].get("volumeMounts", [])}
    maps = {parts["ConfigMap"]["metadata"]["name"]: parts["ConfigMap"]["data"]}
    for volume in pod.get("volumes", []):
        files = secrets[volume["secret"]["secretName"]] if "secret" in volume else maps[volume["configMap"]["name"]]
        path = paths[volume["name"]]
        assert path.is_relative_to("/run"), path
        path.mkdir(parents=True, exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "none", path], check=True)
        for name, text in files.items():
            (path / name).write_text(text)
        subprocess.run(["mount", "-o", "remount,ro", path], check=True)


def start_pods(folder: str, dns: discovery.Dns, values: dict[str, Any], secrets: Secrets) -> list[discovery.Node]:
    parts = render(values)
    discovery.MANIFESTS = f"{folder}/rendered.yaml"
    Path(discovery.MANIFESTS).write_text(yaml.safe_dump_all(parts.values()))
    kubernetes = discovery.Kubernetes()
    mount_volumes(parts, secrets)
    [container] = kubernetes.set["spec"]["template"]["spec"]["containers"]
    variables = {key: text for it in container.get("envFrom", []) for key, text in secrets[it["secretRef"]["name"]].items()}
    variables["AWS_EC2_METADATA_DISABLED"] = "true"
    pods = [
        discovery.Node(folder, kubernetes.name(number), f"10.53.0.{number + 1}", variables | kubernetes.environment(number))
        for number in range(kubernetes.replicas)
    ]
    kubernetes.publish(dns, pods, ready=[])
    for pod in pods:
        pod.start(entrypoint=container.get("command"))
    for pod in pods:
        await_probes(container, pod)
    return pods


def await_probes(container: dict[str, Any], pod: discovery.Node) -> None:
    """The kubelet has no credentials, and verifies no certificate."""
    ports = {it["name"]: it["containerPort"] for it in container["ports"]}
    for probe in (container[it]["httpGet"] for it in ["livenessProbe", "readinessProbe"]):
        url = f"{probe.get('scheme', 'HTTP').lower()}://{pod.address}:{ports[probe['port']]}{probe['path']}"
        command = ["curl", "-fsk", "-m5", "-o/dev/null", "--noproxy", "*", url]
        wait_until(url, lambda command=command: pod.process.must_run() or not subprocess.call(command))


def handshake(world: World, port: int, name: str) -> None:
    """Fails unless the port has a certificate of the CA for this name."""
    trust = ssl.create_default_context(cafile=world.folder / "certs/ca.pem")
    with socket.create_connection((FIRST, port), timeout=60) as connection:
        trust.wrap_socket(connection, server_hostname=name).close()


def client(world: World, words: str, properties: str, text: str = "", server: str = f"{FIRST}:9092") -> subprocess.CompletedProcess[str]:
    (world.folder / "client.properties").write_text(f"ssl.ca.location=certs/ca.pem {properties}".replace(" ", "\n"))
    command = [BINARY, *words.split(), "-b", server, "--command-config", "client.properties"]
    return subprocess.run(command, input=text, capture_output=True, text=True, cwd=world.folder, env={}, check=False)


def round_trip(world: World, properties: str) -> None:
    for words in ["topic create orders --replication-factor 3", "produce orders", "consume orders --from-beginning --until-end"]:
        done = client(world, words, properties, "precious\n")
        assert done.returncode == 0, done.stderr
    equal(done.stdout, "precious\n")


def tls_and_bucket(folder: str, dns: discovery.Dns) -> None:
    with World(BINARY) as world:
        store = stores.Seaweed(world)
        world.start("socat", ["socat", f"TCP-LISTEN:9000,bind={HOST},fork", f"TCP:127.0.0.1:{store.port}"], {})
        bucket = {"name": stores.BUCKET, "endpoint": f"http://{HOST}:9000", "prefix": "east", "credentialsSecret": "keys"}
        pods = start_pods(folder, dns, {"tls": TLS, "bucket": bucket}, make_secrets(world))
        handshake(world, 9092, "chronik.kafka.svc")
        handshake(world, 9093, (world.folder / "certs/node.name").read_text().strip())
        round_trip(world, "security.protocol=SSL")
        verify = "backup verify --deep --output json", store.variables | {"S3_PREFIX": "east"}
        wait_until("the bucket has the record", lambda: json.loads(world.command(*verify))["verified_bytes"], AssertionError)
        # Only a process in the pod reaches the HTTP API.
        subprocess.run(["ip", "netns", "exec", pods[0].space, BINARY, "backup", "points", "-b", "localhost:9094"], check=True)
        with socket.socket() as connection:
            equal(connection.connect_ex((FIRST, 9094)), errno.ECONNREFUSED)


def passwords(folder: str, dns: discovery.Dns) -> None:
    settings = {
        "listeners": "SASL_SSL://:9092",
        "initial_password_file": "/run/chronik/files/admin.password",
        "super_users": "User:admin",
    }
    with World(BINARY) as world:
        start_pods(folder, dns, {"tls": TLS, "filesSecret": "passwords", "settings": settings}, make_secrets(world))
        round_trip(world, ADMIN)


def run_job(values: dict[str, Any], secrets: Secrets, job: dict[str, Any] | None = None, **more: str) -> tuple[int, str]:
    """Runs this Job, or else the one that creates the users. Returns its exit code and its standard output."""
    parts = render(values) | ({"Job": job} if job else {})
    mount_volumes(parts, secrets, "Job")
    [container] = parts["Job"]["spec"]["template"]["spec"]["containers"]
    variables = {it["name"]: it["value"] for it in container.get("env", [])} | {"PATH": os.environ["PATH"]} | more
    done = subprocess.run(container["command"] + container.get("args", []), env=variables, stdout=subprocess.PIPE, text=True, check=False, timeout=300)
    return done.returncode, done.stdout


def resolve_service(pod: discovery.Node) -> None:
    """The test's DNS has no record for the Service itself. This file is private to the namespace."""
    with open("/etc/hosts", "a") as hosts:
        hosts.write(f"{pod.address} chronik.kafka.svc\n")


def keeps_member(values: dict[str, Any], secrets: Secrets, replicas: int) -> None:
    """The hook waits until its shell is a minute old."""
    code, output = run_job(values, secrets, replicas_check(values, values | {"replicas": replicas}), SECONDS="60")
    assert code == 1 and "is still a member" in output, output


def forward_node_ports(world: World, parts: dict[str, Any], pods: list[discovery.Node]) -> None:
    [container] = parts["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    targets = {it["name"]: it["containerPort"] for it in container["ports"]}
    addresses = {it.host: it.address for it in pods}
    for name in [it for it in parts if it.endswith("-ext")]:
        [port] = parts[name]["spec"]["ports"]
        address = addresses[parts[name]["spec"]["selector"]["statefulset.kubernetes.io/pod-name"]]
        world.start(name, ["socat", f"TCP-LISTEN:{port['nodePort']},bind=127.0.0.1,fork", f"TCP:{address}:{targets[port['targetPort']]}"], {})


def external_users_and_racks(folder: str, dns: discovery.Dns) -> None:
    ports = [31000, 31001, 31002]
    values = {
        "tls": TLS,
        "sasl": {"secret": "users", "superUser": "root"},
        "externalAccess": {"type": "NodePort", "addresses": [f"localhost:{it}" for it in ports]},
        "rackAwareness": True,
        "settings": {"super_users": "User:shop"},
    }
    with World(BINARY) as world:

        def as_shop(words: str, password: str, text: str = "") -> subprocess.CompletedProcess[str]:
            login = f"security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-512 sasl.username=shop sasl.password={password}"
            return client(world, words, login, text, f"localhost:{ports[0]}")

        users = {"root": "\ufeff a\\n \"b\" $(c) #é\r\n", "shop": "first-password\n"}
        secrets = make_secrets(world) | {"users": users}
        pods = start_pods(folder, dns, values, secrets)
        forward_node_ports(world, render(values), pods)
        resolve_service(pods[1])
        equal(run_job(values, secrets)[0], 0)
        wait_until("the user can log in", lambda: as_shop("topic list", "first-password").returncode == 0)
        brokers = json.loads(as_shop("cluster status --output json", "first-password").stdout)["nodes"]
        equal([it["address"] for it in brokers], [f"localhost:{it}" for it in ports])
        curl = ["ip", "netns", "exec", pods[0].space, "curl", "-fsS", "--noproxy", "*", "--user", "shop:first-password"]
        status = subprocess.check_output([*curl, "127.0.0.1:9094/cluster/status"])
        equal([it["rack"] for it in json.loads(status)["nodes"]], ["zone-0", "zone-1", "zone-2"])
        records = "".join(f"{it}\n" for it in range(30))
        for words in ["topic create orders --partitions 3", *(f"produce orders --partition {it}" for it in range(3))]:
            equal(as_shop(words, "first-password", records).returncode, 0)

        # A user without a password fails the Job, but does not hold up the others.
        users |= {"empty": "", "shop": "second-password"}
        # The super user has no credential for a mechanism that is added later.
        values["settings"]["sasl_enabled_mechanisms"] = "SCRAM-SHA-256,SCRAM-SHA-512"
        equal(run_job(values, secrets)[0], 1)
        wait_until("the old password fails", lambda: as_shop("topic list", "first-password").returncode)
        equal(sorted(as_shop("consume orders --from-beginning --until-end", "second-password").stdout.split()), sorted(records.split() * 3))

    [container] = render(values)["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    unlabelled = subprocess.run(container["command"] + container["args"], env={"CHRONIK_RACK": ""}, capture_output=True, text=True, check=False)
    assert unlabelled.returncode and "disable rackAwareness" in unlabelled.stderr, unlabelled


def registry(folder: str, dns: discovery.Dns) -> None:
    values = {"schemaRegistry": True, "settings": {"http_hosts": "schemas.example.test"}}
    start_pods(folder, dns, values, {})
    keeps_member(values, {}, 2)
    for host in ["chronik", "chronik.kafka", "chronik.kafka.svc", "schemas.example.test"]:
        request = urllib.request.Request(f"http://{FIRST}:8081/schemas/types", headers={"Host": f"{host}:8081"})
        assert "AVRO" in json.load(urllib.request.urlopen(request, timeout=60))


def scrape(world: World, parts: dict[str, Any], secrets: Secrets, pods: list[discovery.Node]) -> None:
    """Prometheus gets the job that the operator would make of the ServiceMonitor."""
    [endpoint] = parts["ServiceMonitor"]["spec"]["endpoints"]
    own = {key: base64.b64decode(text).decode() for key, text in parts["Secret"]["data"].items()}
    secrets = secrets | {parts["Secret"]["metadata"]["name"]: own}
    authority = endpoint["tlsConfig"]["ca"]["secret"]
    (world.folder / "ca.crt").write_text(secrets[authority["name"]][authority["key"]])
    job = {
        "job_name": "chronik",
        "scheme": endpoint["scheme"],
        "tls_config": {"ca_file": "ca.crt", "server_name": endpoint["tlsConfig"]["serverName"]},
        "basic_auth": {field: secrets[it["name"]][it["key"]] for field, it in endpoint["basicAuth"].items()},
        "static_configs": [{"targets": [f"{pod.address}:9404" for pod in pods]}],
    }
    (world.folder / "prometheus.yml").write_text(json.dumps({"global": {"scrape_interval": "2s"}, "scrape_configs": [job]}))
    flags = [f"--config.file={world.folder}/prometheus.yml", f"--storage.tsdb.path={world.folder}/tsdb", "--web.listen-address=127.0.0.1:9090"]
    with Process(["prometheus", *flags], world.folder / "prometheus.log"):
        query = "http://127.0.0.1:9090/api/v1/query?query=chronik_topics"
        wait_until("all pods are scraped", lambda: len(json.load(urllib.request.urlopen(query, timeout=5))["data"]["result"]) == len(pods), OSError)


def pre_stop_seconds(container: dict[str, Any], pod: discovery.Node, limit_seconds: int) -> float:
    """Runs the hook beside the broker, which is not process 1 here."""
    *shell, script, _ = container["lifecycle"]["preStop"]["exec"]["command"]
    command = ["ip", "netns", "exec", pod.space, *shell, script.replace("-USR1 1", f"-USR1 {pod.process.pid}"), str(limit_seconds)]
    start = time.monotonic()
    subprocess.run(command, env=pod.environment | {"PATH": os.environ["PATH"]}, check=True, timeout=limit_seconds + 60)
    return time.monotonic() - start


def as_admin(world: World, words: str) -> str:
    done = client(world, words, ADMIN, server=f"{FIRST}:9092,https://{FIRST}:9094")
    assert done.returncode == 0, done.stderr
    return done.stdout


def await_strict(world: World) -> None:
    wait_until("the cluster is strict", lambda: "the cluster is strict" in as_admin(world, "security profile"), AssertionError)


def strict(folder: str, dns: discovery.Dns) -> None:
    values = STRICT | {"replicas": 4, "schemaRegistry": True, "serviceMonitor": {"enabled": True}}
    parts = render(values)
    [container] = parts["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    with World(BINARY) as world:
        secrets = make_secrets(world) | {"users": {"admin": PASSWORD}}
        pods = start_pods(folder, dns, values, secrets)
        resolve_service(pods[1])
        await_strict(world)
        equal(run_job(values, secrets)[0], 1)
        secrets["users"]["prometheus"] = "password-of-prometheus"
        # Each upgrade runs the Job again.
        equal([run_job(values, secrets)[0] for _ in range(2)], [0, 0])
        scrape(world, parts, secrets, pods)
        curl = ["curl", "-so/dev/null", "-w%{http_code}", "--noproxy", "*", "--cacert", world.folder / "certs/ca.pem"]
        for place in ["9404/metrics", "9094/cluster/status", "8081/subjects"]:
            for host in [FIRST, "chronik.kafka.svc"]:
                equal([subprocess.check_output([*curl, *user, f"https://{host}:{place}"]) for user in ([], [f"-uadmin:{PASSWORD}"])], [b"401", b"200"])

        keeps_member(values, secrets, 3)
        as_admin(world, "cluster remove 4")
        equal(pods[3].process.wait(60), 0)
        pods[3].start()
        equal(run_job(values, secrets, replicas_check(values, values | {"replicas": 3}))[0], 0)

        assert pre_stop_seconds(container, pods[0], 60) < 55 and pods[0].says("this node may stop"), "the first pod has got no grant"
        assert pre_stop_seconds(container, pods[1], 8) > 7, "the second pod has not waited for the first"


def adoption(folder: str, dns: discovery.Dns) -> None:
    """A release with the shared name in its node certificate becomes strict, one pod at a time."""
    with World(BINARY) as world:
        (world.folder / "certs").mkdir()
        (world.folder / "certs/node.name").write_text("node.chronik.internal")
        secrets = make_secrets(world) | {"users": {"admin": PASSWORD}}
        pods = start_pods(folder, dns, STRICT | {"securityProfile": "default"}, secrets)
        round_trip(world, ADMIN)
        parts = render(STRICT, "chronik", "--is-upgrade")
        [container] = parts["StatefulSet"]["spec"]["template"]["spec"]["containers"]
        Path(discovery.MANIFESTS).write_text(yaml.safe_dump_all(parts.values()))
        mount_volumes(parts, secrets)
        for number, pod in reversed([*enumerate(pods)]):
            pod.process.stop(signal.SIGTERM, timeout_seconds=60)
            pod.environment |= discovery.Kubernetes().environment(number)
            pod.start()
            await_probes(container, pod)
        await_strict(world)
        equal(client(world, "consume orders --from-beginning --until-end", ADMIN).stdout, "precious\n")


with tempfile.TemporaryDirectory() as programs:
    # As in the image.
    Path(programs, "chronik-server").symlink_to(BINARY)
    os.environ["PATH"] = f"{programs}:{os.environ['PATH']}"
    scenarios = [tls_and_bucket, passwords, external_users_and_racks, registry, strict, adoption]
    discovery.inside([{it.__name__: it for it in scenarios}[name] for name in sys.argv[2:]] or scenarios)
