"""Checks the format, builds, and runs the tests. Continues after a failure, and ends with a summary.

The first phase computes: builds, tests without a clock, and simulations run together and keep all cores busy. The
second phase waits on the wall clock: tests with threads and sockets, real clusters and the console. It starts when
the first has ended, so that no timeout has to outlast a compiler. Logs are in .build/test-logs.
"""

import argparse
import fcntl
import functools
import itertools
import os
import re
import shutil
import signal
import subprocess
import sys

import swift_tests
from jobs import LOGS, ROOT, Job, Stage, run_stages, say, summary
from swift_tests import SwiftTests, module_of

PYTHON = ROOT / ".build/python/bin/python"

# Tests that only compute. Any other is assumed to wait on the wall clock, which is safe for a new module.
COMPUTING = re.compile(
    r"(Access|Configuration|Controller|Essentials|Groups|HTTP2|Identity|KafkaWire|Metadata|Raft|Records"
    r"|Replication|ShareGroups|Telemetry|Transactions)Tests\."
    r"|StorageTests\.(?!.*(GroupCommitTests|FlushTests|FileHandlesTests/slowDisk))"
    r"|MillraceTests\.\w*SimulationTests")


def succeeds(command):
    return bool(shutil.which(command[0])) and subprocess.run(command, capture_output=True).returncode == 0


def low_priority():
    """A wrapper that lowers a job's priority. With CAP_SYS_NICE, libdispatch's threads would raise it again."""
    drop = ["setpriv", "--bounding-set=-sys_nice", "--inh-caps=-sys_nice"]
    return [*(drop if succeeds([*drop, "true"]) else []), "nice", "-n", "10"]


@functools.cache
def network_namespace():
    """A wrapper that gives a job its own loopback ports; empty if this machine does not allow that."""
    unshare = ["unshare", "--net"] + (["--map-root-user"] if os.geteuid() else [])
    wrapper = [*unshare, "sh", "-c", 'PATH=$PATH:/usr/sbin ip link set lo up && exec "$@"', "sh"]
    return wrapper if succeeds([*wrapper, "true"]) else []


def is_cluster_test(test):
    return module_of(test) == "ClusterTests"


def is_network_test(test):
    return not COMPUTING.match(test) and not is_cluster_test(test)


