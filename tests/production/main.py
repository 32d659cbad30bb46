"""Builds the production cluster and runs the selected checks on it. run.sh starts this."""

import argparse
import importlib
import shutil
import sys
import time
import traceback
from pathlib import Path

import exempt
import hosts
import kinds
import manual
import production
from checks import CHECKS
from harness import equal, ok, show_logs

# From those that only read to those that destroy nodes. The import in two_clusters needs an empty schema registry.
MODULES = ["monitoring", "records", "dead_letters", "access", "settings", "two_clusters", "definitions", "restarts", "node_tls", "securing", "certificates", "passwords", "replicas", "recovery"]


def main():
    for module in MODULES:
        importlib.import_module(f"checks.{module}")
    parser = argparse.ArgumentParser("tests/production/run.sh")
    parser.add_argument("binary")
    parser.add_argument("checks", nargs="*")
    parser.add_argument("--last-release", type=lambda path: Path(path).resolve(), help="the binary of node 2")
    parser.add_argument("--logs", help="a directory that gets the logs of all nodes and commands")
    parser.add_argument("--list", action="store_true", help="print the checks and their recipes")
    options = parser.parse_intermixed_args()
    if unknown := set(options.checks) - {name for it in CHECKS for name in it.names}:
        parser.error(f"there is no check {unknown}: --list prints the names")
    exempt.verify({*production.RECIPES, *(name for it in CHECKS for name in (*it.recipes, *it.scripts))})
    selected = [it for it in CHECKS if not options.checks or set(it.names) & set(options.checks)]
    if options.list:
        for it in selected:
            print(*it.names, "-", "; ".join([*it.recipes, *it.scripts]))
        return True
    try:
        start = time.monotonic()
        cluster = production.Production(hosts.create(options.binary), options.last_release)
        cluster.kinds = kinds.create(cluster)
        kinds.verify(cluster)
        ok(f"the cluster has every kind of topic ({time.monotonic() - start:.0f} s)")
        results = [passes(cluster, it) for it in selected if it.mixed or not options.last_release]
        print(f"production: {sum(results)} passed, {results.count(False)} failed, {len(selected) - len(results)} need equal releases")
        return results and all(results)
    finally:
        if options.logs:
            Path(options.logs).mkdir(exist_ok=True)
            for log in hosts.WORK.glob("*.log"):
                shutil.copy(log, options.logs)


def passes(cluster, check):
    start, shell, name = time.monotonic(), cluster.shell(), " ".join(check.names)
    try:
        recipes = [manual.Recipe(it, shell) for it in check.recipes]
        check(cluster, *recipes)
        equal([command for it in recipes for command in it.left], [], "commands that were not run")
        kinds.verify(cluster)
        ok(f"{name} ({time.monotonic() - start:.0f} s)")
        return True
    except Exception:  # noqa: BLE001
        print(f"FAIL  {name}\n{traceback.format_exc()}", flush=True)
        show_logs(hosts.WORK, "node*.log")
        return False
    finally:
        clean(cluster)


def clean(cluster):
    cluster.hosts["kafka1"].erase()
    # A check that has failed may have left a node down.
    for node in (cluster.nodes[it] for it in (1, 2, 3) if not cluster.nodes[it].is_running()):
        node.start()
        node.await_health("ready")
    for noun in ("topic", "group", "user"):
        names = {it["name"] for it in cluster.ask(f"{noun} list")[f"{noun}s"] if not it["name"].startswith("_")}
        names -= {*cluster.kinds, "admin", "app"}
        if names:
            cluster.ask(f"{noun} delete {' '.join(names)}")
        for user in names if noun == "user" else ():
            cluster.run(f"chronik-server acl delete --principal {user} --yes", code=None)


sys.exit(0 if main() else 1)
