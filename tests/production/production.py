"""The production cluster: the manual's strict cluster with backup, racks, quotas, and two disks and shards on each node."""

import json
import re
import shutil
import tempfile
import time
from pathlib import Path

import manual
import stubs
from harness import wait_until
from hosts import ADDRESSES, DISKS, WORK, Shell

# The recipes that build it.
SECURITY = "README#Secure it"
RECIPES = VARIABLES, BACKUP = "security#Examples on a secured cluster", "backup#Enable backup"
RACKS = {1: "fra", 2: "ams", 3: "lon", 4: "lon"}
SETTINGS = f"""
data_dir = "{DISKS[0]}"
more_data_dirs = "{DISKS[1]}"
shards = 2
schema_registry_port = 8081
link_sources_dir = "sources"
# These only save time and memory.
wal_budget_bytes = "64 MiB"
offsets_topic_num_partitions = 3
transaction_state_log_num_partitions = 3
log_retention_check_interval_ms = 1000
log_cleaner_backoff_ms = 1000
"""


class Bucket(stubs.Bucket):
    PAGE = 1000

    def server_bind(self):
        self.server_address = (ADDRESSES["node1"], 9000)
        super().server_bind()


class Cluster(Shell):
    """A secured cluster with its own CA, password and token, as the shell of its administrator."""

    def __init__(self, address, hosts):
        parent = Shell(Path(tempfile.mkdtemp(dir=WORK)))
        super().__init__(parent.directory / "prod")
        self.address, self.host, self.names = address, address.split(":")[0], [it.name for it in hosts]
        # A fourth host joins.
        for names in (self.names[:3], self.names):
            manual.Recipe(SECURITY, parent).step({"node1,node2,node3": ",".join(names)})
        self.run("".join(manual.blocks(VARIABLES)).replace("node1:9092", address).replace("node1", self.host))
        # These are the settings that all nodes share, in a form that the last release reads too.
        written = (self.directory / f"nodes/{self.host}/chronik.toml").read_text().replace("${CHRONIK_CONFIG_DIR}/", "")
        self.settings = re.sub(r"(?m)^(node_id|advertised_addr|bootstrap|raft\.port) .*\n", "", written) + SETTINGS
        self.passwords = {"admin": (self.directory / "certs/admin.password").read_text().strip()}
        self.write(".curlrc", "netrc\nsilent\nshow-error\nfail\n")
        self.write(".netrc", self.netrc())

    def install(self, host, settings):
        shutil.copytree(self.directory / f"nodes/{host.name}/certs", host.directory / "certs", dirs_exist_ok=True)
        (host.directory / "sources").mkdir(exist_ok=True)
        host.write("chronik.toml", settings)

    def add_user(self, name, *acls):
        self.passwords[name] = f"{name}-at-{self.host}"
        self.write("password", self.passwords[name])
        self.ask(f"user create {name} --password-file password")
        for acl in acls:
            self.ask(f"acl create --principal {name} {acl}")

    def client(self, user="admin"):
        """Returns the configuration for librdkafka."""
        return {
            "bootstrap.servers": self.address,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": f"{self.directory}/certs/ca.pem",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": self.passwords[user],
        }

    def properties(self, user="admin"):
        return "".join(f"{name}={value}\n" for name, value in self.client(user).items())

    def netrc(self, user="admin"):
        return "".join(f"machine {name} login {user} password {self.passwords[user]}\n" for name in self.names)

    def shell(self, user="admin"):
        """Returns a new shell in a new directory. Only the administrator has the admin token."""
        directory = Path(tempfile.mkdtemp(dir=WORK))
        shutil.copytree(self.directory, directory, dirs_exist_ok=True)
        (directory / "deploy").symlink_to(manual.ROOT / "deploy")
        shell = Shell(directory, self.variables | {"HOME": str(directory)})
        if user != "admin":
            shell.write("user.properties", self.properties(user).split("\n", 1)[1])
            shell.write(".netrc", self.netrc(user))
            shell.run("CHRONIK_COMMAND_CONFIG=user.properties; unset CHRONIK_ADMIN_TOKEN_FILE")
        return shell

    def get(self, path, port=9094):
        return json.loads(self.run(f"curl 'https://{self.host}:{port}{path}'"))

    def create(self, topic, flags="", records=0):
        """The values are the numbers from 1."""
        self.ask(f"topic create {topic} {flags}")
        if records:
            self.run(f"seq {records} | chronik-server produce {topic}")

    def fill(self, topic, partitions):
        """Writes 4 MB to each partition, in batches so large that they go straight to segments."""
        for number in partitions:
            self.run(f"head -c 3000000 /dev/zero | base64 -w 400000 | chronik-server produce {topic} -p {number}")

    def values(self, topic):
        return self.run(f"chronik-server consume {topic} --from-beginning --until-end").split()

    def topics(self):
        return {it["name"] for it in self.ask("topic list")["topics"] if not it["name"].startswith("_")}

    def describe(self, topic):
        return self.ask(f"topic describe {topic}")["topics"][0]

    def partition(self, topic, number=0):
        return self.describe(topic)["partitions"][number]

    def config(self, topic):
        return {it["name"]: it["value"] for it in self.describe(topic)["configs"]}

    def setting(self, name, flags=""):
        return next(it["value"] for it in self.ask(f"broker config list --all {flags}")["settings"] if it["name"] == name)

    def offsets(self, group):
        return [it["offset"] for it in self.ask(f"group describe {group}")["partitions"]]


