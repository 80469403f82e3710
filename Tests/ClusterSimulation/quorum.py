"""Checks the quorum invariants (R) against the controllers' disks after every write and sync."""

import json
import math
from dataclasses import dataclass, field

from disks import HEADER, batches, segments
from metadata import Metadata, leader_change, records, voter_set

FOLDER = "/data/a/__cluster_metadata-0"
# R13: a leader without a majority resigns after 1.5 fetch timeouts; one second is added for work in flight.
RESIGNATION = 4
# The keys of control records.
LEADER_CHANGE, VOTERS = b"\0\0\0\2", b"\0\0\0\6"


def crc_entry(value):
    for _ in range(8):
        value = value >> 1 ^ (0x82f63b78 if value & 1 else 0)
    return value


CRC_TABLE = [crc_entry(value) for value in range(256)]


def crc32c(content):
    value = 0xffffffff
    for byte in content:
        value = value >> 8 ^ CRC_TABLE[(value ^ byte) & 0xff]
    return value ^ 0xffffffff


@dataclass(eq=False, repr=False)
class Batch:
    """A batch appended by a leader. The batches form a tree in which each log is a path."""

    epoch: int
    end: int
    content: bytes
    previous: "Batch"
    # By voter: the directory id in effect once this batch is appended.
    voters: dict
    # The controllers that have had it on their disks.
    holders: set = field(default_factory=set)

    def __str__(self):
        return f"the metadata up to {self.end} of epoch {self.epoch}"

    def back_to(self, offset):
        """This batch and those before it that end above `offset`, the newest first."""
        batch = self
        while batch and batch.end > offset:
            yield batch
            batch = batch.previous

    def includes(self, other):
        return other in self.back_to(other.end - 1)


def is_majority(nodes, voters):
    return 2 * len(voters.keys() & nodes) > len(voters)


