"""Runs one plan in its own process, and prints the result as one line of JSON."""

import argparse
import json
import os
import resource
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
from checks import Checks
from cluster import Cluster, RuleBroken
from faults import Faults


def play(cluster):
    """Starts the cluster, injects the planned faults and runs the checks; returns the violations."""
    checks = Checks(cluster)
    faults = Faults(cluster, checks.quorum)
    try:
        cluster.set_up()
        cluster.start_clients()
        checks.health.watch()
        if cluster.timers:
            cluster.shorten_internal_timers(lambda: checks.quorum.metadata.topics)
        faults.schedule()
        cluster.wait(cluster.plan["seconds"])
        faults.end()
        checks.judge()
    except RuleBroken:
        pass
    return cluster.history.violations


def tell_messages(run):
    for process in run.machines.processes:
        print(f"== {process.name}\n{process.messages()}", file=sys.stderr)


def processor_time():
    """Returns the CPU seconds used by this process and its terminated children."""
    return sum(sum(resource.getrusage(who)[:2])
               for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN))


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--plan", required=True)
    parser.add_argument("--millrace", required=True)
    parser.add_argument("--client", required=True)
    parser.add_argument("--machines", required=True)
    parser.add_argument("--core", type=int)
    parser.add_argument("--trace")
    parser.add_argument("--verbose", action="store_true")
    parser.add_argument("--planted", help="the name of a bug in planted.py")
    options = parser.parse_args()
    plan = json.loads(options.plan)
    begin = time.monotonic()
    run = Cluster(
        plan, options,
        (lambda line: print(line, file=sys.stderr)) if options.verbose else lambda line: None)
    try:
        violations = play(run)
        if options.verbose:
            tell_messages(run)
        run.machines.end()
        print(json.dumps({
            "seed": plan["seed"], "violations": violations, "seconds": run.machines.now,
            "real": round(time.monotonic() - begin, 2), "processor": round(processor_time(), 2),
            "hash": f"{run.machines.library.runHash():016x}",
            "records": len(run.history.written), "faults": len(plan["faults"]),
            "switches": run.machines.library.switchCount()}))
    finally:
        run.machines.end()


main()
