"""The growth check finds leaks, and only those: PYTHONPATH=perf python3 -m unittest soak.test_growth"""

import unittest
from collections.abc import Callable

from .cluster import NODES
from .growth import RESOURCES, Sample, findings

ROUNDS = 30


def judge(resource: str, node: int, tolerances: Callable[[int], float]) -> list[str]:
    """One series has this course over the seconds, and the others are constant."""
    samples = [
        Sample(second, second // 60, each, name, 100 + (kind.tolerance * tolerances(second) if (name, each) == (resource, node) else 0))
        for second in range(0, 60 * ROUNDS, 2)
        for each in NODES
        for name, kind in RESOURCES.items()
    ]
    return [finding.split(" keeps")[0] for finding in findings(samples, ROUNDS)]


class Growth(unittest.TestCase):
    def test_a_steady_leak_is_found_beneath_peaks(self) -> None:
        for resource in RESOURCES:
            self.assertEqual(judge(resource, 1, lambda second: second / 200 + 50 * (second % 60 < 30)), [f"node 1: {resource}"])

    def test_a_leak_that_begins_in_the_last_third_is_found(self) -> None:
        self.assertEqual(judge("memory", 1, lambda second: max(second - 1400, 0) / 50), ["node 1: memory"])

    def test_disk_use_counts_on_a_node_that_restarts(self) -> None:
        self.assertEqual(judge("disk", 3, lambda second: second / 200), ["node 3: disk"])

    def test_a_full_cache_a_sawtooth_and_a_dip_pass(self) -> None:
        self.assertEqual(judge("memory", 1, lambda second: min(second, 1200) / 10), [])
        self.assertEqual(judge("disk", 1, lambda second: second % 100), [])
        self.assertEqual(judge("disk", 1, lambda second: -10 * (1200 <= second < 1500)), [])