class Quorum:
    def __init__(self, cluster):
        self.cluster, self.machines, self.fail = cluster, cluster.machines, cluster.fail
        self.metadata = Metadata(cluster)
        self.root = Batch(0, 0, b"", None, cluster.first_voters, set(cluster.controllers))
        # All batches, by epoch and end offset.
        self.batches = {(0, 0): self.root}
        # The last batch of the newest leader, and the last committed batch.
        self.newest = self.committed = self.root
        # By epoch: the leader, its process, and its first batch.
        self.leaders, self.processes, self.beginnings = {}, {}, {}
        # Durable state. By controller: its epoch and last batch. By controller and epoch: its vote with its directory
        # id, and when it became a candidate.
        self.epochs, self.ends, self.votes, self.campaigns = {}, {}, {}, {}
        # By controller, path and durability: the valid bytes of a segment, and their last batch.
        self.known = {}

    def look_at(self, node):
        self.read_state(node)
        self.read_log(node, durable=False)
        self.ends[node] = self.read_log(node, durable=True)
        for batch in self.ends[node].back_to(0):
            if node in batch.holders:
                break
            batch.holders.add(node)
        self.commit()

    # Epochs and votes

    def read_state(self, node):
        content = self.machines.read(node, "/data/a/quorum-state", True)
        if content is None:
            if node in self.cluster.destroyed:
                self.epochs.pop(node, None)
            return
        try:
            state = json.loads(content)
        except ValueError:
            self.fail("S7", f"controller {node} has {content[:40]} on its disk for its epoch and vote")
        epoch, voted = state["leaderEpoch"], state.get("votedId", -1)
        if epoch < self.epochs.get(node, 0):
            self.fail("R3", f"controller {node} fell from epoch {self.epochs[node]} to {epoch}")
        self.epochs[node] = epoch
        if state["leaderId"] >= 0:
            self.note_leader(epoch, state["leaderId"])
        if voted >= 0:
            self.note_vote(node, epoch, voted)

    def note_leader(self, epoch, leader):
        if self.leaders.setdefault(epoch, leader) != leader:
            self.fail("R1", f"both {self.leaders[epoch]} and {leader} lead in epoch {epoch}")

    def note_vote(self, node, epoch, voted):
        known, _ = self.votes.setdefault((node, epoch), (voted, self.cluster.directories[node]))
        if known != voted:
            self.fail("R2", f"controller {node} voted for {known} and {voted} in epoch {epoch}")
        if voted == node and (node, epoch) not in self.campaigns:
            self.campaigns[node, epoch] = self.cluster.now
            if self.is_long_alone(node, self.read_log(node, durable=False).voters):
                self.fail("R12", f"controller {node} cannot reach a majority, but started epoch {epoch}")
        if (voted, epoch) not in self.campaigns:
            self.fail(
                "R12", f"controller {node} voted for {voted}, whose disk knows of no campaign in"
                f" epoch {epoch}")

    def is_long_alone(self, node, voters):
        """Whether the node has been cut off from a majority for long enough to notice."""
        heard = {
            other for other in voters
            if self.machines.cut_since.get((other, node), math.inf) > self.cluster.now - RESIGNATION}
        return not is_majority(heard, voters) and self.cluster.is_undisturbed(node, RESIGNATION)

    # Logs

    def read_log(self, node, durable):
        """Records a controller's batches; returns the last one in its log or snapshots."""
        snapshot = self.root
        for name in self.machines.names(node, FOLDER, durable):
            if name.endswith(".checkpoint"):
                snapshot = self.batches.get((int(name[21:31]), int(name[:20])))
                if not snapshot or not self.is_on_majority(snapshot):
                    self.fail("R20", f"controller {node} has snapshot {name} of uncommitted metadata")
        last = None
        for base, path in segments(self.machines, node, FOLDER, durable):
            if not last or last.end != base:
                last = next((it for it in snapshot.back_to(base - 1) if it.end == base), last)
            if last and last.end == base:
                last = self.read_segment(node, path, durable, last)
        return last if last and last.end > snapshot.end else snapshot

    def read_segment(self, node, path, durable, before):
        content = self.machines.read(node, path, durable)
        sound, last = self.known.get((node, path, durable), (b"", before))
        if not sound or not content.startswith(sound):
            sound, last = b"", before
        for found in batches(content, len(sound)):
            first, _, epoch, _, checksum, _, delta = HEADER.unpack_from(found)
            batch = self.batches.get((epoch, first + delta + 1))
            is_known = batch and batch.content == found
            if first != last.end or not is_known and crc32c(found[21:]) != checksum:
                # A torn write.
                break
            if not batch:
                batch = Batch(epoch, first + delta + 1, found, last, last.voters)
                self.note_append(node, batch)
            elif not is_known or batch.previous is not last:
                self.fail("R5", f"controller {node} differs from other controllers in {batch}")
            sound, last = sound + found, batch
        self.known[node, path, durable] = sound, last
        return last

    def note_append(self, node, batch):
        """Checks a batch seen for the first time, which `node` must have appended as leader."""
        self.note_leader(batch.epoch, node)
        process = self.cluster.nodes[node]
        if self.processes.setdefault(batch.epoch, process) is not process:
            self.fail("R6", f"controller {node} still leads epoch {batch.epoch} after a restart")
        if batch.epoch == self.newest.epoch and batch.previous is not self.newest:
            self.fail("R4", f"controller {node} has rewritten its log in its own epoch {batch.epoch}")
        self.beginnings.setdefault(batch.epoch, batch)
        for key, value in records(batch.content):
            if key == LEADER_CHANGE:
                self.judge_election(batch, *leader_change(value))
            elif key == VOTERS:
                batch.voters = voter_set(value)
                self.judge_voters(batch)
        # A voter change restarts the leader's check-quorum timer.
        if self.is_long_alone(node, batch.voters) and all(
                it.voters == batch.voters for it in batch.back_to(self.beginnings[batch.epoch].end - 1)):
            self.fail("R13", f"controller {node} still appends long after losing its majority")
        self.batches[batch.epoch, batch.end] = batch
        if batch.epoch >= self.newest.epoch:
            self.newest = batch

    def judge_election(self, batch, leader, granting):
        epoch, before = batch.epoch, batch.previous
        self.cluster.report(f"controller {leader} leads in epoch {epoch}, elected by {granting}")
        if epoch > self.committed.epoch and not batch.includes(self.committed):
            self.fail("R7", f"controller {leader} leads in epoch {epoch} without {self.committed}")
        durable = [
            node for node, directory in batch.voters.items()
            if self.votes.get((node, epoch)) == (leader, directory)]
        if not is_majority(durable, batch.voters):
            self.fail(
                "R2", f"controller {leader} leads in epoch {epoch}, and of the voters"
                f" {list(batch.voters)} only {durable} have that vote on their disks")
        for node in durable:
            end = self.ends.get(node, self.root)
            if node not in self.cluster.destroyed and self.epochs[node] == epoch and (
                    (end.epoch, end.end) > (before.epoch, before.end)):
                self.fail("R11", f"controller {node} has {end}, but voted for a candidate with {before}")

    def judge_voters(self, batch):
        old, new = batch.previous.voters, batch.voters
        if old == new:
            return
        self.cluster.report(f"the voters are {list(new)} from {batch.end} of epoch {batch.epoch} on")
        if len(old.keys() ^ new.keys()) > 1:
            self.fail("R15", f"the voters {list(old)} became {list(new)} in one step")
        needed = batch.previous
        while needed.previous.epoch == batch.epoch and needed.previous.voters == old:
            needed = needed.previous
        if not is_majority(needed.holders, old):
            self.fail("R15", f"the voters became {list(new)} before {needed} was committed")

    # Commitment

    def commit(self):
        """Commits the newest leader's own batches that a majority holds, even if no node knows that yet."""
        pending = list(self.newest.back_to(self.committed.end))
        voters = self.newest.voters
        ends = {
            node: end for node, end in self.ends.items()
            if voters.get(node) == self.cluster.directories[node]}
        for place, batch in enumerate(pending):
            holders = [node for node, end in ends.items() if end.includes(batch)]
            if batch.epoch == self.newest.epoch and is_majority(holders, voters):
                for it in reversed(pending[place:]):
                    self.metadata.apply(value for key, value in records(it.content) if not key)
                self.committed = batch
                return

    def is_on_majority(self, batch):
        """Whether a leader could have counted a majority for the batch, under its voter set at the time."""
        return is_majority(batch.holders, batch.voters) or any(
            is_majority(batch.holders, later.voters) and later.includes(batch)
            for later in self.batches.values())

    def expect_committed(self, batch, claim):
        if not batch or not self.is_on_majority(batch):
            holders = sorted(batch.holders) if batch else []
            self.fail("R8", f"{claim}, which is only on the disks of {holders}")
        if not self.newest.includes(batch):
            self.fail("R7", f"{claim}, which the leader of epoch {self.newest.epoch} lacks")

    def expect_removal(self, node, offset):
        """Checks a successful remove-voter command for a node that was a voter at `offset`."""
        found = [it for it in self.newest.back_to(offset) if node not in it.voters]
        self.expect_committed(
            found[-1] if found else None, f"an operator relies on the removal of voter {node}")

    def expect_topic(self, name):
        """Checks that a topic whose creation was acknowledged is committed."""
        # In a topic record, the tag of the id field follows the name.
        found = [it for it in self.newest.back_to(0) if name.encode() + b"\x12" in it.content]
        self.expect_committed(found[-1] if found else None, f"an operator created topic {name}")
