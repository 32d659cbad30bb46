"""Compares what Apache Kafka and this broker show to clients while one of three nodes fails and returns (see recorder.py).

    faults.py DIRECTORY KAFKA_JARS BINARY        started by faults.sh

DIRECTORY gets each broker's recording (NAME.json) and its changes in readable form (NAME.txt). A recording that is already there is
used again. The timelines never match, so these properties are compared instead:

- Every kind of response that this broker gives, however briefly, is one that Kafka gives at some time.
- Once the cluster has settled, each node gives the same kind of response as its counterpart.
- Epochs and log ends go back only where they do in Kafka, and the steps of a fault take similar times.

Exit code 3 says that a busy machine may have caused the differences that ACCEPTED.md does not allow.
"""

import itertools
import json
import math
import statistics
import sys
from fnmatch import fnmatchcase
from pathlib import Path

from recorder import record

PROBE = ("node", "probe", "partition")
GOES_BACK = "goes back"


def kind(event):
    """The response without the numbers that differ from run to run."""
    words = [f"error {event['error']}" if isinstance(event["error"], int) else event["error"]]
    if "endpoints" in event and event["leader"] < 0:
        # Clients ignore a hint that names no leader.
        return words[0]
    if "leader" in event:
        leader, listed = event["leader"], event.get("brokers", event.get("endpoints"))
        words.append("no leader" if leader < 0 else "leader" if leader in listed else "leader without address")
    if "epoch" in event:
        words.append("epoch" if event["epoch"] >= 0 else "no epoch")
    return ", ".join(words)


def oddities(event):
    """The ways in which a Metadata response contradicts itself."""
    found = {
        "the leader is not in sync": event["leader"] >= 0 and event["leader"] not in event["isr"],
        "the leader is not a replica": event["leader"] >= 0 and event["leader"] not in event["replicas"],
        "an in-sync node is not a replica": set(event["isr"]) - set(event["replicas"]),
        "an offline replica is in sync": set(event["offline"]) & set(event["isr"]),
        "an offline replica is listed": set(event["offline"]) & set(event["brokers"]),
        "the controller is not listed": event["controller"] not in event["brokers"],
    }
    return [text for text, is_found in found.items() if is_found]


def place(run, event):
    step = run["name"] if event["at"] < run["marks"]["return"] else f"return after {run['name']}"
    return step, f"{'victim' if event['node'] == run['victim'] else 'survivor'}, {event['partition']}"


def kinds(runs):
    """Maps each probe and kind of response to the places where it occurs."""
    found = {}
    for run in runs:
        for event in run["events"]:
            for text in [kind(event), *(oddities(event) if "isr" in event else [])]:
                found.setdefault((event["probe"], text), set()).add(place(run, event))
    return found


def settled(run):
    """Each node's most frequent responses before the victim returns, and at the end. Survivors differ only in whether they lead."""
    found, marks = {}, run["marks"]
    for start, end in (marks["settled"], marks["return"]), (marks["whole"], math.inf):
        probes = {}
        for event in run["events"]:
            if start < event["at"] < end:
                probes.setdefault(tuple(map(event.get, PROBE)), []).append(event)
        for (node, probe, partition), events in probes.items():
            step, where = place(run, events[0])
            if statistics.mode(view.get("leader") for view in probes[node, "Metadata", partition]) == node:
                where = where.replace("survivor", "leader")
            texts = (kind(it) + (f", {len(it['brokers'])} brokers, {len(it['isr'])} in sync" if "isr" in it else "") for it in events)
            found.setdefault((step, f"settled: {where}, {probe}"), set()).add(statistics.mode(texts))
    return {key: " or ".join(sorted(texts)) for key, texts in found.items()}


def regressions(run):
    """Epochs that are lower than the same node has shown before, and log ends below a record that any node had acknowledged."""
    epochs, acknowledged = {}, {}
    for event in run["events"]:
        step, where = place(run, event)
        probe, records = tuple(map(event.get, PROBE)), acknowledged.setdefault(event["partition"], [])
        if "leader" in event:
            if event["epoch"] < epochs.get(probe, -1):
                yield step, f"{where}, {event['probe']}: the epoch"
            epochs[probe] = max(event["epoch"], epochs.get(probe, -1))
        if event["error"] == 0 and event["probe"] == "Produce":
            records.append(event)
        elif event["error"] == 0 and event["probe"] == "ListOffsets":
            earlier = next((record for record in reversed(records) if record["at"] < event["sent"]), None)
            if earlier and event["offset"] <= earlier["offset"]:
                yield step, f"{where}, ListOffsets: the log end"


