"""Checks the tables of Deploy/metrics.md against the declarations of the metrics; REWRITE=1 regenerates them."""

import os
import re
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "Deploy/metrics.md"
COMMAND = "REWRITE=1 python3 -m unittest Tests/Runner/test_metrics_page.py"
START = f"<!-- The rest of this page is generated: {COMMAND} -->\n"
FILES = [ROOT / "Sources/Telemetry/CallMeters.swift", ROOT / "Sources/NodeCore/Monitoring/NodeMetrics.swift"]
CONSTRUCTOR = r"\bMetric\.(counter|gauge|histogram)\("
DECLARATION = re.compile(r"((?:^ *//.*\n)*)^.*static let \w+ =\s+" + CONSTRUCTOR + r'((?:[\s,+]|"[^"]*")+)\)', re.M)


def row(comments, kind, arguments):
    name, *description = re.findall(r'"([^"]*)"', arguments)
    labels = [f"`{it}`" for line in re.findall(r"// Labels: (.+)", comments) for it in line.split(", ")]
    beans = [f"`{it}`" for it in re.findall(r"// Kafka: (.+)", comments)]
    return f"| `{name}` | {kind} | {', '.join(labels)} | {''.join(description)} | {', '.join(beans)} |\n"


def tables():
    """Returns a section for each MARK that has metrics."""
    text = ""
    for file in FILES:
        for section in file.read_text().split("// MARK: ")[1:]:
            if rows := [row(*it) for it in DECLARATION.findall(section)]:
                text += f"\n## {section.splitlines()[0]}\n\n| Metric | Type | Labels | Description | In Kafka |\n"
                text += "| --- | --- | --- | --- | --- |\n" + "".join(rows)
    return text


class MetricsPageTests(unittest.TestCase):
    maxDiff = None

    def test_page_is_up_to_date(self):
        expected = PAGE.read_text().partition(START)[0] + START + tables()
        if os.environ.get("REWRITE"):
            PAGE.write_text(expected)
        self.assertEqual(PAGE.read_text(), expected, f"run: {COMMAND}")

    def test_no_metric_is_left_out(self):
        sources = "".join(path.read_text() for path in ROOT.glob("Sources/**/*.swift"))
        names, listed = [name for _, name in re.findall(CONSTRUCTOR + r'\s*"(\w+)"', sources)], tables()
        self.assertGreater(len(names), 50)
        self.assertEqual([it for it in names if f"| `{it}` |" not in listed], [], "declare them in NodeMetrics")
