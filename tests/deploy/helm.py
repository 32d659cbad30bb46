"""Checks what the chart renders.

    helm.py BINARY        helm and kubernetes-validate are on PATH
"""

import base64
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import yaml

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "dummy-key", "AWS_SECRET_ACCESS_KEY": "dummy-secret", "AWS_EC2_METADATA_DISABLED": "true"}
# The syntax of YAML, TOML, Helm, Kubernetes variables and env files.
TEXT = """"a": 'b' \\n #c --- {{ .Release.Name }} <no value> $(POD_NAME) $$ &d *e [f] é 🦀"""
# Without quotes, YAML reads these names as a boolean, null and numbers.
EVERY_VALUE = {
    "image": "a:1#{b}",
    "replicas": 5,
    "bootstrapExpect": 4,
    "resources": {"requests": {"cpu": 8, "memory": "9Gi"}, "limits": {"memory": "9Gi"}},
    "storage": {"size": "1.5Ti", "className": "no"},
    "tls": {"secret": "true", "nodeSecret": "null"},
    "bucket": {"name": "123", "endpoint": "http://a:1", "region": "off", "prefix": "1e3", "credentialsSecret": "1.0"},
    "serviceMonitor": {"enabled": True, "interval": "1m", "labels": {"release": TEXT}},
    "filesSecret": "007",
    "imagePullSecrets": [{"name": "yes"}],
    "serviceAccountName": "false",
    "nodeSelector": {"disk": TEXT},
    "tolerations": [{"key": "a", "value": TEXT + "\n---\nkind: Pod"}],
    "seccompProfile": {"type": "Localhost", "localhostProfile": TEXT},
    "priorityClassName": "n",
    "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": TEXT, "whenUnsatisfiable": "DoNotSchedule"}],
    "affinity": {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": TEXT}]}},
    "podSecurityContext": {"runAsUser": 0, "runAsNonRoot": False, "fsGroup": ""},
    "containerSecurityContext": {"readOnlyRootFilesystem": False},
    "extraEnvVars": [{"name": "A", "value": TEXT}],
    "extraEnvFrom": [{"configMapRef": {"name": "y"}}],
    "commonLabels": {"team": "1"},
    "commonAnnotations": {"note": TEXT},
    "podLabels": {"tier": "no"},
    "podAnnotations": {"pod": TEXT},
    "sasl": {"secret": "off", "superUser": "0"},
    "externalAccess": {"domain": "example.test", "annotations": {"balancer": TEXT}, "sourceRanges": ["10.0.0.0/8"]},
    "rackAwareness": True,
}
STRICT = {"securityProfile": "strict", "tls": {"secret": "server", "nodeSecret": "node"}, "sasl": {"secret": "users"}}
# Each error must name the value.
MISTAKES: list[tuple[dict[str, Any], str]] = [
    ({"replica": 5}, "replica"),
    ({"replicas": "three"}, "replicas"),
    ({"replicas": 1}, "replicas is below bootstrapExpect"),
    ({"image": {"tag": "1"}}, "image"),
    ({"resources": {"requests": {"cpu": None}}}, "cpu"),
    ({"storage": {"size": "100GB"}}, "size"),
    ({"tls": {"enabled": True}}, "enabled"),
    ({"tls": {"secret": "My Secret"}}, "secret"),
    ({"bucket": {"name": "s3://a"}}, "name"),
    ({"bucket": {"name": "a", "backend": "minio"}}, "backend"),
    ({"bucket": {"name": "a", "endpoint": "minio:9000"}}, "endpoint"),
    ({"bucket": {"name": "a", "prefix": "a\nb"}}, "prefix"),
    ({"bucket": {"credentialsSecret": "a"}}, "bucket.name is empty"),
    ({"serviceMonitor": {"enabled": "false"}}, "enabled"),
    ({"settings": {"rack": "a\nb = 1"}}, "rack"),
    ({"settings": {"a = 1 #": 1}}, "a = 1 #"),
    ({"settings": {"raft": {"trusted_network": True}}}, "raft"),
    ({"settings": {"data_dir": "/a"}}, "the chart determines settings.data_dir"),
    ({"extraEnvVars": [{"name": "CHRONIK_DATA_DIR", "value": "/a"}]}, "the chart determines CHRONIK_DATA_DIR"),
    ({"podLabels": {"app": "a"}}, "podLabels"),
    ({"rackAwareness": True, "settings": {"rack": "a"}}, "the chart determines settings.rack"),
    ({"sasl": {"secret": "a"}}, "set tls.nodeSecret"),
    ({"sasl": {"superUser": "a"}}, "sasl.secret is empty"),
    ({"externalAccess": {"type": "LoadBalancer"}}, "set externalAccess.domain"),
    ({"externalAccess": {"domain": "a"}}, "externalAccess.sourceRanges"),
    ({"externalAccess": {"domain": "a"}, "sasl": {"secret": "a"}, "tls": {"nodeSecret": "a"}}, "externalAccess.sourceRanges"),
    ({"externalAccess": {"domain": "a", "type": "NodePort"}}, "needs externalAccess.addresses"),
    ({"externalAccess": {"addresses": ["a:1", "a:2"]}}, "fewer entries than replicas"),
    ({"externalAccess": {"addresses": ["a:1", "a:1", "a:1"], "type": "ClusterIP"}}, "addresses"),
    ({"externalAccess": {"addresses": ["a:1", "b:1", "c:1"], "type": "NodePort"}}, "node ports must differ"),
    (STRICT | {"securityProfile": "default", "schemaRegistry": True}, "passwords in clear text"),
    ({"securityProfile": True}, "securityProfile"),
    ({"settings": {"security_profile": "strict"}}, "set securityProfile instead"),
    ({"settings": {"metrics_ssl_keystore_location": "/a"}}, "the chart determines settings.metrics_ssl_keystore_location"),
    (STRICT | {"sasl": {}}, "needs sasl.secret"),
    (STRICT | {"tls": {"nodeSecret": "a"}}, "needs tls.secret"),
    (STRICT | {"tls": {"secret": "a"}, "settings": {"raft.trusted_network": True}}, "needs tls.nodeSecret"),
    (STRICT | {"settings": {"acls_enabled": False}}, "acls_enabled = false"),
    (STRICT | {"settings": {"super_users": "User:a;User:ANONYMOUS"}}, "super_users"),
    (STRICT | {"settings": {"admin_port": 1}}, "the chart determines settings.admin_port"),
    (STRICT | {"extraEnvVars": [{"name": "CHRONIK_ALLOW_EVERYONE_IF_NO_ACL_FOUND", "value": "yes"}]}, "allow_everyone_if_no_acl_found"),
]