def moments(run):
    """When clients could first see each step of the fault, in seconds after its start. A step that never came is infinitely late."""
    start, victim = run["marks"]["fault"], run["victim"]
    during = [event for event in run["events"] if start < event["at"] < run["marks"]["return"]]
    views = [event for event in during if "isr" in event and event["node"] != victim and event["partition"] == "three"]
    steps = {
        "new leader": [event for event in views if event["leader"] not in (victim, -1)],
        "unlisted": [event for event in views if victim not in event["brokers"]],
        "closed": [event for event in during if event["node"] == victim and event["error"] == "closed"],
    }
    return {name: events[0]["at"] - start if events else math.inf for name, events in steps.items()}


def write_gap(run, partition):
    """The longest time without an acknowledged record."""
    times = [event["at"] for event in run["events"] if (event["probe"], event["partition"], event["error"]) == ("Produce", partition, 0)]
    return max(later - earlier for earlier, later in itertools.pairwise(times))


def durations(run):
    """Each limit is far from Kafka's time: it closes about 2 s after the transfer, and detects a failure after 9 s."""
    at = moments(run)
    limits = {name: (seconds, 25) for name, seconds in at.items() if name != "closed"}
    limits |= {f"no writes to {partition}": (write_gap(run, partition), 25) for partition in ("three", "two-led", "two-followed")}
    if run["fault"] == "stop":
        limits["from new leader to closed"] = at["closed"] - at["new leader"], 1
        limits["from closed to unlisted"] = at["unlisted"] - at["closed"], 3
    return {(run["name"], f"time: {name}"): f"{'under' if took < limit else 'over'} {limit} s" for name, (took, limit) in limits.items()}


def differences(kafka, here):
    """Yields the step, the field, and what Kafka and this broker have shown."""
    known = kinds(kafka)
    for (probe, text), places in kinds(here).items():
        # What Kafka shows only for a partition with one replica excuses nothing for the others.
        is_usual = any(not where.endswith("one") for _, where in known.get((probe, text), []))
        for step, where in places:
            if not (is_usual or (where.endswith("one") and (probe, text) in known)):
                yield step, f"{where}, {probe}", "never", text
    for theirs, ours in zip(kafka, here, strict=True):
        yield from ((*key, "never", GOES_BACK) for key in set(regressions(ours)) - set(regressions(theirs)))
        expected, found = (settled(run) | durations(run) for run in (theirs, ours))
        for key in expected | found:
            if expected.get(key) != found.get(key):
                yield *key, expected.get(key, "absent"), found.get(key, "absent")


def accepted_rows():
    section = (Path(__file__).parent / "ACCEPTED.md").read_text().partition("\n## Node failures\n")[2]
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| ")][1:]
    assert all(len(row) == 5 for row in rows), "each row of ACCEPTED.md needs five cells, of which the last is the reason"
    return [[cell.strip("`") for cell in row[:4]] for row in rows]


def changes(run):
    yield f"== {run['name']}: node {run['victim']}, which returns at {run['marks']['return'] - run['marks']['fault']:.2f}\n"
    last = {}
    for event in run["events"]:
        probe = tuple(map(event.get, PROBE))
        state = " ".join(f"{key}={event[key]}" for key in event if key not in (*PROBE, "sent", "at", "offset", "id", "controller"))
        if last.get(probe) != state:
            yield "{:.2f} node {}, {}, {}: {}\n".format(event["at"] - run["marks"]["fault"], *probe, state)
        last[probe] = state


def recording(directory, name, program):
    file = Path(directory) / f"{name}.json"
    if not file.exists():
        # This is the namespace's own tmpfs, on which a busy disk cannot make writes time out.
        file.write_text(json.dumps(record(program, Path("/run") / name), default=str))
    runs = json.loads(file.read_text())
    file.with_suffix(".txt").write_text("".join(line for run in runs for line in changes(run)))
    for run in runs:
        print(f"{name}, {run['name']}:", ", ".join(f"{step} {at:.2f}" for step, at in moments(run).items() if at < math.inf), flush=True)
    return runs


def main(directory, jars, binary):
    here, kafka = recording(directory, "here", binary), recording(directory, "kafka", jars)
    rows, found, bad = accepted_rows(), sorted(differences(kafka, here)), []
    for difference in found:
        if not any(all(map(fnmatchcase, difference, row)) for row in rows):
            bad.append(difference)
            print(*difference, sep=" | ")
    print(f"faults: {len(found)} differences, {len(bad)} of them to be fixed or explained")
    return 1 if any(difference[3] == GOES_BACK for difference in bad) else 3 if bad else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
