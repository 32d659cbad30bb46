"""What operators do with the chart and the Compose file, on real engines. Started by run.sh.

CHRONIK_TEST_ROUNDS says how often all pods are deleted (default: 3).
"""

import json
import os
import unittest
from concurrent.futures import ThreadPoolExecutor

import restarts
from launcher import show_logs, wait_until
from machine import (
    BINARY,
    DEPLOY,
    WORK,
    Failed,
    sh,
    start_docker,
    start_kubernetes,
    write,
)

SMALL = "resources.requests.cpu=100m,resources.requests.memory=256Mi,settings.wal_budget_bytes=64MiB,settings.disk_reserve_bytes=0"
# For the tests without clients that cache names.
NO_DELAY = "settings.address_change_leader_delay_ms=0"


def pods():
    return {pod["metadata"]["name"]: pod for pod in json.loads(sh("kubectl get pods -l app=chronik -o json"))["items"]}


def await_ready(count):
    def is_ready(pod):
        return "deletionTimestamp" not in pod["metadata"] and any(state["ready"] for state in pod["status"].get("containerStatuses", []))

    wait_until(f"{count} pods are ready", lambda: sh("sleep 1") or sum(map(is_ready, pods().values())) == count)
    sh(f"kubectl wait statefulset/chronik --for=jsonpath={{.status.readyReplicas}}={count}")


def cli(pod, line, given=""):
    return sh(f"kubectl exec -i chronik-{pod} -- chronik-server {line}", given)


def upgrade(values):
    return sh(f"helm upgrade --install --server-side=false chronik {DEPLOY}/helm --set {SMALL},{values}")


def evict(pod, namespace):
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
    return sh(f"kubectl create --raw '/api/v1/namespaces/{namespace}/pods/{pod}/eviction?dryRun=All' -f -", json.dumps(eviction))


