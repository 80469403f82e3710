"""Checks safety invariants throughout a run, and recovery after the faults have ended."""

import json
import math

from cluster import TABLE, TOPIC
from disks import Logs, keyed_records
from health import Health
from quorum import Quorum

MIN_ISR = 2
# Messages that a broker logs after a replay.
CORRUPT_JOURNAL, MISMATCHED_SEGMENT = "the journal is corrupt", "a segment does not match the journal"


class Checks:
    def __init__(self, cluster):
        self.cluster, self.history, self.fail = cluster, cluster.history, cluster.fail
        self.logs = Logs(cluster.machines, cluster.disks, cluster.journals)
        # The timeout for each recovery step, in seconds.
        self.patience = cluster.plan.get("patience", 120)
        self.quorum = Quorum(cluster)
        self.health = Health(cluster, self.quorum)
        # By partition: the highest offset that a client knows to be committed, and its value.
        self.committed = {}
        self.confirmed_topics = set()
        # By partition: its leader before the last metadata change.
        self.leaders = {}
        cluster.watch = self.watch
        self.check_notes()
        self.check_journals()

    # Safety checks

    def watch(self, lines):
        before = self.quorum.committed
        for node in self.cluster.machines.news():
            self.quorum.look_at(node)
        for word, *rest in lines:
            if word in ("sent", "read"):
                partition, offset, value = int(rest[0]), int(rest[1]), rest[2]
                if offset > self.committed.get(partition, (-1,))[0]:
                    self.committed[partition] = offset, value
                    self.check_held(partition, "acknowledged" if word == "sent" else "read")
        if self.quorum.committed is not before:
            for partition in self.committed:
                self.check_held(partition, "committed")
            self.check_leaders()
        for name, command in self.cluster.creations.items():
            if name not in self.confirmed_topics and command.exit_code == 0:
                self.confirmed_topics.add(name)
                self.quorum.expect_topic(name)
        for command in [it for it in self.cluster.removals if it.exit_code == 0]:
            self.quorum.expect_removal(*self.cluster.removals.pop(command))

    def check_held(self, partition, how):
        """P1, P3: a committed record is on enough disks, and on those of all replicas that could be elected."""
        offset, value = self.committed[partition]
        metadata, destroyed = self.quorum.metadata, self.cluster.destroyed
        holders = [
            node for node in self.cluster.brokers
            if self.logs.is_durable(node, f"{TOPIC}-{partition}", offset, value)]
        text = f"{value} was {how} at offset {offset} of partition {partition}"
        sent = self.history.sends[value][0]
        robbed = [node for node in self.cluster.brokers if destroyed.get(node, -math.inf) >= sent]
        if len({*holders, *robbed}) < MIN_ISR:
            self.fail("P1", f"{text}, but is only on the disks of {holders}")
        state = metadata.partition(TOPIC, partition)
        for node in state.isr + state.eligible if state else []:
            # The controller must know of a lost disk once the broker has re-registered and is unfenced. It cannot
            # detect a disk restored to an older state, and elects that replica only if no other has a better log.
            is_excused = node in destroyed and (
                destroyed[node] >= metadata.registered[node] or node in metadata.fenced
                or node in state.unproven)
            if node not in holders and not is_excused:
                self.fail("P3", f"{text}, but is not on the disk of {node} in {state}")

    def check_leaders(self):
        """C16: a broker that has been unreachable since it started takes no partition from another in-sync replica."""
        cluster, metadata = self.cluster, self.quorum.metadata
        for key, it in metadata.partitions.items():
            before = self.leaders.get(key)
            self.leaders[key] = it.leader
            since = cluster.unreachable.get(it.leader, math.inf)
            if before != it.leader and before in it.isr and metadata.registered.get(it.leader, 0) > since:
                self.fail("C16", f"broker {it.leader}, which no peer can reach, took {it} from {before}")

    def check_notes(self):
        """R7, R8: metadata that brokers have checkpointed as committed is on a majority and is never lost."""
        for node in self.cluster.brokers:
            note = self.cluster.machines.read(node, "/data/a/committed-metadata") or b""
            # The file starts with a version and a line count.
            if len(words := note.split()) >= 4:
                batch = self.quorum.batches.get((int(words[3]), int(words[2])))
                self.quorum.expect_committed(batch, f"broker {node} relies on {batch}")
        self.cluster.later(0.25, self.check_notes)

    def check_journals(self):
        for (node, _), journal in self.cluster.journals.items():
            journal.refresh()
            for rule, trouble in (("S18", journal.sync_trouble()), ("S19", journal.replay_trouble())):
                if trouble:
                    self.fail(rule, f"on broker {node}, {trouble}")
        self.cluster.later(0.1, self.check_journals)

    def check_replays(self):
        """S19, S20: a replay reports corruption if a durable frame is missing, and not after a mere crash."""
        cluster = self.cluster
        for node in cluster.brokers:
            messages = "".join(it.messages() for it in cluster.machines.processes if it.machine == node)
            if node in cluster.corrupt_journals and CORRUPT_JOURNAL not in messages:
                self.fail("S20", f"broker {node} did not report that its journal is corrupt")
            for rule, text in (("S20", CORRUPT_JOURNAL), ("S19", MISMATCHED_SEGMENT)):
                if text in messages and cluster.destroyed.get(node) != math.inf:
                    self.fail(rule, f"no file of broker {node} was corrupted, but it reported that {text}")

    # Recovery checks

    def judge(self):
        """Checks that the cluster recovers without intervention and that no acknowledged data is missing."""
        self.expect(self.partition_trouble)
        self.check_replays()
        self.judge_clients()
        self.expect(lambda: self.voter_trouble() or self.quorum_trouble())
        self.expect(self.topic_trouble, "R7")
        self.expect(self.folder_trouble, "B10")
        self.expect(self.recreation_trouble, "S19")
        self.expect(self.replica_trouble, "P6")
        self.expect(self.table_trouble, "P24")
        # Data loss remains a health finding until an operator acts.
        if not self.cluster.destroyed:
            self.expect(self.health.false_alarm, "H2")

    def expect(self, find_trouble, rule="wedge"):
        """Waits until `find_trouble` returns nothing; fails the run on timeout."""
        end = self.cluster.now + self.patience
        while trouble := find_trouble():
            if self.cluster.now > end:
                if rule == "wedge" and self.health.says_all_is_well() and find_trouble():
                    self.history.break_rule("H1", f"the health check passes, but {trouble}")
                self.fail(rule, f"{self.patience} s after the faults {trouble}")
            self.cluster.wait(0.5)

    def partition_trouble(self):
        for it in self.quorum.metadata.partitions.values():
            if it.leader < 0 or sorted(it.isr) != sorted(it.replicas):
                return f"there is still {it}"
        text = self.cluster.command("topic", "describe", TOPIC, "--output", "json", patience=20)
        if not text:
            return "the topic cannot be described"
        for it in json.loads(text)["partitions"]:
            if (it["leader"] is None or sorted(it["isr"]) != sorted(it["replicas"])
                    or len(it["replicas"]) < 3 or it["addingReplicas"]):
                return f"a partition is not in sync: {json.dumps(it)}"

    def voter_trouble(self):
        """R24: an operator can add every controller back as a voter, with its current disk."""
        for node, directory in self.cluster.directories.items():
            if self.quorum.committed.voters.get(node) != directory:
                self.cluster.command("quorum", "add-voter", self.cluster.voter(node))
                return f"controller {node} cannot be added as a voter"

    def quorum_trouble(self):
        for node, end in self.quorum.ends.items():
            if end is not self.quorum.newest:
                return f"controller {node} has {end}, but the leader has {self.quorum.newest}"

    def judge_clients(self):
        cluster, history = self.cluster, self.history
        producers = [client for name, client in cluster.clients.items() if name[0] in "pk"]
        if not cluster.finish(producers, self.patience):
            waiting = sorted(history.sends.keys() - history.written.keys())
            self.fail(
                "wedge", f"{len(waiting)} records are still not written, such as {waiting[:3]};"
                f" the producers exited with {[producer.exit_code for producer in producers]}")
        cluster.start_client("end", "read", partitions=cluster.plan["partitions"], end=1)
        if not cluster.finish([cluster.clients["end"]], 60):
            self.fail("wedge", "the topic cannot be read to its end")
        found = history.judge_end("end")
        if cluster.plan["members"]:
            cluster.wait_until(
                lambda: found.keys() <= history.read_by_group, min(60, self.patience), step=0.5)
            history.judge_group(found)
        if cluster.plan.get("once"):
            cluster.start_client("effects", "effects")
            values = set(found.values())
            self.expect(lambda: history.undone(values, history.effects, "have had no effect"), "T7")
            self.expect(lambda: history.undone(values, history.worked, "have reached no share consumer"), "G9")

    def deleted_topics(self):
        return [name for name, it in self.cluster.deletions.items() if it.exit_code == 0]

    def topic_trouble(self):
        if not self.confirmed_topics:
            return None
        listed = self.cluster.command("topic", "list", "--output", "json") or "[]"
        for name in sorted(self.confirmed_topics - self.cluster.deletions.keys()):
            if f'"{name}"' not in listed:
                return f"created topic {name} is missing"
        for name in self.deleted_topics():
            if f'"{name}"' in listed:
                return f"deleted topic {name} still exists"

    def folder_trouble(self):
        for node in self.cluster.brokers:
            for disk in self.cluster.disks[node]:
                for name in self.deleted_topics():
                    if f"{name}-0/" in self.cluster.machines.names(node, f"/data/{disk}"):
                        return f"broker {node} still has a log of the deleted topic {name}"

    def recreation_trouble(self):
        """S19: each replica of a recreated topic has its acknowledged records, and none of the deleted topic."""
        for topic, producer in self.cluster.recreations.items():
            sent = {line.split()[3].encode() for line in producer.said if line.startswith("!sent ")}
            for node in self.quorum.metadata.partition(topic, 0).replicas:
                # Injected corruption may not have been detected yet.
                if self.cluster.destroyed.get(node) == math.inf:
                    continue
                keys = {key for batch in self.logs.batches(node, f"{topic}-0") for key, _ in keyed_records(batch)}
                if any(key.startswith(b"old-") for key in keys):
                    return f"{topic} on {node} has records of the deleted topic of that name"
                if sent - keys:
                    return f"{topic} on {node} lacks {len(sent - keys)} acknowledged records"

    def table_trouble(self):
        """P24: all replicas of a compacted topic give a read_committed consumer the same, correct result."""
        metadata = self.quorum.metadata
        for topic in sorted(name for name in metadata.topics if name == TABLE or name.startswith("__")):
            for number in range(sum(key[0] == metadata.topics[topic] for key in metadata.partitions)):
                # Injected corruption may not have been detected yet.
                nodes = [
                    node for node in metadata.partition(topic, number).replicas
                    if self.cluster.destroyed.get(node) != math.inf]
                results = [self.logs.committed_table(node, f"{topic}-{number}") for node in nodes]
                for node, result in zip(nodes, results):
                    if topic == TABLE and (trouble := self.history.table_trouble(result[0])):
                        return f"the replica of {TABLE} on {node} {trouble}"
                    if result != results[0]:
                        return f"{topic}-{number} on {node} differs from that on {nodes[0]}"

    def replica_trouble(self):
        for number in range(self.cluster.plan["partitions"]):
            first, *others = self.quorum.metadata.partition(TOPIC, number).replicas
            expected = self.logs.bits(first, f"{TOPIC}-{number}")
            for node in others:
                difference = self.logs.bits(node, f"{TOPIC}-{number}") ^ expected
                # An injected bit flip is copied when the log moves to another directory.
                rotten = sum(self.cluster.destroyed.get(it) == math.inf for it in (first, node))
                if difference.bit_count() > rotten:
                    return f"partition {number} on {node} differs from that on {first}"
