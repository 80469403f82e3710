"""Checks the history observed by clients against `Tests/INVARIANTS.md`, without relying on server state."""

# The session timeout of group members, in seconds.
SESSION = 5


class History:
    """The events that the clients of one run have reported, and the invariant violations among them."""

    def __init__(self, forgets_producers):
        self.violations = []
        # T1 and T3 hold only while producer state is kept: a retry that comes later is appended again.
        self.forgets_producers = forgets_producers
        # By key of the compacted topic: the last state that its producer reported.
        self.keys = {}
        # By value: when it was sent, to which partition, and the highest offset acknowledged before.
        self.sends = {}
        # By value: the offset.
        self.written = {}
        self.failed = set()
        # By partition and offset: the value, and the first client to report it.
        self.values = {}
        self.acknowledged = {}
        # By group member: its assigned partitions, and the offset expected next.
        self.owned = {}
        self.committed = {}
        self.started = {}
        self.read_by_group = set()
        # For consumers without a group, by client and partition: the next offset.
        self.positions = {}
        self.scans = {}
        # Values copied by transactions; values that share consumers were about to accept, and have accepted.
        self.effects, self.worked, self.accepted = set(), set(), set()
        self.undisturbed = lambda client: True
        self.was_cut_off = lambda client: False
        # By client and partition: when another member got the partition before this one had reported its loss.
        self.displaced = {}

    def break_rule(self, rule, text):
        if len(self.violations) < 50:
            self.violations.append(f"{rule}: {text}")

    def hear(self, now, client, line):
        word, *rest = line.split(" ")
        if word in ("putting", "put", "deleting", "deleted", "hidden"):
            self.keys[rest[0]] = word
        handler = getattr(self, "_" + word, None)
        if handler:
            handler(now, client, rest)
        for (member, partition), since in list(self.displaced.items()):
            if partition not in self.owned[member] or not self.undisturbed(member):
                del self.displaced[member, partition]
            elif now > since + SESSION:
                self.break_rule("G1", f"{member} still owns partition {partition} a session timeout after losing it")

    # Producers

    def _send(self, now, client, rest):
        partition = int(rest[0])
        self.sends[rest[1]] = (now, partition, self.acknowledged.get(partition, -1))

    def _sent(self, now, client, rest):
        partition, offset, value = int(rest[0]), int(rest[1]), rest[2]
        if value in self.written:
            self.break_rule("T1", f"{value} was acknowledged twice")
        self.written[value] = offset
        floor = self.sends[value][2]
        if offset <= floor:
            self.break_rule(
                "P14", f"{value} got offset {offset} of partition {partition}, but {floor} had"
                " been acknowledged before it was sent")
        self.acknowledged[partition] = max(self.acknowledged.get(partition, -1), offset)
        self._see(client, partition, offset, value, "was acknowledged")

    def _failed(self, now, client, rest):
        self.failed.add(rest[1])

    def _forgotten(self, now, client, rest):
        self.break_rule("T2", f"{client} was rejected with UNKNOWN_PRODUCER_ID")

    def _see(self, client, partition, offset, value, how):
        known = self.values.setdefault((partition, offset), (value, client))
        if known[0] != value:
            self.break_rule(
                "P13", f"{value} {how} to {client} at offset {offset} of partition {partition},"
                f" where {known[1]} had {known[0]}")

    # Consumers

    def _begin(self, now, client, rest):
        self.positions[client] = {}
        self.scans[client] = {}

    def _gap(self, now, client, rest):
        partition, start, end = (int(part) for part in rest)
        self.break_rule("P13", f"{client} found offsets {start} to {end} of partition {partition} deleted")

    def _read(self, now, client, rest):
        partition, offset, value = int(rest[0]), int(rest[1]), rest[2]
        self._see(client, partition, offset, value, "was read")
        if value in self.failed:
            self.break_rule("P16", f"{value} was read, but its write had definitely failed")
        if client in self.owned:
            return self._read_in_group(now, client, partition, offset)
        expected = self.positions.setdefault(client, {}).get(partition, 0)
        if offset != expected:
            self.break_rule(
                "P13", f"{client} read offset {offset} of partition {partition} after"
                f" {expected - 1}")
        self.positions[client][partition] = offset + 1
        self.scans.setdefault(client, {})[(partition, offset)] = value

    # Group members

    def _joining(self, now, client, rest):
        self.owned[client] = set()

    def _assigned(self, now, client, rest):
        for partition in (int(part) for part in rest):
            for other, owned in self.owned.items():
                if other == client or partition not in owned or not self.undisturbed(other):
                    continue
                # A member that gets no response stops delivering and closes its connection, which fences it at
                # once. It reports the loss when it learns of that, or when its lease ends.
                if self.was_cut_off(other):
                    self.displaced.setdefault((other, partition), now)
                else:
                    self.break_rule(
                        "G1", f"{client} was assigned partition {partition}, which {other} still owned")
            self.owned[client].add(partition)
            self.started[(client, partition)] = self.committed.get(partition, 0)

    def _revoked(self, now, client, rest):
        self.owned[client] -= {int(part) for part in rest}

    _lost = _revoked

    def _stopped(self, now, client, rest):
        if client in self.owned:
            self.owned[client] = set()

    def ended(self, client):
        """Records that the client's process has exited."""
        if client in self.owned:
            self.owned[client] = set()

    def _read_in_group(self, now, client, partition, offset):
        self.read_by_group.add((partition, offset))
        if (client, partition) in self.displaced and self.undisturbed(client):
            self.break_rule("G1", f"{client} read partition {partition} after it was assigned to another member")
        start = self.started.pop((client, partition), None)
        if start is not None and offset < start:
            self.break_rule(
                "G5", f"{client} started at offset {offset} of partition {partition}, but {start}"
                " had been committed")

    def _committed(self, now, client, rest):
        for part in rest:
            partition, offset = (int(number) for number in part.split(":"))
            self.committed[partition] = max(self.committed.get(partition, 0), offset)

    # Transactions and share groups

    def _effect(self, now, client, rest):
        if rest[0] in self.effects:
            self.break_rule("T13", f"{rest[0]} was processed twice")
        self.effects.add(rest[0])

    def _worked(self, now, client, rest):
        self.worked.add(rest[0])

    def _accepted(self, now, client, rest):
        if rest[0] in self.accepted:
            self.break_rule("G5", f"{rest[0]} was accepted twice")
        self.accepted.add(rest[0])

    @staticmethod
    def undone(values, done, how):
        if missing := sorted(values - done):
            return f"{len(missing)} records {how}, such as {missing[:3]}"

    # Final checks

    def judge_end(self, reader):
        """Compares the history with the final log contents, as read by `reader`."""
        found = self.scans.get(reader, {})
        places = {}
        last = {}
        for (partition, offset), value in sorted(found.items()):
            if value in places and self.forgets_producers:
                places[value] = offset if offset == self.written.get(value) else places[value]
                continue
            if value in places:
                self.break_rule(
                    "T1", f"{value} is duplicated: at {places[value]} and {offset} of partition"
                    f" {partition}")
            places[value] = offset
            client, number = value.rsplit("-", 1)
            if int(number) < last.get((client, partition), -1):
                self.break_rule("T1", f"{value} comes after later records of {client}")
            last[(client, partition)] = int(number)
        for value, offset in self.written.items():
            if places.get(value) != offset:
                partition = self.sends[value][1]
                self.break_rule(
                    "P1", f"{value} was acknowledged at offset {offset} of partition {partition},"
                    f" but is {'missing' if value not in places else 'elsewhere'}")
        for (partition, offset), (value, client) in sorted(self.values.items()):
            if (partition, offset) not in found:
                self.break_rule(
                    "P13", f"{client} saw {value} at offset {offset} of partition {partition},"
                    " but it is missing")
        return found

    def table_trouble(self, table):
        """Compares a read_committed view of the compacted topic with the committed transactions."""
        for key, word in self.keys.items():
            if word in ("put", "deleted", "hidden") and (key.encode() in table) != (word == "put"):
                return {"put": "lacks the committed", "deleted": "has the deleted", "hidden": "has the aborted"}[
                    word] + f" key {key}"

    def judge_group(self, found):
        missing = sorted(place for place in found if place not in self.read_by_group)
        if missing:
            self.break_rule(
                "G9", f"no member has read {len(missing)} records, the first at (partition,"
                f" offset) {missing[0]}")
