"""Tests of the runner itself: a failure that it misses would make every other test worthless."""

import argparse
import contextlib
import io
import json
import os
import re
import tempfile
import time
import unittest
from pathlib import Path
from unittest import mock

import jobs
import swift_tests
from jobs import Job, Stage, run_stages, summary
from main import COMPUTING, Plan
from swift_tests import SwiftTests

FIRST = "RaftTests.VoteTests/first()/VoteTests.swift:3:6"
SECOND = "RaftTests.VoteTests/second(seed:)/VoteTests.swift:9:6"


class RunnerTest(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.object(jobs, "LOGS", self.directory))
        self.enterContext(mock.patch.dict("os.environ"))
        for name in "LONG", "SEED", "SEEDS":
            os.environ.pop(name, None)
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))


class StageTests(RunnerTest):
    def test_a_failure_stops_only_the_stages_that_need_it(self):
        build = Stage("build", [Job("broken", ["sh", "-c", "exit 3"]), Job("sound", ["true"])])
        dependent = Stage("dependent", [Job("never", ["true"])], needs=[build])
        later = Stage("later", [Job("missing", ["no-such-program"])], after=[build, dependent])
        stages = [build, dependent, later]
        text = summary(stages, run_stages(stages))
        self.assertEqual([it.result for it in stages], ["FAILED", "not run: needs build", "FAILED"])
        self.assertIn("FAILED broken\n  exit code 3\n  repeat: sh -c 'exit 3'", text)
        self.assertIn("FAILED missing\n  could not start", text)
        self.assertTrue(text.endswith("1 passed, 2 failed, 0 skipped"))

    def test_a_stage_that_cannot_list_its_jobs_fails(self):
        stage = Stage("listing", lambda: 1 / 0)
        self.assertIn("ZeroDivisionError", summary([stage], run_stages([stage])))
        self.assertFalse(stage.has_passed)

    def test_a_job_that_hangs_fails(self):
        job = Job("hang", ["sleep", "600"], timeout=0.1)
        job.run()
        self.assertIn("timed out", job.failures[0].reason)

    def test_a_job_leaves_no_process_behind(self):
        job = Job("parent", ["sh", "-c", "setsid sleep 600 & echo $!; sleep 0.2"])
        job.run()
        status = Path(f"/proc/{job.lines()[0]}/status")
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            for _ in range(600):
                if "zombie" in status.read_text():
                    return
                time.sleep(0.1)
            self.fail("the child still runs")


class ResultTests(RunnerTest):
    def evaluate(self, problem, *events):
        job = SwiftTests("RaftTests", [FIRST, SECOND], [FIRST, SECOND])
        lines = [
            json.dumps({"kind": "event", "payload": {"kind": kind, "testID": test, **(more[0] if more else {})}})
            for kind, test, *more in events]
        job.events.write_text("\n".join([*lines, '{"kind": "eve']))
        job.evaluate(problem)
        return job

    def test_a_failed_test_is_named_with_its_command(self):
        issue = {
            "issue": {"isKnown": False, "sourceLocation": {"fileID": "RaftTests/VoteTests.swift", "line": 11}},
            "messages": [{"text": "Expectation failed"}]}
        job = self.evaluate("exit code 1", ("testEnded", FIRST), ("issueRecorded", SECOND, issue), ("testEnded", SECOND))
        [failure] = job.failures
        self.assertEqual(job.passed, 1)
        self.assertEqual(failure.reason, "RaftTests/VoteTests.swift:11: Expectation failed")
        self.assertEqual(failure.repeat, "Deploy/test --filter RaftTests.VoteTests/second")

    def test_a_crash_names_the_tests_that_were_running(self):
        job = self.evaluate("killed by signal 4", ("testEnded", FIRST), ("testStarted", SECOND))
        self.assertEqual(
            job.failures[0].reason, "killed by signal 4; 1 of 2 tests did not finish; running: second(seed:)")

    def test_a_process_that_succeeds_without_running_its_tests_fails(self):
        self.assertIn("2 of 2 tests did not finish", self.evaluate(None).failures[0].reason)

    def test_a_process_that_fails_after_its_tests_fails(self):
        self.assertTrue(self.evaluate("exit code 1", ("testEnded", FIRST), ("testEnded", SECOND)).failures)

    def test_the_tests_of_a_skipped_suite_count_as_skipped(self):
        job = self.evaluate(None, ("testSkipped", "RaftTests.VoteTests"))
        self.assertEqual((job.failures, job.passed, job.skipped), ([], 0, 2))


class SelectionTests(RunnerTest):
    def commands(self, pattern):
        options = argparse.Namespace(filter=[re.compile(pattern)], skip=[], long=False, jobs=1)
        return [job.repeat for stage in Plan(options).stages if "build" in stage.name for job in stage._jobs]

    def test_ids_are_found_in_nested_suites(self):
        source = (
            "@Test func free() {}\n"
            "extension Outer {\n"
            "    @Suite(.serialized) struct Inner {\n"
            "        struct Helper {\n"
            "        }\n"
            "        @Test(arguments: [1])\n"
            "        func nested(\n"
            "            seed: Int, _ name: String\n"
            "        ) {}\n")
        self.assertEqual(
            swift_tests.scan(source, "M", "F.swift"),
            ["M.free()/F.swift:1:2", "M.Outer/Inner/nested(seed:_:)/F.swift:6:10"])

    def test_a_filter_builds_only_what_its_tests_need(self):
        self.assertEqual(self.commands("^(Raft|Storage)Tests"), ["Deploy/build debug RaftTests StorageTests"])
        self.assertEqual(self.commands("MainPathTests"), ["Deploy/build release", "Deploy/build debug ClusterTests"])

    def test_a_filter_that_matches_nothing_is_an_error(self):
        self.assertRaises(SystemExit, self.commands, "NoSuchSuite")

    def test_a_module_that_is_missing_from_the_build_is_a_failure(self):
        plan = Plan(argparse.Namespace(filter=[re.compile("^(Raft|Storage)Tests")], skip=[], long=False, jobs=1))
        with mock.patch.object(swift_tests, "list_built", lambda: [FIRST]):
            self.assertRaisesRegex(LookupError, "StorageTests", plan.unit_tests)

    def test_tests_with_threads_do_not_run_beside_the_compiler(self):
        self.assertTrue(COMPUTING.match(FIRST))
        self.assertFalse(COMPUTING.match("StorageTests.syncs()/GroupCommitTests.swift:1:2"))
        self.assertFalse(COMPUTING.match("NewModuleTests.anything()/File.swift:1:2"))
