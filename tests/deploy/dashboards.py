#!/usr/bin/env python3
"""Checks the Grafana dashboards in deploy/grafana.

    dashboards.py rules                 what they must have: the rules of Grafana's dashboard-linter that apply,
                                        and those that keep clusters and other programs apart
    dashboards.py healthy PROMETHEUS    every query has data, and no red panel counts anything
    dashboards.py degraded PROMETHEUS   one of three nodes is down: the panels that must say so do

PROMETHEUS is the URL of one that has scraped a running cluster with topics, groups and clients for some seconds. A table
with `noValue` shows only what is wrong, so it is empty in a healthy cluster.

When you change a dashboard, run the linter itself too, where Go can fetch it:
    go run github.com/grafana/dashboard-linter@latest lint --strict deploy/grafana/health.json
"""

import json
import math
import pathlib
import re
import sys
import urllib.parse
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[2]
SOURCE = {"type": "prometheus", "uid": "$datasource"}
# What the stat panels count while one of three nodes is down; all others must show 0.
DEGRADED = {"Nodes that are missing", "Partitions that lack replicas"}

faults = []


def expect(condition, where, what):
    if not condition:
        faults.append(f"{where}: {what}")


def dashboards():
    # tests/clients/telemetry.sh checks the one whose series come from clients.
    files = sorted(it for it in (ROOT / "deploy/grafana").glob("*.json") if it.name != "clients.json")
    assert len(files) == 3, files
    return [(file.name, json.loads(file.read_text())) for file in files]


def targets(dashboard):
    """Every query with its panel."""
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            yield panel, target["expr"]


def metric_names():
    lines = (ROOT / "tests/golden/metrics.txt").read_text().splitlines()
    return {"up": "gauge"} | {line.split()[0]: line.split()[1] for line in lines}


def check_rules(name, dashboard):
    expect(dashboard["editable"] is False, name, "must not be editable")
    variables = {it["name"]: it for it in dashboard["templating"]["list"]}
    expect(variables["datasource"]["query"] == "prometheus", name, "needs a variable for the data source")
    for variable in ("job", "instance"):
        expect(variables[variable]["allValue"] == ".+", name, f"`All` of {variable} must match everything")
    for variable in variables.values():
        is_fresh = variable["type"] != "query" or variable["refresh"] == 2
        expect(is_fresh, name, f"{variable['name']} must be read again when the time range changes")
    ids = [panel["id"] for panel in dashboard["panels"]]
    expect(len(set(ids)) == len(ids), name, "two panels have the same id")
    for panel in dashboard["panels"]:
        where = f"{name}, {panel['title']}"
        if panel["type"] == "row":
            continue
        expect(panel["description"].endswith("."), where, "needs a description")
        expect(panel["datasource"] == SOURCE, where, "must use $datasource")
        expect(panel["targets"], where, "has no query")
        expect("unit" in panel["fieldConfig"]["defaults"], where, "needs a unit")
        for legend in (target["legendFormat"] for target in panel["targets"] if panel["type"] != "table"):
            expect(legend.startswith(("{{job}}", "{{instance}}")), where, "the legend must name the cluster or the node")
        for step in panel.get("transformations", []):
            expect("job" not in step["options"]["excludeByName"], where, "must show the cluster")
        if panel["type"] == "stat":
            colour = panel["fieldConfig"]["defaults"]["thresholds"]["steps"][0]["color"]
            expect(colour == "red", where, "must be red without data")
    names = metric_names()
    for panel, query in targets(dashboard):
        check_query(f"{name}, {panel['title']}", query, names)


def check_query(where, query, names):
    selectors = re.findall(r"([a-z_]+)\{([^}]*)\}(\[[^]]*\])?", query)
    expect(selectors, where, "selects no metric")
    for operator in re.findall(r"\b(sum|min|max|avg|count|group|topk|on)\b(?! by \(job| \(job) ?(?:by )?\(", query):
        expect(False, where, f"`{operator}` mixes clusters: keep the label job")
    for metric, labels, window in selectors:
        family = re.sub(r"_(bucket|sum|count)$", "", metric)
        kind = names.get(metric) or names.get(family)
        expect(kind, where, f"the broker has no metric {metric}")
        required = 'job=~"$job", instance=~"$instance"'
        expect(labels.startswith(required), where, f"{metric} needs {required}")
        is_ours = metric.startswith("chronik_") or 'job=~"chronik.*"' in labels or "chronik_build_info" in query
        expect(is_ours, where, f"other programs may export {metric} too")
        expect(window in ("", "[$__rate_interval]") or metric == "up", where, f"{metric} must use $__rate_interval")
        is_gauge = kind == "gauge"
        expect(is_gauge or window, where, f"{metric} only grows: use rate or increase")


def values(prometheus, query):
    found = series(prometheus, query)
    return found if isinstance(found, str) else [value for _, value in found]


def series(prometheus, query):
    """The labels and values of an instant query, with all variables at `All`."""
    query = query.replace("$__rate_interval", "15s")
    query = re.sub(r"\$\w+", ".+", query)
    url = f"{prometheus}/api/v1/query?" + urllib.parse.urlencode({"query": query})
    try:
        answer = json.load(urllib.request.urlopen(url, timeout=10))
    except urllib.error.HTTPError as error:
        return error.read().decode()
    return [(sample["metric"], float(sample["value"][1])) for sample in answer["data"]["result"]]


def check_data(name, dashboard, prometheus, is_healthy):
    for panel, query in targets(dashboard):
        where = f"{name}, {panel['title']}"
        found = values(prometheus, query)
        if isinstance(found, str):
            expect(False, where, found)
            continue
        shows_faults = panel["type"] == "table" and "noValue" in panel["fieldConfig"]["defaults"]
        if shows_faults:
            expect(bool(found) != is_healthy, where, f"{len(found)} series")
            continue
        expect(any(map(math.isfinite, found)), where, f"no data ({found}) from {query}")
        if panel["type"] == "stat":
            is_due = not is_healthy and panel["title"] in DEGRADED
            expect(found and (found[0] > 0 if is_due else found[0] == 0), where, f"shows {found}")


def check_variables(name, dashboard, prometheus):
    """The queries behind the lists of jobs, instances, groups and topics."""
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]).groups()
            found = values(prometheus, f"count by ({label}) ({selector})")
            expect(found and isinstance(found, list), name, f"${variable['name']} has no values")


def main():
    mode, *prometheus = sys.argv[1:] or ["--help"]
    if mode not in ("rules", "healthy", "degraded"):
        sys.exit(__doc__)
    queries = 0
    for name, dashboard in dashboards():
        queries += len(list(targets(dashboard)))
        if mode == "rules":
            check_rules(name, dashboard)
        else:
            check_variables(name, dashboard, prometheus[0])
            check_data(name, dashboard, prometheus[0], mode == "healthy")
    for fault in faults:
        print(fault)
    print(f"{mode}: {queries} queries, {len(faults)} faults")
    sys.exit(bool(faults))


if __name__ == "__main__":
    main()
