"""Python bindings for the simulated machines in `Linux/director.cpp`."""

import ctypes
import math
import os
import signal
from collections import Counter

SECOND = 1_000_000_000


class Process:
    """A program that runs, or ran, on a simulated machine."""

    def __init__(self, machines, number, machine, name):
        self.machines, self.number, self.machine, self.name = machines, number, machine, name
        self.errors = ""
        self.rest = ""
        # All lines of its standard output.
        self.said = []

    @property
    def exit_code(self):
        """The exit code, or None while the process is running."""
        code = self.machines.library.exitCode(self.number)
        return None if code < 0 else code

    def send(self, what):
        self.machines.library.sendSignal(self.number, what)

    def kill(self):
        self.send(signal.SIGKILL)

    def messages(self):
        """Returns the process's standard error."""
        machines = self.machines
        while count := machines.library.takeErrors(
            self.number, machines.buffer, ctypes.c_size_t(len(machines.buffer))
        ):
            self.errors += machines.buffer[:count].decode(errors="replace")
        return self.errors


class Machines:
    """The machines of a simulation. A process can run at most one simulation."""

    def __init__(self, library_path, seed, trace=None, core=None):
        self.library_path = library_path
        library = self.library = ctypes.CDLL(library_path)
        library.run.restype = library.now.restype = library.readBytes.restype = ctypes.c_int64
        library.fileSize.restype = ctypes.c_int64
        library.runHash.restype = library.switchCount.restype = ctypes.c_uint64
        library.saveDisk.restype = library.readBatch.restype = ctypes.c_uint64
        library.takeRemark.restype = library.takeErrors.restype = ctypes.c_size_t
        library.list.restype = library.changedPages.restype = ctypes.c_size_t
        library.crc32c.restype = ctypes.c_uint32
        library.list.argtypes = [
            ctypes.c_int, ctypes.c_char_p, ctypes.c_bool, ctypes.c_char_p, ctypes.c_size_t]
        self.buffer = ctypes.create_string_buffer(1 << 20)
        if core is not None:
            library.useCore(core)
        if library.begin(ctypes.c_uint64(seed), trace.encode() if trace else None) != 0:
            raise OSError("cannot allocate the simulation's shared memory")
        self.processes = []
        # By source and target: since when the network path is blocked.
        self.cut_since = {}
        # By machine: how often it has lost its page cache.
        self.power_losses = Counter()

    def start(self, machine, name, arguments, environment=()):
        """Starts a program, which runs once time advances."""
        variables = [
            "LD_PRELOAD=" + self.library_path, "SWIFT_DETERMINISTIC_HASHING=1",
            "SWIFT_BACKTRACE=enable=no", "TZ=UTC", "MALLOC_ARENA_MAX=1", *environment]

        def array(texts):
            return (ctypes.c_char_p * (len(texts) + 1))(*[text.encode() for text in texts], None)

        number = self.library.start(machine, array(arguments), array(variables))
        if number < 0:
            raise OSError(-number, f"{name} failed to start")
        process = Process(self, number, machine, name)
        self.processes.append(process)
        return process

    def run(self, seconds):
        """Advances time, stopping early for urgent process output; returns the time in seconds."""
        return self.library.run(ctypes.c_int64(int(seconds * SECOND))) / SECOND

    def lines(self):
        """Yields (time, process, line) for the output since the last call, in order."""
        time, number = ctypes.c_int64(), ctypes.c_int()
        while count := self.library.takeRemark(
            ctypes.byref(time), ctypes.byref(number), self.buffer, ctypes.c_size_t(len(self.buffer))
        ):
            process = self.processes[number.value - 1]
            text = process.rest + self.buffer[:count].decode(errors="replace")
            *lines, process.rest = text.split("\n")
            process.said += lines
            for line in lines:
                yield time.value / SECOND, process, line

    @property
    def now(self):
        return self.library.now() / SECOND

    def end(self):
        self.library.endAll()

    def set_chances(self, preemption, latency, jitter):
        self.library.setChances(
            ctypes.c_double(preemption), ctypes.c_int64(int(latency * SECOND)),
            ctypes.c_int64(int(jitter * SECOND)))

    def set_clock(self, machine, offset):
        self.library.setClock(machine, ctypes.c_int64(offset * SECOND))

    # Network paths

    def cut(self, source, target, loss=0.0, delay=0.0):
        if loss == 0 and delay == 0:
            self.cut_since.setdefault((source, target), self.now)
        else:
            self.cut_since.pop((source, target), None)
        self.library.setPath(
            source, target, loss == 0 and delay == 0, ctypes.c_double(loss),
            ctypes.c_int64(int(delay * SECOND)))

    def mend(self, source, target):
        self.cut_since.pop((source, target), None)
        self.library.setPath(source, target, False, ctypes.c_double(0), ctypes.c_int64(0))

    # Power and disks

    def power_off(self, machine, kept):
        self.power_losses[machine] += 1
        self.library.powerOff(machine, ctypes.c_double(kept))

    def power_on(self, machine):
        self.library.powerOn(machine)

    def add_disk(self, machine, name, capacity=1 << 30, sync_time=0.001):
        self.library.addDisk(
            machine, name.encode(), ctypes.c_uint64(capacity),
            ctypes.c_int64(int(sync_time * SECOND)))

    def set_disk(self, machine, name, sync_time=0.001, cold=0.0, hung=False, capacity=1 << 30):
        self.library.setDisk(
            machine, name.encode(), ctypes.c_int64(int(sync_time * SECOND)), ctypes.c_double(cold),
            hung, ctypes.c_uint64(capacity))

    def fail_syncs(self, machine, name, count, code, paths=()):
        """Fails the next syncs; with `paths`, only those of a path that contains one of these strings."""
        self.library.failDisk(machine, name.encode(), count, 0, 0, code, "\n".join(paths).encode())

    def save_disk(self, machine, name):
        return self.library.saveDisk(machine, name.encode())

    def restore_disk(self, machine, name, saved):
        self.power_losses[machine] += 1
        self.library.restoreDisk(machine, name.encode(), ctypes.c_uint64(saved))

    def rot(self, machine, path, position, bit):
        self.library.rot(machine, path.encode(), ctypes.c_uint64(position), bit)

    def news(self):
        """Returns the machines whose watched disks were written or synced since the last call."""
        return iter(self.library.takeNews, 0)

    def names(self, machine, path, durable=False):
        count = self.library.list(machine, path.encode(), durable, self.buffer, len(self.buffer))
        return self.buffer[:count].decode().split("\n")[:-1]

    def read(self, machine, path, durable=False, position=0, limit=math.inf):
        """Returns up to `limit` bytes of a file from `position`, or None if it does not exist."""
        size = self.library.fileSize(machine, path.encode(), durable)
        if size < 0:
            return None
        size = min(size, position + limit)
        buffer = ctypes.create_string_buffer(max(1, size - position))
        count = self.library.readBytes(
            machine, path.encode(), durable, ctypes.c_uint64(position), buffer,
            ctypes.c_size_t(max(0, size - position)))
        return buffer.raw[:max(0, count)]

    def read_batch(self, machine, path, offset):
        """Returns the durable batch of a segment that contains the offset; empty if there is none."""
        count = self.library.readBatch(
            machine, path.encode(), ctypes.c_uint64(offset), self.buffer,
            ctypes.c_size_t(len(self.buffer)))
        return self.buffer[:count]

    def changed_blocks(self, machine, path):
        """Returns the 4 KiB blocks of a file whose durable contents have changed since the last call, in order."""
        count = self.library.changedPages(machine, path.encode(), self.buffer, ctypes.c_size_t(len(self.buffer) // 4))
        return memoryview(self.buffer[:4 * count]).cast("I").tolist()

    def crc32c(self, content):
        return self.library.crc32c(content, ctypes.c_size_t(len(content)))

    def files(self, machine, path, durable=False):
        """The paths of all files below a directory."""
        for name in self.names(machine, path, durable):
            if name.endswith("/"):
                yield from self.files(machine, path + "/" + name[:-1], durable)
            else:
                yield path + "/" + name
