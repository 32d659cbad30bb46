"""Turns the namespaces of run.sh into a machine with Kubernetes or Docker. All its files are in the working directory.

Kubernetes has one node, DNS answers that are cached for 30 seconds, and directories as volumes. It has only headless Services.
"""

import functools
import json
import os
import resource
import secrets
import subprocess
from pathlib import Path

from launcher import Process, wait_until

WORK = Path.cwd()
DEPLOY = Path(__file__).resolve().parents[3] / "deploy"
TOOLS, BINARY = os.environ["ENGINES_TOOLS"], os.environ["ENGINES_BINARY"]
ADDRESS = "192.0.2.1"
RUNTIME = "/run/cri/containerd.sock"
VOLUMES = 40
# The kubelet and Docker insist on writing these, and get copies.
KERNEL_SETTINGS = ["vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops", "kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes"]
daemons = []


class Failed(Exception):
    """A command has failed. The text is its output."""


def sh(script, given=""):
    done = subprocess.run(["bash", "-ec", script], input=given, capture_output=True, text=True, timeout=1200, check=False)
    if done.returncode:
        raise Failed(f"{script}\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


def start(line):
    daemons.append(Process(line.split(), f"{line.split()[0]}.log"))


def write(name, content):
    (WORK / name).parent.mkdir(exist_ok=True)
    (WORK / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return WORK / name


@functools.cache
def isolate():
    """Hides the host's state directories and control groups, and makes its kernel settings read-only."""
    assert os.getppid() == 1, "start this through run.sh"
    hierarchies = [line.split(":")[1] for line in Path("/proc/self/cgroup").read_text().splitlines()]
    sh(f"""
        mkdir -p var/lib var/log
        mount --bind var/lib /var/lib && mount --bind var/log /var/log && mount -t tmpfs run /run
        for top in etc opt; do
            mkdir -p $top/upper $top/work
            mount -t overlay overlay -o lowerdir=/$top,upperdir=$top/upper,workdir=$top/work /$top
        done
        rm -f /etc/resolv.conf
        printf 'nameserver {ADDRESS}\\nsearch cluster.local\\n' >/etc/resolv.conf
        echo '127.0.0.1 localhost' >/etc/hosts && echo '{ADDRESS} machine' >>/etc/hosts && hostname machine
        mount --bind /proc/sys/net /proc/sys/net && mount --rbind /proc/sys /proc/sys && mount -o remount,bind,ro /proc/sys
        for name in {" ".join(KERNEL_SETTINGS)}; do
            [ ! -e /proc/sys/$name ] || {{ cp /proc/sys/$name /run && mount --bind /run/${{name##*/}} /proc/sys/$name; }}
        done
        mount --bind /dev/null /dev/kmsg && mount -t sysfs -o ro sysfs /sys && mount -t tmpfs cgroups /sys/fs/cgroup
        ip link set lo up && ip link add eth0 up type bridge && ip address add {ADDRESS}/24 dev eth0 && ip route add default dev eth0
    """)
    for name in filter(None, hierarchies):
        options = f"none,{name}" if name.startswith("name=") else name
        sh(f"mount --mkdir -t cgroup -o {options} cgroup /sys/fs/cgroup/{name.removeprefix('name=')}")
    sh("mount --make-rshared /")
    os.environ.update(HOME=str(WORK), KUBECONFIG=str(WORK / "kubeconfig"), STORAGE_DRIVER="vfs")
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        del os.environ[name]
    build_images()


def build_images():
    """As in deploy/release, a directory takes the place of the stage that compiles."""
    sh(f"""
        buildah from --name base scratch && buildah add base {TOOLS}/base.tar && buildah commit base docker.io/library/debian:bookworm-slim
        install -D -s {BINARY} stage/source/target/release/chronik-server
        install -D {{,stage}}/etc/ssl/certs/ca-certificates.crt
        buildah build --format docker --isolation chroot --pull-never --build-context build=stage -t broker -f {DEPLOY}/Containerfile stage
        buildah push broker docker-archive:broker.tar:chronik-server:$({BINARY} --version | cut -d' ' -f2)
        buildah from --name pause scratch && buildah copy pause {TOOLS}/usr/bin/catatonit /pause
        buildah config --entrypoint '["/pause", "-P"]' pause && buildah commit pause docker-archive:pause.tar:pause:1
    """)


def start_docker():
    isolate()
    start("dockerd --iptables=false --dns-search=. --exec-opt native.cgroupdriver=cgroupfs")
    wait_until("Docker has the image", lambda: sh("docker load -i broker.tar"), Failed)


def start_kubernetes():
    isolate()
    token = secrets.token_hex()
    sh(f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:{ADDRESS} -keyout api.key -out api.crt")
    sh(f"""
        kubectl config set-cluster test --server=https://{ADDRESS}:6443 --certificate-authority=api.crt
        kubectl config set-credentials test --token={token}
        kubectl config set-context test --cluster=test --user=test && kubectl config use-context test
    """)
    start("etcd --data-dir=etcd --unsafe-no-fsync")
    start(f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address={ADDRESS} --service-cluster-ip-range=10.96.0.0/24
        --token-auth-file={write("tokens", f"{token},test,test,system:masters")} --tls-cert-file=api.crt --tls-private-key-file=api.key
        --service-account-issuer=test --service-account-key-file=api.key --service-account-signing-key-file=api.key""")
    start_runtime()
    wait_until("the API server is ready", lambda: sh("kubectl get --raw /readyz"), Failed)
    for name in "kube-controller-manager", "kube-scheduler":
        start(f"{name} --kubeconfig=kubeconfig --leader-elect=false --secure-port=0")
    start(f"""kubelet --kubeconfig=kubeconfig --node-ip={ADDRESS} --container-runtime-endpoint=unix://{RUNTIME} --fail-swap-on=false
        --cluster-dns={ADDRESS} --cluster-domain=cluster.local --resolv-conf= --volume-plugin-dir=/run/plugins --eviction-hard=
        --image-gc-high-threshold=100 --oom-score-adj={sh("cat /proc/self/oom_score_adj")}
        --max-open-files={resource.getrlimit(resource.RLIMIT_NOFILE)[1]}""")
    zone = "kubernetes cluster.local {\nkubeconfig kubeconfig test\nttl 30\n}"
    start("coredns -conf " + str(write("Corefile", f". {{\n{zone}\ncache 30\n}}\n")))
    sh("kubectl create -f -", "".join(map(json.dumps, map(volume, range(VOLUMES)))))
    wait_until("the node is ready", lambda: sh("kubectl wait --for=condition=Ready node/machine"), Failed)


def start_runtime():
    # Each new pod gets the next address.
    bridge = {"type": "bridge", "bridge": "pods", "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": "198.51.100.0/24"}}
    write("cni/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})
    settings = f"""
        version = 2
        [plugins."io.containerd.grpc.v1.cri"]
        sandbox_image = "pause:1"
        disable_apparmor = true
        restrict_oom_score_adj = true
        cni = {{bin_dir = "{TOOLS}/usr/lib/cni", conf_dir = "{WORK}/cni"}}
    """
    start(f"containerd --config={write('containerd.toml', settings)} --address={RUNTIME} --state=/run/cri")
    load = f"ctr --address={RUNTIME} --namespace=k8s.io images import"
    wait_until("containerd has the images", lambda: sh(f"{load} pause.tar && {load} broker.tar"), Failed)


def volume(number):
    path = WORK / f"volume-{number}"
    path.mkdir()
    anywhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}
    spec = {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": str(path)}, "nodeAffinity": {"required": anywhere}}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name}, "spec": spec}