def template(values: dict[str, Any], release: str = "chronik", *flags: str, chart: Path = DEPLOY / "helm") -> subprocess.CompletedProcess[str]:
    command = ["helm", "template", release, str(chart), "--namespace=kafka", "--values=-", *flags]
    return subprocess.run(command, input=json.dumps(values, ensure_ascii=False), capture_output=True, text=True, check=False)


def template_beside(live: dict[str, Any], values: dict[str, Any], *flags: str) -> subprocess.CompletedProcess[str]:
    """Renders a copy of the chart in which `lookup` finds these objects, by their kind."""
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(DEPLOY / "helm", Path(folder, "chart"))
        for file in (chart / "templates").iterdir():
            file.write_text(re.sub(r'lookup "\S+" ("\w+") \S+ \S+', r"dig \1 dict .Values.global", file.read_text()))
        return template(values | {"global": live}, "chronik", *flags, chart=chart)


def replicas_check(before: dict[str, Any], values: dict[str, Any]) -> dict[str, Any]:
    """The hook of an upgrade from the values `before`, whose pods are all ready."""
    live = render(before)["StatefulSet"]
    live["status"] = dict.fromkeys(["replicas", "readyReplicas", "updatedReplicas"], live["spec"]["replicas"])
    done = template_beside({"StatefulSet": live}, values, "--is-upgrade", "--show-only=templates/upgrade.yaml")
    assert done.returncode == 0, done.stderr
    return yaml.safe_load(done.stdout)


def by_kind(text: str) -> dict[str, Any]:
    """The Services of single pods are listed under their names."""
    parts = [*yaml.safe_load_all(text)]
    found = {name if (name := it["metadata"]["name"]).endswith("-ext") else it["kind"]: it for it in parts}
    equal(len(found), len(parts))
    return found


def render(values: dict[str, Any], release: str = "chronik", *flags: str) -> dict[str, Any]:
    done = template(values, release, *flags)
    assert done.returncode == 0, done.stderr
    return by_kind(done.stdout)


def equal(found: object, expected: object) -> None:
    assert found == expected, f"\nfound    {found}\nexpected {expected}"


