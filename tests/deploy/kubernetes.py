"""Gives the manifest for Kubernetes to a real API server, and looks at what the real controllers make of it.

    kubernetes.py FOLDER MANIFEST PORT      FOLDER has kube-apiserver and kube-controller-manager; etcd is on PATH; three ports
                                            from PORT on are free

There are no machines, so no container runs: this program reports the states of the pods, as a kubelet would.
"""

import contextlib
import json
import os
import re
import ssl
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request

import yaml

sys.path.append(os.path.join(os.path.dirname(__file__), ".."))
from launcher import Process, show_logs, wait_until

BINARIES, MANIFEST, PORT = sys.argv[1], sys.argv[2], int(sys.argv[3])
ETCD, API = f"http://127.0.0.1:{PORT}", f"https://127.0.0.1:{PORT + 1}"
CORE = "/api/v1/namespaces/default"
GROUPS = {
    "Service": f"{CORE}/services",
    "StatefulSet": "/apis/apps/v1/namespaces/default/statefulsets",
    "PodDisruptionBudget": "/apis/policy/v1/namespaces/default/poddisruptionbudgets",
}


def call(method, path, body=None, kind="application/json", read=json.load):
    headers = {"Authorization": "Bearer secret", "Content-Type": kind}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(API + path, data, headers, method=method)
    # The server has made its certificate for this run.
    trust = ssl._create_unverified_context()
    try:
        return read(urllib.request.urlopen(request, context=trust, timeout=60))
    except urllib.error.HTTPError as error:
        raise OSError(f"{method} {path}: {error.read().decode()}") from None


def wait_for(what, look):
    return wait_until(what, look, OSError)


def begin_servers(folder):
    """The processes of a control plane without machines."""

    def begin(name, *arguments):
        program = name if name == "etcd" else f"{BINARIES}/{name}"
        return Process([program, *arguments], f"{folder}/{name}.log", cwd=folder)

    subprocess.run(["openssl", "genrsa", "-out", f"{folder}/key", "2048"], check=True, capture_output=True)
    with open(f"{folder}/tokens", "w") as tokens:
        tokens.write("secret,admin,1,system:masters\n")
    peer = f"http://127.0.0.1:{PORT + 2}"
    yield begin(
        "etcd", "--data-dir=etcd", "--unsafe-no-fsync", f"--listen-client-urls={ETCD}", f"--advertise-client-urls={ETCD}",
        f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}",
    )
    yield begin(
        "kube-apiserver", f"--etcd-servers={ETCD}", f"--secure-port={PORT + 1}", "--bind-address=127.0.0.1",
        "--cert-dir=certificates", "--token-auth-file=tokens", "--authorization-mode=AlwaysAllow",
        "--service-account-key-file=key", "--service-account-signing-key-file=key",
        "--service-account-issuer=https://localhost", "--service-cluster-ip-range=10.0.0.0/24",
        # Making its rules takes longer than everything else.
        "--runtime-config=rbac.authorization.k8s.io/v1=false",
        # The cache needs a newer etcd than Debian's.
        "--watch-cache=false",
    )
    config = {
        "apiVersion": "v1", "kind": "Config", "current-context": "it",
        "clusters": [{"name": "it", "cluster": {"server": API, "insecure-skip-tls-verify": True}}],
        "users": [{"name": "it", "user": {"token": "secret"}}],
        "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
    }
    with open(f"{folder}/config", "w") as file:
        json.dump(config, file)
    wait_for("the API server", lambda: call("GET", "/readyz", read=lambda answer: answer.read() == b"ok"))
    controllers = "statefulset,disruption,endpointslice,serviceaccount"
    yield begin(
        "kube-controller-manager", "--kubeconfig=config", "--leader-elect=false", "--secure-port=0",
        f"--controllers={controllers}",
    )


def pods():
    return call("GET", f"{CORE}/pods?labelSelector=app%3Dchronik")["items"]


