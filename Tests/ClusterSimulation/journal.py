"""Reads a broker's write-ahead journal from the simulated disk, and checks it against the segments.

`Sources/Storage/README.md` gives the format. Only durable bytes count, and only changed blocks are decoded again.
"""

import struct
from collections import namedtuple

from disks import HEADER, batches

BLOCK, RING = 4096, 8192
FILE_HEADER, FRAME_HEADER, ENTRY_HEADER = struct.Struct(">4sQqqI"), struct.Struct(">IQqqqI"), struct.Struct(">qIIH")

Header = namedtuple("Header", "start salt capacity")
# `durable_end` is the end of the frames that were durable when this one was written.
Frame = namedtuple("Frame", "position file_offset length durable_end batches")
# `segment` is the segment's path, and `position` is in that file.
Batch = namedtuple("Batch", "segment position first last content")


class Journal:
    """The journal of one log directory; call `refresh` after time has advanced."""

    def __init__(self, machines, machine, disk):
        self.machines, self.machine, self.directory = machines, machine, f"/data/{disk}"
        self.path = f"{self.directory}/.journal"
        self.header = None
        # The live frames by their first block; and for each block, the first block of the last frame to claim it.
        self.frames, self.claims = {}, {}
        # By segment and last offset: the batches of the live frames.
        self.segments = {}
        # By segment: the last batch that `replay_trouble` has compared.
        self.compared = {}
        # The header at the last power loss. Until a replay changes it, segments may lack what the journal has.
        self.power_losses, self.unreplayed = 0, None

    def refresh(self):
        changed = self.machines.changed_blocks(self.machine, self.path)
        if changed and changed[0] < RING // BLOCK and (header := self._read_header()) != self.header:
            self.header, self.frames, self.claims, self.segments, self.compared = header, {}, {}, {}, {}
            changed = range(self.machines.library.fileSize(self.machine, self.path.encode(), True) // BLOCK)
        if self.power_losses != self.machines.power_losses[self.machine]:
            self.power_losses, self.unreplayed = self.machines.power_losses[self.machine], self.header
        if not changed or not self.header:
            return
        blocks = sorted({*changed, *(self.claims[it] for it in changed if it in self.claims)})
        is_overwritten = any([self.frames.pop(block, None) for block in blocks])
        new = {block: frame for block in blocks if (frame := self._read_frame(block))}
        self.frames |= new
        if is_overwritten:
            self.segments, self.compared, new = {}, {}, self.frames
        for frame in sorted(new.values()):
            for batch in frame.batches:
                self.segments.setdefault(batch.segment, {})[batch.last] = batch

    def _read(self, position, count):
        return self.machines.read(self.machine, self.path, True, position, count) or b""

    def _read_header(self):
        copies = []
        for content in (self._read(slot, FILE_HEADER.size) for slot in (0, BLOCK)):
            magic, salt, capacity, start, checksum = FILE_HEADER.unpack(content.ljust(FILE_HEADER.size, b"\0"))
            if magic == b"MLJH" and checksum == self.machines.crc32c(content[:-4]):
                copies.append(Header(start, salt, capacity))
        return max(copies, default=None)

    def _read_frame(self, block):
        """Returns the frame that starts at a block, if it is live and intact."""
        header, file_offset = self.header, block * BLOCK
        checksum, salt, position, _, durable_end, length = FRAME_HEADER.unpack(
            self._read(file_offset, FRAME_HEADER.size).ljust(FRAME_HEADER.size, b"\0"))
        if (salt != header.salt or not header.start <= position < header.start + header.capacity
                or RING + position % header.capacity != file_offset):
            return None
        self.claims |= dict.fromkeys(range(block, block + (length + BLOCK - 1) // BLOCK), block)
        content = self._read(file_offset, length)
        if checksum != self.machines.crc32c(content[4:]):
            return None
        return Frame(position, file_offset, length, durable_end, list(self._batches(content)))

    def _batches(self, frame):
        index = FRAME_HEADER.size
        while index < len(frame):
            base, position, count, name_length = ENTRY_HEADER.unpack_from(frame, index)
            index += ENTRY_HEADER.size + name_length
            segment = f"{self.directory}/{frame[index - name_length:index].decode()}/{base:020}.log"
            for content in batches(frame[index:index + count]):
                first, *_, last_delta = HEADER.unpack_from(content)
                yield Batch(segment, position, first, first + last_delta, content)
                position += len(content)
            index += count

    def read_batch(self, segment, offset):
        """Returns the batch with this offset if a replay would restore it and all before it; otherwise empty."""
        journaled = self.segments.get(segment, {})
        found = earliest = journaled.get(offset) or next(
            (it for it in reversed(journaled.values()) if it.first <= offset <= it.last), None)
        if not found:
            return b""
        while (it := journaled.get(earliest.first - 1)) and it.position + len(it.content) == earliest.position:
            earliest = it
        if earliest.position > 0:
            previous = self.machines.read_batch(self.machine, segment, earliest.first - 1)
            if not previous or previous != self.machines.read(
                    self.machine, segment, True, max(0, earliest.position - len(previous)), len(previous)):
                return b""
        return found.content

    def _has(self, batch, durable):
        """Whether the segment has the batch; None if the segment does not exist, as after retention."""
        content = self.machines.read(self.machine, batch.segment, durable, batch.position, len(batch.content))
        return None if content is None else content == batch.content

    def sync_trouble(self):
        """S18: neither a directory that was closed cleanly nor a sealed segment depends on the journal."""
        if self.frames and ".clean-shutdown" in self.machines.names(self.machine, self.directory, True):
            return f"{self.directory} is marked as shut down cleanly, but its journal has live frames"
        # The flush that completes a roll is not journaled, so it precedes all frames for the new segment.
        paths = sorted(self.segments)
        for path, following in zip(paths, paths[1:]):
            last = self.segments[path][max(self.segments[path])]
            # Retention may retire a segment before that flush; its old name stays durable for a while.
            if (folder_of(path) == folder_of(following) and self._has(last, durable=True) is False
                    and self._has(last, durable=False) is not None):
                return f"{path} is sealed, but offset {last.last} is durable only in the journal"

    def replay_trouble(self):
        """S19: a replay would write only what the logs contain now."""
        if self.header == self.unreplayed:
            return None
        folders = self.machines.names(self.machine, self.directory) if self.segments else []
        for path, journaled in self.segments.items():
            if folder_of(path) + "/" not in folders:
                return f"the journal has appends to {path}, whose log is gone"
            # A truncation that removes any batch removes the last one too.
            newest = next(reversed(journaled.values()))
            for batch in (self.compared.get(path, newest), newest):
                if self._has(batch, durable=False) is False:
                    return f"the journal has a batch at offset {batch.first} that {path} no longer has"
            self.compared[path] = newest


def folder_of(segment):
    return segment.split("/")[-2]
