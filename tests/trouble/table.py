"""Runs real clients through troubles, several runs at once, and prints what happened to their records. run.sh starts it.

It fails if a run breaks one of these rules:

- No client loses a record that was acknowledged with acks=all.
- An idempotent or transactional client never doubles or reorders an acknowledged record.
- Any other client has no lost, doubled, reordered or failed record while memory is ample, the leaders stay the same, and no disk
  delays a request for as long as its timeout. Java may still reorder records after a rejection for min.insync.replicas.
- Unless a disk is paused or saturated, no producer or consumer waits for 30 seconds.
- Every producer works again after the trouble.

It also fails if a leader changes in each of six or more runs of follower-disk. The follower must go on answering heartbeats, unless
its disk pauses during a commit of ext4's journal, which happens in some runs.
"""

import argparse
import concurrent.futures
import contextlib
import pickle
import subprocess
import sys
import tempfile
from pathlib import Path

import trial
from applications import CLIENTS, Cell
from cluster import TOPICS
from trial import MEMORY, Plan, Result
from troubles import TROUBLES

NAMESPACES = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
RUN_LIMIT_SECONDS = 900
LEGEND = "lost/doubled/reordered/failed"


def main() -> int:
    options = parse()
    plans = [
        Plan(name, seconds, memory)
        for name in options.troubles or TROUBLES
        for seconds in (options.pauses if TROUBLES[name].pauses else [0])
        for memory in options.memory
    ]
    results: list[Result] = []
    failures: list[str] = []
    with contextlib.ExitStack() as stack:
        root = options.keep or Path(stack.enter_context(tempfile.TemporaryDirectory()))
        root.mkdir(exist_ok=True)
        pool = concurrent.futures.ThreadPoolExecutor(options.jobs)
        stack.callback(pool.shutdown, wait=False, cancel_futures=True)
        runs = {pool.submit(run_apart, options.binary, plan, root): plan for plan in plans * options.rounds}
        for run in concurrent.futures.as_completed(runs):
            plan, result = runs[run], run.result()
            if isinstance(result, str):
                print(f"== {plan}: the run did not finish\n{result}", flush=True)
                failures.append(f"{plan}: the run did not finish")
            else:
                print(describe(result), flush=True)
                results.append(result)
                failures += [f"{plan}: {violation}" for violation in result.violations]
    stayed = [result.leaders_stayed for result in results if result.plan.trouble == "follower-disk"]
    if len(stayed) >= 6 and not any(stayed):
        failures.append("follower-disk: a leader has changed in every run")
    print(summarise(plans, results), *(f"FAIL  {failure}" for failure in failures), sep="\n")
    print(f"trouble: {len(runs)} runs, {len(failures)} failures")
    return 1 if failures else 0


def parse() -> argparse.Namespace:
    troubles = "troubles:\n" + "\n".join(f"  {name:16}{trouble.summary}" for name, trouble in TROUBLES.items())
    parser = argparse.ArgumentParser("run.sh", description=__doc__, epilog=troubles, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=lambda path: str(Path(path).resolve()))
    parser.add_argument("troubles", nargs="*", metavar="trouble", help="default: all")
    parser.add_argument("--pauses", nargs="+", type=positive, default=[12, 24, 45], metavar="SECONDS", help="default: 12 24 45")
    parser.add_argument("--memory", nargs="+", choices=MEMORY, default=list(MEMORY), help="request memory (default: both)")
    parser.add_argument("--rounds", type=positive, default=1, help="how often to repeat each run")
    parser.add_argument("--jobs", type=positive, default=4, help="runs at once (default: 4)")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="keep the logs there")
    options = parser.parse_args()
    if unknown := set(options.troubles) - set(TROUBLES):
        parser.error(f"there is no trouble {', '.join(sorted(unknown))}; choose from {', '.join(TROUBLES)}")
    return options


def positive(text: str) -> int:
    if (number := int(text)) < 1:
        raise ValueError(text)
    return number


def run_apart(binary: str, plan: Plan, root: Path) -> Result | str:
    """Returns the output of a run that has no result."""
    directory = Path(tempfile.mkdtemp(prefix=f"{plan.trouble}-{plan.pause_seconds}-{plan.memory}-", dir=root))
    command = [*NAMESPACES, sys.executable, __file__, "--run", binary, plan.trouble, str(plan.pause_seconds), plan.memory, str(directory)]
    with open(directory / "output", "w") as output:
        try:
            status = subprocess.run(command, stdout=output, stderr=output, timeout=RUN_LIMIT_SECONDS, check=False).returncode
        except subprocess.TimeoutExpired:
            return f"it took more than {RUN_LIMIT_SECONDS} s"
    result: Result | str = (directory / "output").read_text() if status else pickle.loads((directory / "result").read_bytes())
    return result


def run_here(binary: str, trouble: str, pause_seconds: str, memory: str, directory: str) -> None:
    result = trial.run(binary, Plan(trouble, int(pause_seconds), memory), Path(directory, "nodes"))
    Path(directory, "result").write_bytes(pickle.dumps(result))


def describe(result: Result) -> str:
    rows = [["client", "records", *(title for topic in TOPICS for title in (topic, "longest wait")), "errors"]]
    for name in CLIENTS:
        cells = [result.cells[topic][name] for topic in TOPICS]
        texts = [text for cell in cells for text in (counts([cell]), f"{cell.wait_seconds:.1f} s")]
        rows.append([name, str(cells[0].records), *texts, "; ".join(sorted({error for cell in cells for error in cell.errors}))])
    rows.append(["consumer", "", *(text for topic in TOPICS for text in ("", f"{result.consumer_wait_seconds[topic]:.1f} s")), ""])
    leaders = "the leaders stayed" if result.leaders_stayed else "a leader changed"
    memory = "memory ran out" if result.memory_ran_out else "memory sufficed"
    lines = [f"== {result.plan}: {leaders}, {memory} ({LEGEND})", align(rows)]
    if result.refusals:
        lines.append("NOT_ENOUGH_REPLICAS: " + ", ".join(f"{count} for {cause}" for cause, count in result.refusals.items()))
    return "\n".join([*lines, *(f"FAIL  {violation}" for violation in result.violations)])


def summarise(plans: list[Plan], results: list[Result]) -> str:
    rows = [["run", "leaders stayed", "records", *CLIENTS, "consumers' waits"]]
    for plan in plans:
        if rounds := [result for result in results if result.plan == plan]:
            stayed = f"{sum(result.leaders_stayed for result in rounds)} of {len(rounds)}"
            records = max(sum(cell.records for cells in result.cells.values() for cell in cells.values()) for result in rounds)
            cells = [counts(*([result.cells[topic][name] for topic in TOPICS] for result in rounds)) for name in CLIENTS]
            waits = ", ".join(f"{max(result.consumer_wait_seconds[topic] for result in rounds):.0f} s" for topic in TOPICS)
            rows.append([str(plan), stayed, str(records), *cells, waits])
    return f"== {LEGEND} in both topics, and the waits for the troubled and the healthy one; each is the highest of all rounds\n{align(rows)}"


def counts(*rounds: list[Cell]) -> str:
    """Adds up the cells of each round, and shows the highest sums."""
    highest = [max(sum(getattr(cell, kind) for cell in cells) for cells in rounds) for kind in LEGEND.split("/")]
    return "/".join(map(str, highest)) if any(highest) else "-"


def align(rows: list[list[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join("  ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)).rstrip() for row in rows)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--run"]:
        run_here(*sys.argv[2:])
    else:
        sys.exit(main())
