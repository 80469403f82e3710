"""Decodes the metadata log and checks the controller invariants (C) against it."""

import struct
from dataclasses import dataclass, field


class Reader:
    """Decodes values sequentially from a byte string."""

    def __init__(self, content):
        self.content, self.position = content, 0

    def __bool__(self):
        return self.position < len(self.content)

    def take(self, count):
        self.position += count
        return self.content[self.position - count:self.position]

    def unpack(self, layout):
        return struct.unpack(layout, self.take(struct.calcsize(layout)))

    def varint(self):
        value = shift = 0
        while (byte := self.take(1)[0]) & 0x80:
            value |= (byte & 0x7f) << shift
            shift += 7
        value |= byte << shift
        return value - (1 << 64) if value >> 63 else value

    def sized(self):
        """Reads bytes prefixed with a zigzag varint length."""
        return self.take(self.varint() >> 1)


def records(batch):
    """(key, value) of each record of a batch."""
    reader = Reader(batch[61:])
    while reader:
        record = Reader(reader.sized())
        # Skip the attributes, timestamp and offset.
        for _ in range(3):
            record.varint()
        yield record.sized(), record.sized()


def leader_change(value):
    """Decodes the leader and its granting voters (KIP-595)."""
    reader = Reader(value)
    leader, = reader.unpack(">2xi")
    reader.take(5 * (reader.varint() - 1))
    return leader, [reader.unpack(">ix")[0] for _ in range(reader.varint() - 1)]


def voter_set(value):
    """The directory ids by voter (KIP-853)."""
    reader, voters = Reader(value[2:]), {}
    for _ in range(reader.varint() - 1):
        node, directory = reader.unpack(">i16sx")
        voters[node] = directory
        # Skip the listener's name and host, then its port, two versions and three tag sections.
        for _ in range(2):
            reader.take(reader.varint() - 1)
        reader.take(9)
    return voters


def fields(message):
    """The fields of a protobuf message, by their numbers."""
    reader, found = Reader(message), {}
    while reader:
        tag, value = reader.varint(), reader.varint()
        found[tag >> 3] = reader.take(value) if tag & 7 == 2 else value
    return found


@dataclass
class Partition:
    replicas: list = field(default_factory=list)
    isr: list = field(default_factory=list)
    eligible: list = field(default_factory=list)
    leader: int = -1
    unproven: list = field(default_factory=list, repr=False)


class Metadata:
    """The committed metadata state. Field numbers are those of `MetadataRecord` in `Protocols`."""

    def __init__(self, cluster):
        self.cluster = cluster
        # Ids by name, and partitions by topic id and number.
        self.topics, self.partitions = {}, {}
        self.fenced = set()
        # By broker: when it last registered.
        self.registered = {}
        self.broker_epoch = self.next_producer = -1

    def partition(self, topic, number):
        return self.partitions.get((self.topics.get(topic), number))

    def apply(self, values):
        """Applies the records of one batch atomically."""
        handlers = {
            2: self._register, 4: self._change_broker, 5: self._make_topic, 6: self._remove_topic,
            7: self._make_partition, 8: self._change_partition, 11: self._issue_producer_ids}
        for value in values:
            for kind, record in fields(value).items():
                if kind in handlers:
                    handlers[kind](fields(record))
        for it in self.partitions.values():
            isr, eligible = set(it.isr), set(it.eligible)
            if isr & eligible or not isr | eligible <= set(it.replicas) or it.leader not in {-1, *isr}:
                self.cluster.fail("C8", f"the controller committed {it}")
            if isr & self.fenced:
                self.cluster.fail("C3", f"{sorted(isr & self.fenced)} are fenced in {it}")

    def _register(self, record):
        if record[3] <= self.broker_epoch:
            self.cluster.fail("C1", f"broker epoch {record[3]} follows {self.broker_epoch}")
        self.broker_epoch = record[3]
        self.registered[record[1]] = self.cluster.now
        self._fence(record[1], record.get(8))

    def _change_broker(self, record):
        if 3 in record:
            self._fence(record[1], record[3])

    def _fence(self, broker, is_fenced):
        self.fenced = self.fenced | {broker} if is_fenced else self.fenced - {broker}

    def _make_topic(self, record):
        self.topics[record[1].decode()] = record[2]

    def _remove_topic(self, record):
        self.topics = {name: it for name, it in self.topics.items() if it != record[1]}
        self.partitions = {key: it for key, it in self.partitions.items() if key[0] != record[1]}

    def _make_partition(self, record):
        # Broker ids are below 128, so each takes one byte in a packed list.
        lists = [list(record.get(number, b"")) for number in (3, 4, 5)]
        self.partitions[record[1], record.get(2, 0)] = Partition(*lists, record[6])

    def _change_partition(self, record):
        it = self.partitions[record[1], record.get(2, 0)]
        for number, name in ((3, "replicas"), (4, "isr"), (5, "eligible")):
            if number in record:
                setattr(it, name, list(fields(record[number]).get(1, b"")))
        it.leader = record.get(6, it.leader)
        it.unproven = [node for node in it.eligible if node in (*it.unproven, record.get(13))]
        if record[1] in self.topics.values():
            topic = next(name for name, known in self.topics.items() if known == record[1])
            self.cluster.report(f"{topic}-{record.get(2, 0)} is {it}")

    def _issue_producer_ids(self, record):
        if record[3] <= self.next_producer:
            self.cluster.fail("C14", f"producer ids below {record[3]} were issued before")
        self.next_producer = record[3]
