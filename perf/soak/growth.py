"""Decides whether a resource still grows in the last third of a run.

The run has six windows of whole rounds, so each has the same faults. A window's level is the lower quartile of its samples:
a leak raises it, and the peaks of a fault or the teeth of retention do not. A resource grows if the level of the last window is
more than one tolerance above that of the fifth, and more than two above that of the fourth. So a cache that has filled
by the last third passes, and so does a dip.

A restart frees everything but disk space, so the other resources are judged only on the node that keeps running.
"""

import statistics
from typing import NamedTuple

from .cluster import NODES, WITNESS

WINDOWS = 6


class Sample(NamedTuple):
    seconds: float
    round: int
    node: int
    resource: str
    amount: float


class Resource(NamedTuple):
    unit: str
    # Half of it would find a slower leak, but mistake more noise for one. A longer run finds a slower leak too.
    tolerance: float
    nodes: list[int]


RESOURCES = {
    "memory": Resource("MiB", 8, [WITNESS]),
    "descriptors": Resource("", 8, [WITNESS]),
    "threads": Resource("", 2, [WITNESS]),
    "disk": Resource("MiB", 8, NODES),
}


def findings(samples: list[Sample], rounds: int) -> list[str]:
    found = []
    for name, resource in RESOURCES.items():
        for node in resource.nodes:
            own = [it for it in samples if (it.node, it.resource) == (node, name)]
            *_, fourth, fifth, last = (level([it.amount for it in own if it.round * WINDOWS // rounds == window]) for window in range(WINDOWS))
            if last - fifth > resource.tolerance and last - fourth > 2 * resource.tolerance:
                found.append(f"node {node}: {name} keeps growing: {fourth:.0f}, {fifth:.0f}, {last:.0f} {resource.unit}".strip())
    return found


def level(amounts: list[float]) -> float:
    return statistics.quantiles(amounts, n=4)[0]