def validate(folder: Path, *parts: dict[str, Any]) -> None:
    (folder / "all.yaml").write_text(yaml.safe_dump_all(parts))
    subprocess.run(["kubernetes-validate", "--strict", "-k", "1.37", folder / "all.yaml"], check=True)


def check_default() -> None:
    manifest = (DEPLOY / "kubernetes/chronik.yaml").read_text()
    equal(render({}), by_kind(manifest))
    # The name of the release replaces that of the objects, and nothing else.
    renamed = manifest.replace("app: chronik", "app: 'on'").replace("chronik.$", "on.$")
    for key in ["name", "serviceName"]:
        renamed = renamed.replace(f"\n  {key}: chronik", f"\n  {key}: 'on'")
    equal(render({}, "on"), by_kind(renamed))
    equal(render({"fullnameOverride": "on"}), by_kind(renamed))
    # `helm upgrade --reuse-values` passes no default of a value that the installed chart lacks.
    required = json.loads((DEPLOY / "helm/values.schema.json").read_text())["required"]
    optional = yaml.safe_load((DEPLOY / "helm/values.yaml").read_text()).keys() - required
    equal(render(dict.fromkeys(optional)), by_kind(manifest))


def check_subchart(folder: Path) -> None:
    shutil.copytree(DEPLOY / "helm", folder / "shop/charts/chronik")
    dependency = {"name": "chronik", "version": "*", "condition": "chronik.enabled"}
    (folder / "shop/Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}))
    command = ["helm", "template", "shop", folder / "shop", "--set=chronik.enabled=true,chronik.fullnameOverride=chronik"]
    equal(by_kind(subprocess.check_output(command, text=True)), render({}))


def check_every_value(folder: Path) -> None:
    parts = render(EVERY_VALUE, "orders")
    monitor = parts.pop("ServiceMonitor")
    validate(folder, *parts.values())

    spec = parts["StatefulSet"]["spec"]
    pod, claim = spec["template"]["spec"], spec["volumeClaimTemplates"][0]["spec"]
    [container] = pod["containers"]
    found = {**spec, **pod, **pod["securityContext"], **container}
    for key in ["image", "replicas", "resources", "imagePullSecrets", "serviceAccountName", "nodeSelector", "tolerations", "seccompProfile"]:
        equal(found[key], EVERY_VALUE[key])
    for key in ["priorityClassName", "topologySpreadConstraints", "affinity"]:
        equal(pod[key], EVERY_VALUE[key])
    equal([found.get(it) for it in ["runAsUser", "runAsNonRoot", "fsGroup", "runAsGroup"]], [0, False, None, 10001])
    equal(container["securityContext"], {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": False, "capabilities": {"drop": ["ALL"]}})
    equal(container["env"][-1:], EVERY_VALUE["extraEnvVars"])
    for part in [*parts.values(), spec["template"]]:
        equal([part["metadata"]["labels"]["team"], part["metadata"]["annotations"]["note"]], ["1", TEXT])
    equal([spec["template"]["metadata"]["labels"]["tier"], spec["template"]["metadata"]["annotations"]["pod"]], ["no", TEXT])
    # Kubernetes rejects an upgrade that changes these.
    equal([spec["selector"]["matchLabels"], spec["volumeClaimTemplates"][0]["metadata"]["labels"]], [{"app": "orders"}] * 2)
    equal(parts["Job"]["spec"]["template"]["metadata"]["labels"]["app"], "orders-users")
    external = parts["orders-4-ext"]
    equal(external["metadata"]["annotations"], {"note": TEXT, "balancer": TEXT, "external-dns.alpha.kubernetes.io/hostname": "orders-4.example.test"})
    equal(external["spec"]["loadBalancerSourceRanges"], ["10.0.0.0/8"])
    assert "EXTERNAL://orders-4.example.test:9092" in parts["ConfigMap"]["data"]["orders-4.toml"]
    # Scaling restarts no pod.
    equal(render(EVERY_VALUE | {"replicas": 6}, "orders")["StatefulSet"]["spec"]["template"], spec["template"])
    assert {"name": "CHRONIK_BOOTSTRAP_EXPECT", "value": "4"} in container["env"], container["env"]
    equal({"size": claim["resources"]["requests"]["storage"], "className": claim["storageClassName"]}, EVERY_VALUE["storage"])
    equal(container["envFrom"], [{"secretRef": {"name": "1.0"}}, *EVERY_VALUE["extraEnvFrom"]])
    equal({it["secret"]["secretName"] for it in pod["volumes"] if "secret" in it}, {"true", "null", "007", "off"})

    equal(monitor["metadata"]["labels"], {"app": "orders", "team": "1", "release": TEXT})
    equal(monitor["spec"]["selector"]["matchLabels"] | {"team": "1"}, parts["Service"]["metadata"]["labels"])
    job = {"action": "replace", "targetLabel": "job", "replacement": "chronik/kafka/orders"}
    equal(monitor["spec"]["endpoints"], [{"port": "metrics", "interval": "1m", "relabelings": [job]}])


def check_settings(binary: str, folder: Path) -> None:
    settings = {"rack": TEXT, "cluster_name": "007", "log_retention_bytes": 10**12, "auto_create_topics_enable": False}
    parts = render({"settings": settings, "bucket": {"name": "123", "region": TEXT}})
    (folder / "chronik.toml").write_text(parts["ConfigMap"]["data"]["chronik.toml"])
    command = [binary, "config", "check", "--config=chronik.toml", "--output=json"]
    read = json.loads(subprocess.check_output(command, cwd=folder, env=CREDENTIALS))["settings"]
    bucket = {"object_store.backend": "s3", "object_store.bucket": "123", "object_store.region": TEXT}
    equal({it["name"]: it["value"] for it in read if "chronik.toml" in it["source"]}, settings | bucket)
    other = render({"settings": {"rack": "b"}})
    assert other["StatefulSet"] != parts["StatefulSet"], "a change of the settings does not restart the pods"


def check_schema_registry() -> None:
    parts = render({"schemaRegistry": True})
    equal(parts["ConfigMap"]["data"]["chronik.toml"].splitlines(), ['schema_registry_addr = "0.0.0.0"', "schema_registry_port = 8081"])
    assert {"name": "schemas", "port": 8081} in parts["Service"]["spec"]["ports"]
    [container] = parts["StatefulSet"]["spec"]["template"]["spec"]["containers"]
    [hosts] = [it["value"] for it in container["env"] if it["name"] == "CHRONIK_HTTP_HOSTS"]
    assert "chronik.$(POD_NAMESPACE).svc" in hosts.split(","), hosts


def check_strict(folder: Path) -> None:
    values = EVERY_VALUE | {"securityProfile": "strict", "serviceMonitor": {"enabled": True, "user": "1"}}
    parts = render(values)
    [endpoint] = parts.pop("ServiceMonitor")["spec"]["endpoints"]
    equal([endpoint["basicAuth"]["password"], endpoint["tlsConfig"]["ca"]["secret"]["name"]], [{"name": "off", "key": "1"}, "true"])
    # The hook signs in if the running pods are strict, whatever the new profile is.
    hooks = [replicas_check(before, after | {"replicas": 4}) for before, after in [(values, EVERY_VALUE), (EVERY_VALUE, values)]]
    equal(["volumes" in it["spec"]["template"]["spec"] for it in hooks], [True, False])
    validate(folder, *parts.values(), *hooks)


def check_node_name(binary: str, folder: Path) -> None:
    """Only a new strict installation needs a name of its own."""
    for name in ["node", "my-node"]:
        (certs := folder / name / "certs").mkdir(parents=True)
        (certs / "node.name").write_text(f"{name}.chronik.internal")
        subprocess.run([binary, "certs", "init"], cwd=certs.parent, check=True, capture_output=True)
        live = {"Secret": {"data": {"tls.crt": base64.b64encode((certs / "node.pem").read_bytes()).decode()}}}
        equal("a name of its own" in template_beside(live, STRICT).stderr, name == "node")
        equal(template_beside(live, STRICT, "--is-upgrade").returncode, 0)
        equal(template_beside(live, STRICT | {"securityProfile": "default"}).returncode, 0)


def check_mistakes() -> None:
    for done, named in [(template(values), named) for values, named in MISTAKES] + [(template({}, "a.b"), "release name")]:
        assert done.returncode == 1 and named in done.stderr, f"expected an error with {named!r}, found {done.stderr!r}"
    equal(render({"replicas": 2}, "chronik", "--is-upgrade")["StatefulSet"]["spec"]["replicas"], 2)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        check_default()
        check_subchart(Path(temporary))
        check_every_value(Path(temporary))
        check_settings(sys.argv[1], Path(temporary))
        check_schema_registry()
        check_strict(Path(temporary))
        check_node_name(sys.argv[1], Path(temporary))
        check_mistakes()