class Source(Cluster):
    """Another cluster, of one node with the default profile. No credential of the production cluster works on it, or the reverse."""

    def __init__(self, host, port=9093):
        super().__init__(f"{host.name}:{port}", [host])
        host.erase()
        settings = re.sub(r"(?m)^(peers|raft\.|security_profile).*\n", "", self.settings).replace(":9092", f":{port}")
        self.install(host, settings + f'advertised_addr = "{host.name}"\nsasl_enabled_mechanisms = "SCRAM-SHA-256,SCRAM-SHA-512"\n')
        host.start()
        host.await_health("ready")


class Production(Cluster):
    def __init__(self, hosts, last_release=None):
        self.hosts, self.nodes = hosts, {number: hosts[f"node{number}"] for number in RACKS}
        super().__init__("node1:9092", self.nodes.values())
        self.bucket = Bucket("kafka-backup", Bucket.S3)
        *exports, start, status = manual.commands(BACKUP)
        for number, node in self.nodes.items():
            settings = self.settings if number < 4 else re.sub("peers = .*", 'node_id = 4\njoin = "node1"', self.settings)
            self.install(node, settings + f'advertised_addr = "{node.name}"\nrack = "{RACKS[number]}"\nobject_store.interval_ms = 1000\n')
            node.run("".join(exports) + "CHRONIK_CONFIG=chronik.toml")
        if last_release:
            self.nodes[2].run(f"install -D '{last_release}' old/chronik-server; PATH=$PWD/old:$PATH")
        for number in (1, 2, 3):
            self.nodes[number].start(start)
        self.await_sync()
        self.await_level()
        self.ask("quota create --default-client-id --producer-byte-rate 20MB --consumer-byte-rate 20MB")
        self.add_user("app", "--producer --consumer --topic kind- --group kind- --transactional-id kind- --prefixed")
        assert "s3://kafka-backup" in self.run(status)

    def await_level(self):
        """Raises the format level, because a new cluster stays at 0 if node 2 lacks the highest one."""
        level = self.nodes[2].ask("version")["format_level_max"]
        wait_until("the format level is raised", lambda: self.ask(f"cluster upgrade --level {level} --yes"), AssertionError)

    def running(self):
        return [node for node in self.nodes.values() if node.is_running()]

    def metrics(self):
        return "".join(self.run(f"curl {node.metrics_port()}/metrics") for node in self.running())

    def run_job(self, program, script, variables, arguments="", code=0):
        """Runs a script of the chart as its Job does."""
        return self.shell().run(f"""mkdir -p /run/chronik/{{users,trust}}; cp certs/ca.pem /run/chronik/trust/ca.crt
            cp certs/admin.password /run/chronik/users/admin
            env -i PATH=$PATH CHRONIK_BOOTSTRAP_SERVER=node1:9092 PROTOCOL=SASL_SSL MECHANISMS=SCRAM-SHA-512 SUPER_USER=admin {variables} \\
                {program} -c "$(cat deploy/helm/{{sign-in.sh,{script}}})" job {arguments}""", code)

    def members(self):
        return {it["id"]: it for it in self.get("/cluster/status")["nodes"] if it["joined"]}

    def start(self, *numbers):
        """Starts those that are not running. Node 4 joins the cluster at its first start."""
        for node in (self.nodes[number] for number in numbers):
            if not node.is_running():
                node.start()
        self.await_sync()

    def await_sync(self):
        for node in self.running():
            node.await_health("ready")
            node.await_health("synced?current=true")
        wait_until("all replicas are in sync", lambda: not self.get("/cluster/status")["partitions"]["under_replicated"])

    def await_backup(self):
        """Returns the time of a restore point that has all that was written before the call."""
        now_ms = time.time() * 1000

        def newer():
            point = self.get("/backup/status")["consistent"]
            return point and point["time_ms"] > now_ms and point["time_ms"]

        return wait_until("there is a new restore point", newer)

    def add_source(self, name, source, properties):
        for node in self.nodes.values():
            node.write(f"sources/{name}.properties", re.sub("(ssl.*location)=.*", rf"\1={name}-ca.pem", properties))
            node.run(f"cp {source.directory}/certs/ca.pem sources/{name}-ca.pem; chown -R chronik: sources")
