"""Reads logs directly from the simulated disks, independently of the brokers."""

import struct

HEADER = struct.Struct(">qiibIhi")
# Batch attribute bits.
TRANSACTIONAL, CONTROL = 16, 32


def batches(content, position=0):
    """Yields each batch of a segment, up to the first invalid header."""
    while position + 61 <= len(content):
        _, length, _, magic, *_ = HEADER.unpack_from(content, position)
        end = position + 12 + length
        if magic != 2 or length < 49 or end > len(content):
            return
        yield content[position:end]
        position = end


def keyed_records(batch):
    """The key and the value of each record in an uncompressed batch; None stands for null."""
    position = 61

    def varint():
        nonlocal position
        value = shift = 0
        while True:
            value, shift, position = value | (batch[position] & 127) << shift, shift + 7, position + 1
            if batch[position - 1] < 128:
                return value >> 1 ^ -(value & 1)

    def field():
        nonlocal position
        length = varint()
        position += max(0, length)
        return batch[position - length:position] if length >= 0 else None

    while position < len(batch):
        end = varint() + position
        # Attributes, timestamp and offset.
        varint(), varint(), varint()
        yield field(), field()
        position = end


def segments(machines, machine, folder, durable):
    """Returns (base offset, path) for each segment in a directory, in offset order."""
    return [
        (int(name[:-4]), f"{folder}/{name}") for name in machines.names(machine, folder, durable)
        if name.endswith(".log")]


class Logs:
    """The partition logs on each broker's disks."""

    def __init__(self, machines, disks, journals):
        self.machines, self.disks, self.journals = machines, disks, journals

    def is_durable(self, machine, log, offset, value):
        """Whether this record would survive a power loss, in its segment or in the journal."""
        text = f"{value} ".encode()
        for disk, folder in self._folders(machine, log):
            paths = [
                path for base, path in segments(self.machines, machine, folder, True)
                if base <= offset]
            if not paths:
                continue
            if text in self.machines.read_batch(machine, paths[-1], offset):
                return True
            journal = self.journals[machine, disk]
            journal.refresh()
            if text in journal.read_batch(paths[-1], offset):
                return True
        return False

    def _folders(self, machine, log):
        for disk in self.disks[machine]:
            yield disk, f"/data/{disk}/{log}"
        # During a move between log directories, both copies briefly have a suffix in their names.
        for disk in self.disks[machine]:
            for name in self.machines.names(machine, f"/data/{disk}", True):
                if name.startswith(log + "."):
                    yield disk, f"/data/{disk}/{name[:-1]}"

    def batches(self, machine, log):
        for disk in self.disks[machine]:
            for _, path in segments(self.machines, machine, f"/data/{disk}/{log}", False):
                yield from batches(self.machines.read(machine, path))

    def committed_table(self, machine, log):
        """The last committed value of each key, the producers with an open transaction, and the log end offset."""
        writes, pending, end = [], {}, 0
        for batch in self.batches(machine, log):
            base, _, _, _, _, attributes, last_delta = HEADER.unpack_from(batch)
            producer, end, records = batch[43:51], base + last_delta + 1, list(keyed_records(batch))
            if attributes & CONTROL:
                records, is_commit = pending.pop(producer, []), records[0][0][3] == 1
                writes += records if is_commit else []
            elif records:
                (pending.setdefault(producer, []) if attributes & TRANSACTIONAL else writes).append((base, records))
        table = {key: value for _, records in sorted(writes, key=lambda it: it[0]) for key, value in records}
        return {key: value for key, value in table.items() if value is not None}, set(pending), end

    def bits(self, machine, log):
        """Returns a log's bytes as one integer, which trailing zero padding does not change."""
        content = b"".join(
            self.machines.read(machine, path) for disk in self.disks[machine]
            for _, path in segments(self.machines, machine, f"/data/{disk}/{log}", False))
        return int.from_bytes(content, "little")
