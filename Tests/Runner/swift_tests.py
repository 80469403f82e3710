"""Finds and runs the tests that are written with Swift Testing.

A test's id has the form `RaftTests.VoterChangeTests/name(label:)/File.swift:12:6`. Results are read from Swift
Testing's JSON event stream, version 0.
"""

import json
import os
import re
import shlex
import subprocess

from jobs import LOGS, ROOT, Failure, Job

BINARY = ROOT / ".build/tests/debug/millracePackageTests.xctest"

_TYPE = re.compile(r"(?:^|\s)(?:struct|class|enum|actor|extension) ([\w.]+)[^=]*\{$")
_FUNCTION = re.compile(r"\bfunc (\w+)\(([^)]*)\)")


def module_of(test):
    return test.split(".")[0]


def without_location(test):
    return re.sub(r"/[^/]+\.swift:\d+:\d+$", "", test)


def scan(source, module, file_name):
    """The ids of the tests in formatted Swift source. They decide what is built, before the binary can list them."""
    tests, types = [], []
    lines = source.splitlines()
    for number, line in enumerate(lines):
        text = line.strip()
        if not text or text.startswith(("//", "#")):
            continue
        indent = len(line) - len(line.lstrip())
        types = [(level, name) for level, name in types if level < indent]
        if found := _TYPE.search(text):
            types.append((indent, found[1].replace(".", "/")))
        elif text.startswith("@Test") and (found := _FUNCTION.search(" ".join(lines[number:]))):
            labels = "".join(f"{label}:" for label in re.findall(r"(?:^|,)\s*(\w+)(?: \w+)?:", found[2]))
            path = "".join(f"{name}/" for _, name in types)
            tests.append(f"{module}.{path}{found[1]}({labels})/{file_name}:{number + 1}:{indent + 2}")
    return tests


def scan_all():
    return [
        test for module in sorted(ROOT.glob("Tests/*Tests")) for path in sorted(module.rglob("*.swift"))
        for test in scan(path.read_text(errors="replace"), module.name, path.name)]


def read_records(path):
    """The records of an event stream. A crash may have truncated the last line."""
    records = []
    for line in path.read_text(errors="replace").splitlines() if path.exists() else []:
        try:
            records.append(json.loads(line))
        except json.JSONDecodeError:
            pass
    return records


def _command(events):
    """The command that runs the tests. Deletes the events of an earlier run, which must not be taken for its own."""
    events.unlink(missing_ok=True)
    return [
        str(BINARY), "--testing-library", "swift-testing", "--event-stream-version", "0",
        "--event-stream-output-path", str(events)]


def list_built():
    """The ids of all tests in the debug build."""
    events = LOGS / "list.jsonl"
    subprocess.run([*_command(events), "--list-tests"], check=True, stdout=subprocess.DEVNULL, timeout=300)
    return sorted(it["payload"]["id"] for it in read_records(events) if it["payload"].get("kind") == "function")


def repeat_command(pattern):
    variables = [f"{name}={shlex.quote(os.environ[name])} " for name in ("LONG", "SEED", "SEEDS") if name in os.environ]
    return f"{''.join(variables)}Deploy/test --filter {shlex.quote(pattern)}"


class SwiftTests(Job):
    """Runs some tests in one process."""

    def __init__(self, name, tests, all_tests, **options):
        """`tests` are the ids to run, all of one module. `all_tests` are those that the binary has."""
        super().__init__(name, [], **options)
        self.tests = tests
        self.events = self.log.with_suffix(".jsonl")
        # A pattern for each test would take seconds to match.
        prefix = os.path.commonprefix(tests)
        self.command = [*_command(self.events), "--filter", "^" + re.escape(prefix)]
        for test in sorted(set(all_tests) - set(tests)):
            if test.startswith(prefix):
                self.command += ["--skip", "^" + re.escape(test) + "$"]
        self.repeat = repeat_command(prefix.split("(")[0].rstrip("./"))
        # Otherwise hundreds of tests start at once, and each waits for the others until its requests time out.
        self.environment = {"SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH": "8"} | self.environment

    def evaluate(self, problem):
        seen = {"testStarted": set(), "testEnded": set(), "testSkipped": set()}
        issues = {}
        for event in (it["payload"] for it in read_records(self.events) if it["kind"] == "event"):
            test = event.get("testID", self.name)
            if event["kind"] in seen:
                seen[event["kind"]].add(test)
            elif event["kind"] == "issueRecorded" and not event["issue"].get("isKnown"):
                issues.setdefault(test, []).append(self._describe(event))
        for test, reasons in issues.items():
            name = without_location(test)
            repeat = repeat_command(name.split("(")[0]) if test in self.tests else self.repeat
            # A cluster test records the nodes' logs before it throws its error.
            reason = next((it for it in reasons if "Issue recorded" not in it), reasons[0])
            self.failures.append(Failure(name, reason, repeat, self.log))

        skipped = {test for test in self.tests if any(test.startswith(it + "/") or test == it for it in seen["testSkipped"])}
        ended = (seen["testEnded"] & set(self.tests)) - skipped
        self.passed, self.skipped = len(ended - issues.keys()), len(skipped)
        if unfinished := set(self.tests) - ended - skipped:
            running = sorted(without_location(it).split("/")[-1] for it in unfinished & seen["testStarted"])
            problem = f"{problem or 'exit code 0'}; {len(unfinished)} of {len(self.tests)} tests did not finish"
            problem += f"; running: {', '.join(running[:8])}" if running else ""
        elif issues:
            return
        if problem:
            self.failures.append(Failure(self.name, problem, self.repeat, self.log))

    @staticmethod
    def _describe(event):
        location = event["issue"].get("sourceLocation") or {}
        place = f"{location['fileID']}:{location['line']}: " if location else ""
        text = "; ".join(message["text"] for message in event.get("messages", []))
        return place + " ".join(text.split())[:300]

    def excerpt(self):
        lines = [line[:500] for line in self.lines() if not line.startswith(("◇", "✔"))]
        # A crash report starts with its cause.
        return "\n".join(lines if len(lines) <= 160 else [*lines[:100], "...", *lines[-60:]])