class Plan:
    """The stages of one run."""

    def __init__(self, options):
        self.options = options
        self.is_whole = not options.filter and not options.skip
        scanned = swift_tests.scan_all()
        self.expected = expected = [test for test in scanned if self.is_selected(test)]
        if not expected:
            sys.exit("No test matches. Patterns are matched against ids such as " + scanned[0])
        self.timeout = None if "LONG" in os.environ or "SEEDS" in os.environ else 1200

        targets = [] if self.is_whole else sorted({module_of(test) for test in expected})
        # The release build ends with a chain of large modules that use one core. It therefore has priority, and the
        # debug build fills the cores that it leaves idle.
        debug = Stage("debug build", [Job("debug build", ["Deploy/build", "debug", *targets], None, low_priority())])
        self.stages = [debug]
        if any(map(is_cluster_test, expected)):
            release = Stage("release build", [Job("release build", ["Deploy/build", "release"], None)])
            self.clients = Stage("Python clients", [Job("Python clients", ["Tests/Runner/install-clients"])])
            self.stages = [self.clients, release, debug]
        else:
            release = None
        self.add("unit tests", self.unit_tests, needs=[debug], width=2)
        if self.is_whole:
            self.stages.insert(0, Stage("static checks", [
                Job("format", ["Tests/lint"]),
                Job("generated Kafka messages", ["Protocols/kafka/generate", "--check"]),
                Job("tests of the scripts", ["python3", "-m", "unittest", "discover", "-s", "Tests/Runner"])]))
            check = Job("type check", ["Tests/typecheck"], repeat="Deploy/build debug && Tests/typecheck")
            self.add("fuzzers, benchmarks", [check], needs=[debug])
            runs = [simulate("--seeds", "1-10"), simulate("--regressions")]
            self.add("simulated clusters", runs, needs=[debug, release])

        self.add_last("network tests", self.network_tests, needs=[debug])
        before_clusters = list(self.stages)
        if release:
            self.add_last("cluster tests", self.cluster_tests, needs=[debug, release], width=self.width())
        if self.is_whole:
            after = before_clusters if network_namespace() else self.stages
            self.add("console", [Job("console", ["Tests/Console/run"])], needs=[release, self.clients], after=after)
        if self.is_whole and options.long:
            self.add_long_stages(debug, release)

    def add(self, name, jobs, **options):
        self.stages.append(Stage(name, jobs, **options))

    def add_last(self, name, jobs, **options):
        """Adds a stage that starts when all stages so far have ended."""
        self.add(name, jobs, after=self.stages, **options)

    def add_long_stages(self, debug, release):
        runs = [["--seeds", "11-300"], ["--scenes"], ["--planted"]]
        self.add_last("long simulations", [simulate(*it, timeout=None) for it in runs], needs=[debug, release])
        benchmarks = ["swift", "build", "--package-path", "Tests/Benchmarks", "--configuration", "release"]
        self.add_last("benchmark build", [Job("benchmark build", benchmarks, None)])
        self.add_last("dependent package", [Job("dependent package", ["Tests/dependent-package"], None)])
        self.add_last("fuzzing", [Job("fuzzing", ["Tests/Fuzz/run", "--plain", "60"], None)])
        self.add_last("ThreadSanitizer", [Job("ThreadSanitizer", ["Tests/Sanitizer/run"], None)])

    def is_selected(self, test):
        is_wanted = not self.options.filter or any(it.search(test) for it in self.options.filter)
        return is_wanted and not any(it.search(test) for it in self.options.skip)

    def width(self):
        """How many clusters run at a time. Without network namespaces they could take each other's ports."""
        return self.options.jobs if network_namespace() else 1

    @functools.cached_property
    def all_tests(self):
        tests = swift_tests.list_built()
        if missing := set(map(module_of, self.expected)) - set(map(module_of, tests)):
            raise LookupError(f"the build has no tests of {', '.join(sorted(missing))}; add them to Package.swift")
        if not any(map(self.is_selected, tests)):
            raise LookupError("no test of the build matches")
        return tests

    @property
    def tests(self):
        return list(filter(self.is_selected, self.all_tests))

    def by_module(self, kind, is_included):
        return [
            SwiftTests(f"{module} ({kind})", list(tests), self.all_tests, timeout=self.timeout)
            for module, tests in itertools.groupby(filter(is_included, self.tests), module_of)]

    def unit_tests(self):
        return self.by_module("unit", COMPUTING.match)

    def network_tests(self):
        return self.by_module("network", is_network_test)

    def cluster_tests(self):
        # Without the clients, the tests that need them are skipped. The summary has the failed installation.
        environment = {"MILLRACE_TEST_PYTHON": str(PYTHON)} if self.clients.has_passed else {}
        suites = itertools.groupby(filter(is_cluster_test, self.tests), lambda test: test.split("(")[0].rsplit("/", 1)[0])
        return [
            SwiftTests(
                suite.split(".")[1], list(tests), self.all_tests, timeout=self.timeout,
                wrapper=network_namespace(), environment=environment)
            for suite, tests in suites]


def simulate(*arguments, timeout=1800):
    return Job(f"simulate {' '.join(arguments)}", ["Tests/simulate", *arguments], timeout)


def pattern(text):
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"not a regular expression: {error}")


def main():
    parser = argparse.ArgumentParser(
        prog="Deploy/test", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--filter", action="append", default=[], type=pattern, metavar="REGEX",
        help="run only the Swift tests whose id matches, such as RaftTests, and build only what they need")
    parser.add_argument(
        "--skip", action="append", default=[], type=pattern, metavar="REGEX",
        help="run only the Swift tests whose id does not match")
    parser.add_argument(
        "--long", action="store_true",
        help="ten times the seeds; in a whole run also planted bugs, the fuzzers and ThreadSanitizer (hours)")
    parser.add_argument(
        "--jobs", type=int, choices=range(1, 17), default=4, metavar="N",
        help="how many suites of cluster tests run at a time (default: %(default)s)")
    options = parser.parse_args()
    if options.long:
        os.environ["LONG"] = "1"
    os.environ["MILLRACE_TEST_BINARY"] = str(ROOT / ".build/release/millrace")
    plan = Plan(options)

    LOGS.mkdir(parents=True, exist_ok=True)
    # Tests/one takes this lock, too: its build replaces the binary of the tests.
    with open(LOGS.with_suffix(".lock"), "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say("Waiting for another run of the tests in this clone")
            fcntl.flock(lock, fcntl.LOCK_EX)
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
            # Under nohup, SIGHUP stays ignored.
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, lambda *_: Job.interrupt_all())
        say(summary(plan.stages, run_stages(plan.stages)))
    return 0 if all(stage.has_passed for stage in plan.stages) else 1


if __name__ == "__main__":
    sys.exit(main())