class Chart(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        start_kubernetes()

    def install(self, values=NO_DELAY):
        self.namespace = self.id().split(".")[-1].replace("_", "-")
        sh(f"""kubectl create namespace {self.namespace} && kubectl config set-context --current --namespace={self.namespace}
            kubectl label namespace {self.namespace} pod-security.kubernetes.io/enforce=restricted""")
        # This would time out if the hooks waited for each other.
        self.addCleanup(sh, "helm uninstall chronik && kubectl wait pods -l app=chronik --for=delete --timeout=120s")
        self.addCleanup(sh, f"kubectl logs -l app=chronik --prefix --ignore-errors --tail=8 >{self.namespace}.log")
        upgrade(values)
        await_ready(3)
        cli(0, "topic create orders --partitions 6")
        self.produce()

    def produce(self):
        wait_until("a record is written", lambda: cli(0, "produce orders", "an order") or True, Failed)

    def test_no_pod_stops_while_another_is_cut_off(self):
        self.install()
        wait_until("a pod could be evicted", lambda: evict("chronik-1", self.namespace), Failed)
        address = pods()["chronik-0"]["status"]["podIP"]
        rules = f"for side in -s -d; do iptables %s FORWARD $side {address} -p tcp -m multiport --ports 9093 -j DROP; done"
        sh(rules % "-I")
        await_ready(2)
        sh("kubectl wait pdb/chronik --for=jsonpath={.status.disruptionsAllowed}=0")
        self.assertRaisesRegex(Failed, "disruption budget", evict, "chronik-1", self.namespace)
        self.assertRaisesRegex(Failed, "only 2 of 3 pods are ready", upgrade, "settings.log_retention_ms=3d")
        before = pods()["chronik-2"]["metadata"]["uid"]
        sh("kubectl rollout restart statefulset/chronik")
        wait_until("the pod waits", lambda: "wait for node 1" in sh("sleep 1; kubectl logs chronik-2"))
        sh("sleep 35")
        self.assertEqual(pods()["chronik-2"]["metadata"]["uid"], before)
        cli(2, "produce orders", "an order")
        sh(rules % "-D")
        sh("kubectl rollout status statefulset/chronik --timeout=400s")

    def test_only_decommissioned_pods_are_deleted(self):
        self.install()
        sh("kubectl scale statefulset/chronik --replicas=4")
        await_ready(4)
        self.assertRaisesRegex(Failed, "replicas-keeps-all-members", upgrade, NO_DELAY)
        self.assertIn("is still a member", sh("kubectl logs -l app=chronik-check"))
        # A node learns of its removal late, so the hook can find it still a member.
        with ThreadPoolExecutor() as pool:
            upgraded = pool.submit(upgrade, NO_DELAY)
            wait_until("the hook runs", lambda: upgraded.done() or "Running" in sh("sleep 1; kubectl get pods -l app=chronik-check"))
            cli(0, "cluster remove 4")
            upgraded.result()
        wait_until("the pod is gone", lambda: len(pods()) == 3)

    def test_a_bad_setting_is_rolled_back(self):
        self.install()
        upgrade(f"{NO_DELAY},settings.log_retention_ms=soon")
        wait_until("a pod fails", lambda: "soon" in sh("sleep 1; kubectl logs chronik-2"), Failed)
        self.produce()
        sh("helm rollback chronik")
        await_ready(3)

    def test_all_pods_return_after_their_deletion(self):
        self.install()
        rounds = int(os.environ.get("CHRONIK_TEST_ROUNDS", "3"))
        for _ in range(rounds):
            sh("kubectl delete pods -l app=chronik --timeout=120s")
            await_ready(3)
            print(".", end="", flush=True)
        self.produce()
        self.assertGreaterEqual(cli(0, "consume orders --from-beginning --until-end").count("an order"), 2)

    def test_six_clients_work_during_an_upgrade(self):
        self.install("settings.log_retention_ms=2d")
        brokers = ",".join(f"{pod}.chronik.{self.namespace}.svc:9092" for pod in pods())
        applications = [restarts.Application(name, command, WORK, brokers) for name, command in restarts.commands(WORK).items()]
        for application in applications:
            self.enterContext(application.process)
        restarts.begin_counting(applications)
        upgrade("settings.log_retention_ms=3d")
        sh("kubectl rollout status statefulset/chronik --timeout=900s")
        wait_until("all nodes lead", lambda: all(node["leads"] for node in json.loads(cli(0, "cluster status --output json; sleep 2"))["nodes"]))
        for application in applications:
            application.await_delivery(len(application.times))
            application.finish()
            print(application.summary(), flush=True)

    def test_the_manifest_is_restricted_with_both_seccomp_profiles(self):
        sh("kubectl label namespace default pod-security.kubernetes.io/warn=restricted")
        manifest = (DEPLOY / "kubernetes/chronik.yaml").read_text()
        apply = "kubectl apply --namespace=default --dry-run=server --warnings-as-errors -f -"
        for profile in "RuntimeDefault", "Localhost, localhostProfile: chronik.json":
            sh(apply, manifest.replace("RuntimeDefault", profile))
        self.assertRaisesRegex(Failed, "seccompProfile", sh, apply, manifest.replace("RuntimeDefault", "Unconfined"))


class Compose(unittest.TestCase):
    def test_commands_work_in_a_node_and_on_the_host(self):
        start_docker()
        small = {"environment": {"CHRONIK_WAL_BUDGET_BYTES": "64MiB"}}
        override = write("override.json", {"services": dict.fromkeys(["node1", "node2", "node3"], small)})
        compose = f"docker-compose -f {DEPLOY}/compose.yaml -f {override}"
        sh(f"{compose} up --wait --wait-timeout 120 node1 node2 node3")
        sh(f"{compose} exec -T node1 chronik-server produce orders", "an order")
        self.assertEqual(sh(f"{BINARY} consume orders --from-beginning --until-end -b localhost:29092"), "an order")


if not unittest.main(exit=False, warnings="ignore").result.wasSuccessful():
    show_logs(WORK)
    raise SystemExit(1)
