"""Compares the output of `millrace cluster health` with the actual state of the simulation."""

import math
import re

# In seconds: how long a problem must have existed before the command starts, and the time between commands.
GRACE, INTERVAL = 3, 4
STRAYS = r"broker \d+: \d+ stray logs are quarantined; run `millrace topic restore` to list and restore them"


class Health:
    def __init__(self, cluster, quorum):
        self.cluster, self.quorum = cluster, quorum
        # By problem: since when it has existed continuously.
        self.since = {}
        # The running command and its start time.
        self.command, self.started = None, -math.inf

    def troubles(self):
        cluster, metadata = self.cluster, self.quorum.metadata
        members = {*cluster.brokers, *self.quorum.committed.voters}
        yield from (f"node {node} is down" for node in sorted(cluster.down & members))
        yield from (f"broker {node} is unreachable" for node in cluster.unreachable)
        for (topic, number), it in metadata.partitions.items():
            # A replica that is being added is expected to be out of sync.
            if it.leader < 0 or len(it.isr) < min(3, len(it.replicas)):
                yield f"partition {number} of {topic.hex()} has only {it.isr} in sync"

    def watch(self):
        """H1: the command never reports a healthy cluster if a problem lasted from before its start until its end."""
        now = self.cluster.now
        self.since = {it: self.since.get(it, now) for it in self.troubles()}
        if self.command and self.command.exit_code is not None:
            old = [it for it, since in self.since.items() if since <= self.started - GRACE]
            if old and "All is well" in "".join(self.command.said):
                self.cluster.fail("H1", f"health says that all is well, but {old[0]}")
            self.command = None
        if not self.command and now > self.started + INTERVAL and min(self.since.values(), default=now) <= now - GRACE:
            self.command, self.started = self.cluster.begin_command("cluster", "health"), now
        self.cluster.later(0.1, self.watch)

    def ask(self):
        command = self.cluster.begin_command("cluster", "health")
        self.cluster.finish([command], 60)
        return " ".join(command.said) or command.messages()

    def says_all_is_well(self):
        return "All is well" in self.ask()

    def false_alarm(self):
        """H2: after recovery, the command reports a healthy cluster."""
        text = self.ask()
        # A failed sync can destroy the file that names a log's topic. Only an operator deletes such a stray.
        if any(it["kind"] == "failed sync" for it in self.cluster.plan["faults"]) and re.fullmatch(STRAYS, text):
            return None
        if "All is well" not in text:
            return f"health still says: {text}"