def report(pod, number, is_ready):
    """What a kubelet reports of a pod whose container runs."""
    ready = "True" if is_ready else "False"
    status = {
        "phase": "Running",
        "podIP": f"10.1.0.{number + 1}",
        "podIPs": [{"ip": f"10.1.0.{number + 1}"}],
        "conditions": [{"type": "Ready", "status": ready, "lastTransitionTime": "2020-01-01T00:00:00Z"}],
    }
    path = f"{CORE}/pods/{pod['metadata']['name']}/status"
    call("PATCH", path, {"status": status}, "application/merge-patch+json")


def check_restricted(template):
    """The namespace enforces the level `restricted`, also for the seccomp profile that the manifest's comment offers."""
    labels = {"pod-security.kubernetes.io/enforce": "restricted"}
    wait_for("the namespace", lambda: call("PATCH", CORE, {"metadata": {"labels": labels}}, "application/merge-patch+json"))

    def refusal(profile):
        spec = {**template["spec"], "volumes": [{"name": "data", "emptyDir": {}}]}
        spec["securityContext"] = {**spec["securityContext"], "seccompProfile": profile}
        try:
            call("POST", f"{CORE}/pods?dryRun=All", {"metadata": {"name": "trial"}, "spec": spec})
        except OSError as error:
            return str(error)
        return ""

    wait_for("the refusal of an unconfined pod", lambda: "violates PodSecurity" in refusal({"type": "Unconfined"}))
    with open(MANIFEST) as file:
        offered = yaml.safe_load(re.search(r"# +seccompProfile: (.*)", file.read())[1])
    for profile in [template["spec"]["securityContext"]["seccompProfile"], offered]:
        assert not refusal(profile), refusal(profile)


def check_manifest():
    with open(MANIFEST) as file:
        parts = list(yaml.safe_load_all(file))
    check_restricted(next(part for part in parts if part["kind"] == "StatefulSet")["spec"]["template"])
    for part in parts:
        name = part["metadata"]["name"]
        # Unknown fields are errors, as with `kubectl apply --validate=strict`.
        options = "fieldManager=test&fieldValidation=Strict"
        call("PATCH", f"{GROUPS[part['kind']]}/{name}?{options}", part, "application/apply-patch+yaml")

    # All start at once: none waits until the one before is ready.
    made = wait_for("three pods", lambda: len(pods()) == 3 and pods())
    made.sort(key=lambda pod: pod["metadata"]["name"])
    names = [(pod["spec"]["hostname"], pod["spec"]["subdomain"]) for pod in made]
    assert names == [(f"chronik-{number}", "chronik") for number in range(3)], names

    # Pods that are not ready yet can find each other.
    for number, pod in enumerate(made):
        report(pod, number, is_ready=False)

    def published():
        slices = call("GET", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices")["items"]
        slices = [it for it in slices if it["metadata"]["labels"].get("kubernetes.io/service-name") == "chronik"]
        ends = [end for it in slices for end in it["endpoints"] or []]
        ports = {port["name"]: port["port"] for it in slices for port in it["ports"] or []}
        return len(ends) == 3 and (ends, ports)

    ends, ports = wait_for("the addresses of three pods", published)
    assert all(end["conditions"]["ready"] for end in ends), ends
    assert sorted(end["hostname"] for end in ends) == ["chronik-0", "chronik-1", "chronik-2"], ends
    assert ports == {"kafka": 9092, "chronik-raft": 9093, "metrics": 9404}, ports

    # One broker at a time may be taken away.
    for number, pod in enumerate(made):
        report(pod, number, is_ready=True)
    budget = f"{GROUPS['PodDisruptionBudget']}/chronik"
    allowed = wait_for("a budget", lambda: call("GET", budget)["status"].get("disruptionsAllowed"))
    assert allowed == 1, allowed
    print("3 pods, 3 names, 1 at a time")


def main():
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as processes:
        try:
            for process in begin_servers(folder):
                processes.enter_context(process)
            check_manifest()
        except BaseException:
            show_logs(folder)
            raise


main()
