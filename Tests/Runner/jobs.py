"""A job is one command with a log file. A stage is a list of jobs that starts when other stages have ended."""

import concurrent.futures
import contextlib
import os
import re
import shlex
import signal
import subprocess
import threading
import time
import uuid
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
LOGS = ROOT / ".build/test-logs"

_output_lock = threading.Lock()


def say(text):
    with _output_lock:
        print(text, flush=True)


def minutes(seconds):
    return f"{round(seconds) // 60}:{round(seconds) % 60:02}"


@dataclass
class Failure:
    what: str
    reason: str
    repeat: str
    log: Path | None = None


class Job:
    """Runs a command. All processes that it has started are killed when it ends or times out."""

    _running = set()
    # Reentrant, because a second signal can arrive while the handler of the first holds it.
    _lock = threading.RLock()
    is_interrupted = False

    def __init__(self, name, command, timeout=1800, wrapper=(), environment=None, repeat=None):
        """`wrapper` is a command such as `nice` that runs the job. `timeout` is in seconds; None for no limit."""
        self.name, self.command, self.timeout = name, list(command), timeout
        self.wrapper, self.environment = list(wrapper), environment or {}
        self.repeat = repeat or shlex.join(self.command)
        self.log = LOGS / (re.sub(r"\W+", "-", name).strip("-") + ".log")
        self.seconds = self.cpu_seconds = 0.0
        self.failures = []
        self.passed = self.skipped = 0

    def run(self):
        started = time.monotonic()
        problem = self._execute()
        self.seconds = time.monotonic() - started
        self.evaluate(problem)
        if self.failures and not Job.is_interrupted:
            say(f"--- {self.name} failed:\n{self.excerpt()}\n---")

    def evaluate(self, problem):
        """Records the result. `problem` says how the command failed, and is None if it succeeded."""
        if problem:
            self.failures.append(Failure(self.name, problem, self.repeat, self.log))
        else:
            self.passed = 1

    def lines(self):
        return self.log.read_text(errors="replace").splitlines()

    def excerpt(self):
        return "\n".join(line[:500] for line in self.lines()[-80:])

    def _execute(self):
        marker = uuid.uuid4().hex
        environment = os.environ | self.environment | {"MILLRACE_TEST_JOB": marker}
        with open(self.log, "wb") as log, Job._lock:
            if Job.is_interrupted:
                return "interrupted"
            try:
                process = subprocess.Popen(
                    self.wrapper + self.command, cwd=ROOT, env=environment, process_group=0,
                    stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT)
            except OSError as error:
                return f"could not start: {error}"
            Job._running.add(process.pid)
        timed_out = threading.Event()
        timer = threading.Timer(self.timeout, lambda: (timed_out.set(), Job._end(process.pid)))
        timer.daemon = True
        timer.start()
        _, status, usage = os.wait4(process.pid, 0)
        timer.cancel()
        process.returncode = code = os.waitstatus_to_exitcode(status)
        self.cpu_seconds = usage.ru_utime + usage.ru_stime
        with Job._lock:
            Job._running.discard(process.pid)
        Job._kill_marked(marker)
        if timed_out.is_set():
            return f"timed out after {minutes(self.timeout)}"
        if code and Job.is_interrupted:
            return "interrupted"
        if code < 0:
            return f"killed by signal {-code} ({signal.strsignal(-code)})"
        return f"exit code {code}" if code else None

    @staticmethod
    def _kill_marked(marker):
        """Kills the processes that have the marker in their environment.

        The process group would miss some: Foundation starts each process in a group of its own. A session for each
        job would make priorities ineffective where the kernel schedules by session (sched_autogroup).
        """
        for path in Path("/proc").iterdir():
            with contextlib.suppress(OSError):
                if path.name.isdigit() and marker.encode() in (path / "environ").read_bytes():
                    os.kill(int(path.name), signal.SIGKILL)

    @staticmethod
    def _signal(group, number):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(group, number)

    @staticmethod
    def _end(group):
        """Interrupts a process group so that it can clean up, and kills it after ten seconds."""
        Job._signal(group, signal.SIGINT)
        for _ in range(100):
            if group not in Job._running:
                return
            time.sleep(0.1)
        Job._signal(group, signal.SIGKILL)

    @staticmethod
    def interrupt_all():
        """Ends the running jobs, and lets no other start."""
        with Job._lock:
            Job.is_interrupted = True
            for group in Job._running:
                threading.Thread(target=Job._end, args=[group], daemon=True).start()


