"""Tests of how Tests/simulate shortens a failing plan."""

import sys
import unittest
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent / "ClusterSimulation"))
from shrinking import shorten, symptom  # noqa: E402

WEDGE = "wedge: 120 s after the faults there is still Partition"
LEADERLESS = f"{WEDGE}(replicas=[13, 11, 12], isr=[], eligible=[11, 12], leader=-1)"
OUT_OF_SYNC = f"{WEDGE}(replicas=[11, 12, 13], isr=[11, 12], eligible=[], leader=11)"


class ShrinkingTests(unittest.TestCase):
    def test_another_failure_of_the_same_rule_does_not_count(self):
        def run(plan):
            count = len({2, 5} & set(plan["faults"]))
            return {"plan": plan, "violations": [[], [OUT_OF_SYNC], [LEADERLESS]][count]}

        self.assertEqual(shorten(run({"faults": list(range(8))}), run), {"faults": [2, 5]})

    def test_the_same_failure_on_other_brokers_counts(self):
        other = f"{WEDGE}(replicas=[12, 13, 14], isr=[14], eligible=[], leader=14)"
        self.assertEqual(symptom(other), symptom(OUT_OF_SYNC))

    def test_a_trap_is_known_by_its_reason(self):
        def trap(log, reason):
            return symptom(f"trap: broker 11 ended with 132: {log}\nLog.swift:9: Fatal error: {reason}")

        self.assertEqual(trap("leading", "no segment"), trap("following", "no segment"))
        self.assertNotEqual(trap("leading", "no segment"), trap("leading", "overflow"))