class Stage:
    """Starts once the stages in `needs` have passed and those in `after` have ended, with whatever result."""

    def __init__(self, name, jobs, needs=(), after=(), width=1):
        """`jobs` is a list, or a function that returns one when the stage starts. `width` jobs run at a time."""
        self.name, self._jobs, self.needs, self.after, self.width = name, jobs, list(needs), list(after), width
        self.jobs = []
        self.started = None
        self.seconds = 0.0
        self.not_run_because = None
        self.ended = threading.Event()
        self._errors = []

    @property
    def failures(self):
        return self._errors + [failure for job in self.jobs for failure in job.failures]

    @property
    def has_passed(self):
        return not self.failures and not self.not_run_because

    @property
    def is_running(self):
        return self.started is not None and not self.ended.is_set()

    @property
    def result(self):
        if self.not_run_because:
            return f"not run: {self.not_run_because}"
        return "FAILED" if self.failures else "passed"

    def run(self):
        try:
            for stage in self.needs + self.after:
                stage.ended.wait()
            if Job.is_interrupted:
                self.not_run_because = "interrupted"
            elif missing := [stage.name for stage in self.needs if not stage.has_passed]:
                self.not_run_because = "needs " + " and ".join(missing)
            else:
                self._run_jobs()
        # Other stages continue, and the summary must report this one as failed.
        except Exception as error:
            self._errors.append(Failure(self.name, f"{type(error).__name__}: {error}", "Deploy/test"))
        finally:
            self.ended.set()

    def _run_jobs(self):
        self.jobs = self._jobs() if callable(self._jobs) else self._jobs
        if not self.jobs:
            return
        self.started = time.monotonic()
        say(f"{self.name}: started")
        with concurrent.futures.ThreadPoolExecutor(self.width) as pool:
            list(pool.map(lambda job: Job.is_interrupted or job.run(), self.jobs))
        self.seconds = time.monotonic() - self.started
        if Job.is_interrupted:
            self.not_run_because = "interrupted"
        say(f"{self.name}: {self.result} in {minutes(self.seconds)}")


def run_stages(stages):
    """Runs all stages, each as early as it may, and names the running ones every minute."""
    started = reported = time.monotonic()
    for stage in stages:
        threading.Thread(target=stage.run, daemon=True).start()
    for stage in stages:
        while not stage.ended.wait(1):
            if time.monotonic() - reported >= 60:
                reported = time.monotonic()
                say(f"  {minutes(reported - started)}  " + ", ".join(_progress(it) for it in stages if it.is_running))
    return started


def _progress(stage):
    if len(stage.jobs) == 1:
        return stage.name
    return f"{stage.name} ({sum(job.seconds > 0 for job in stage.jobs)} of {len(stage.jobs)} done)"


def summary(stages, started):
    """The table of stages, every failure with the command that repeats it, and the counts."""
    stages = [stage for stage in stages if stage.jobs or not stage.has_passed]
    jobs = [job for stage in stages for job in stage.jobs]
    failures = [failure for stage in stages for failure in stage.failures]

    def row(name, start, seconds, cpu, result):
        return f"{name:22}{start:>7}{seconds:>7}{cpu:>7}  {result}".rstrip()

    def cpu(jobs):
        return minutes(sum(job.cpu_seconds for job in jobs))

    lines = ["", row("STAGE", "START", "TIME", "CPU", "RESULT")]
    for stage in stages:
        times = [minutes(stage.started - started), minutes(stage.seconds), cpu(stage.jobs)] if stage.started else "---"
        lines.append(row(stage.name, *times, stage.result))
    lines += [row("total", "", minutes(time.monotonic() - started), cpu(jobs), ""), ""]
    for failure in failures:
        lines += [f"FAILED {failure.what}", f"  {failure.reason}", f"  repeat: {failure.repeat}"]
        lines += [f"  log:    {os.path.relpath(failure.log, ROOT)}", ""] if failure.log else [""]
    lines.append(
        f"{sum(job.passed for job in jobs)} passed, {len(failures)} failed, {sum(job.skipped for job in jobs)} skipped")
    return "\n".join(lines)
