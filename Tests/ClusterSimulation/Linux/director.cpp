// The director's API, called by `machines.py`: creates machines, starts processes, advances time and injects faults.
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <map>
#include <utility>

#include "kernel.h"

#define DIRECTOR extern "C" __attribute__((visibility("default")))

namespace simulation {
Disk* copyDisk(Disk* disk);
Inode* makeInode(Disk* disk, bool isDirectory);
Vector<uint32_t> updateCopy(Content& copy, const Content& content);
}  // namespace simulation

using namespace simulation;

/// The descriptors through which processes inherit the shared memory and the trace file.
static constexpr int memoryDescriptor = 900, traceDescriptor = 901;

DIRECTOR int begin(uint64_t seed, const char* traceFile) {
    int memory = memfd_create("simulation", 0);
    if (memory < 0 || ftruncate(memory, off_t(memorySize)) != 0) return -1;
    dup2(memory, memoryDescriptor);
    close(memory);
    auto mapped = mmap(
        reinterpret_cast<void*>(memoryAddress), memorySize, PROT_READ | PROT_WRITE,
        MAP_SHARED | MAP_FIXED_NOREPLACE | MAP_NORESERVE, memoryDescriptor, 0);
    if (mapped != reinterpret_cast<void*>(memoryAddress)) return -1;
    new (kernel) Kernel();
    kernel->random.state = seed;
    for (int number = 0; number < maxMachines; number++) kernel->machines[number].number = number;
    if (traceFile) {
        int file = open(traceFile, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND, 0644);
        dup2(file, traceDescriptor);
        close(file);
        kernel->traceFile = traceDescriptor;
    }
    // Without address randomization, anything ordered by address is deterministic.
    personality(ADDR_NO_RANDOMIZE);
    auto process = make<Process>();
    process->machine = &kernel->machines[0];
    kernel->processes.push_back(process);
    self = kernel->director = makeThread(process);
    self->state = Thread::running;
    kernel->current = self;
    return 0;
}

/// Pins all threads to one core, since only one runs at a time.
DIRECTOR void useCore(int core) {
    cpu_set_t set;
    CPU_ZERO(&set);
    CPU_SET(core, &set);
    sched_setaffinity(0, sizeof set, &set);
}

// MARK: Processes

DIRECTOR int start(int machine, const char* const* arguments, const char* const* environment) {
    auto process = make<Process>();
    process->id = int(kernel->processes.size());
    process->machine = &kernel->machines[machine];
    process->random.state = kernel->random.next();
    kernel->processes.push_back(process);
    auto thread = makeThread(process);

    std::vector<std::string> own = {
        "SIMULATED_PROCESS=" + std::to_string(process->id),
        "SIMULATED_MEMORY=" + std::to_string(memoryDescriptor)};
    std::vector<char*> all;
    for (auto& text : own) all.push_back(text.data());
    for (; *environment; environment++) all.push_back(const_cast<char*>(*environment));
    all.push_back(nullptr);
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0);
    posix_spawn_file_actions_addopen(&actions, 1, "/dev/null", O_WRONLY, 0);
    posix_spawn_file_actions_addopen(&actions, 2, "/dev/null", O_WRONLY, 0);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETPGROUP);
    pid_t id = 0;
    int result = posix_spawn(
        &id, arguments[0], &actions, &attributes, const_cast<char**>(arguments), all.data());
    posix_spawn_file_actions_destroy(&actions);
    posix_spawnattr_destroy(&attributes);
    if (result != 0) return -result;
    process->realID = id;
    // The process loads its libraries outside simulated time.
    while (!__atomic_load_n(&process->hasStarted, __ATOMIC_SEQ_CST)) {
        int status;
        if (raw(SYS_wait4, id, long(&status), WNOHANG) == id) {
            process->status = status;
            process->isAlive = false;
            return -ECHILD;
        }
        // Real time, not simulated time.
        timespec pause{0, 200'000};
        raw(SYS_nanosleep, long(&pause));
    }
    makeReady(thread);
    return process->id;
}

static void reap(Process* process) {
    if (process->realID <= 0) return;
    int status = 0;
    raw(SYS_wait4, process->realID, long(&status), 0);
    process->realID = 0;
    process->status = status;
}

/// Returns the exit code, 128 plus the signal number, or -1 while the process is running.
DIRECTOR int exitCode(int number) {
    auto process = kernel->processes[size_t(number)];
    if (process->isAlive) return -1;
    reap(process);
    int status = process->status;
    return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

static void kill(Process* process) {
    if (!process->isAlive) return;
    endThreads(process);
    raw(SYS_kill, process->realID, SIGKILL);
    reap(process);
}

/// Sends a signal; SIGKILL, SIGSTOP and SIGCONT have their usual effects.
DIRECTOR void sendSignal(int number, int what) {
    auto process = kernel->processes[size_t(number)];
    if (!process->isAlive) return;
    trace("signal %d to process %d", what, number);
    switch (what) {
    case SIGKILL: return kill(process);
    case SIGSTOP: {
        process->isPaused = true;
        auto& ready = kernel->ready;
        for (auto thread : ready) {
            if (thread->process == process) process->held.push_back(thread);
        }
        auto isHeld = [&](Thread* thread) { return thread->process == process; };
        ready.erase(std::remove_if(ready.begin(), ready.end(), isHeld), ready.end());
        return;
    }
    case SIGCONT: {
        process->isPaused = false;
        auto held = std::move(process->held);
        process->held.clear();
        for (auto thread : held) makeReady(thread);
        return;
    }
    default:
        process->signals.push_back(what);
        wake(process, &process->signals);
    }
}

/// Advances time by up to `time` nanoseconds; returns early when a process prints an urgent line or exits.
DIRECTOR int64_t run(int64_t time) {
    wait(nullptr, kernel->director, kernel->now + time);
    return kernel->now;
}

DIRECTOR int64_t now() { return kernel->now; }
DIRECTOR uint64_t runHash() { return kernel->hash; }
DIRECTOR uint64_t switchCount() { return kernel->switches; }

/// Dequeues the oldest standard output of any process; returns its size in bytes.
DIRECTOR size_t takeRemark(int64_t* time, int* process, char* buffer, size_t size) {
    if (kernel->remarks.empty()) return 0;
    auto& remark = kernel->remarks.front();
    *time = remark.time;
    *process = remark.process;
    size_t count = std::min(size, remark.text.size());
    memcpy(buffer, remark.text.data(), count);
    remark.text.erase(0, count);
    if (remark.text.empty()) kernel->remarks.pop_front();
    return count;
}

/// Consumes the process's buffered standard error.
DIRECTOR size_t takeErrors(int number, char* buffer, size_t size) {
    auto& text = kernel->processes[size_t(number)]->errors;
    size_t count = std::min(size, text.size());
    memcpy(buffer, text.data(), count);
    text.erase(0, count);
    return count;
}

DIRECTOR void setChances(double preemption, int64_t latency, int64_t jitter) {
    kernel->preemption = preemption;
    kernel->latency = latency;
    kernel->jitter = jitter;
}

DIRECTOR void endAll() {
    for (auto process : kernel->processes) {
        if (process->realID > 0) raw(SYS_kill, process->realID, SIGKILL);
    }
    for (auto process : kernel->processes) reap(process);
}

// MARK: Machines and network paths

DIRECTOR void setPath(int from, int to, bool isCut, double loss, int64_t delay) {
    trace("path %d to %d: cut %d, loss %g, delay %g s", from, to, isCut, loss, double(delay) / 1e9);
    kernel->paths[from][to] = {isCut, loss, delay};
}

DIRECTOR void dropInbound(int machine, bool drops) { kernel->machines[machine].dropsInbound = drops; }

DIRECTOR void setClock(int machine, int64_t offset) { kernel->machines[machine].clockOffset = offset; }

/// Simulates a power loss: kills all processes, and keeps about the fraction `kept` of unsynced data.
DIRECTOR void powerOff(int number, double kept) {
    trace("power off: machine %d, %g kept", number, kept);
    auto& machine = kernel->machines[number];
    machine.isOn = false;
    machine.boot++;
    for (auto process : kernel->processes) {
        if (process->machine == &machine && process != kernel->processes[0]) kill(process);
    }
    machine.listeners.clear();
    for (auto& [name, disk] : machine.disks) losePower(disk, kept);
}

DIRECTOR void powerOn(int number) {
    trace("power on: machine %d", number);
    kernel->machines[number].isOn = true;
    kernel->machines[number].bootOffset = int64_t(kernel->random.below(3600)) * second - kernel->now / 2;
    if (kernel->machines[number].bootOffset < 0) kernel->machines[number].bootOffset = 0;
}

// MARK: Disks

static Disk* disk(int machine, const char* name) {
    auto& disks = kernel->machines[machine].disks;
    auto found = disks.find(String(name));
    return found == disks.end() ? nullptr : found->second;
}

DIRECTOR void addDisk(int machine, const char* name, uint64_t capacity, int64_t syncTime) {
    auto made = make<Disk>();
    made->capacity = capacity;
    made->syncTime = syncTime;
    made->root = makeInode(made, true);
    made->root->references = 1;
    kernel->machines[machine].disks[String(name)] = made;
}

/// Takes a snapshot of the disk; returns a handle for `restoreDisk`.
DIRECTOR uint64_t saveDisk(int machine, const char* name) {
    return reinterpret_cast<uintptr_t>(copyDisk(disk(machine, name)));
}

/// Restores a snapshot. The machine must be powered off.
DIRECTOR void restoreDisk(int machine, const char* name, uint64_t saved) {
    trace("machine %d: disk %s restored", machine, name);
    kernel->machines[machine].disks[String(name)] = copyDisk(reinterpret_cast<Disk*>(saved));
}

DIRECTOR void setDisk(
    int machine, const char* name, int64_t syncTime, double coldReads, bool isHung, uint64_t capacity) {
    auto it = disk(machine, name);
    trace("machine %d: disk %s: sync %g s, hung %d", machine, name, double(syncTime) / 1e9, isHung);
    it->syncTime = syncTime;
    it->coldReads = coldReads;
    it->capacity = capacity;
    it->isHung = isHung;
    if (!isHung) wake(nullptr, it);
}

DIRECTOR void failDisk(int machine, const char* name, int syncs, int reads, int writes, int code, const char* paths) {
    auto it = disk(machine, name);
    it->failingPaths = paths;
    it->failingSyncs = syncs;
    it->failingReads = reads;
    it->failingWrites = writes;
    it->failure = code;
}

DIRECTOR void forgetSyncs(int machine, const char* name, const char* paths) {
    disk(machine, name)->forgottenSyncs = paths;
}

DIRECTOR void watchDisk(int machine, const char* name) { disk(machine, name)->isWatched = true; }

/// Returns a machine whose watched disk was written or synced since it was last returned, or 0.
DIRECTOR int takeNews() {
    for (auto& machine : kernel->machines) {
        for (auto& [name, it] : machine.disks) {
            if (std::exchange(it->hasNews, false)) return machine.number;
        }
    }
    return 0;
}

static Inode* find(int machine, const char* path, bool isDurable) {
    String rest;
    auto it = findDisk(&kernel->machines[machine], path, rest);
    return it ? lookUp(it, rest, isDurable) : nullptr;
}

/// Reads with injected bit flips undone, because the checks validate what the programs wrote.
static size_t readAsWritten(Inode* inode, bool isDurable, size_t position, void* buffer, size_t size) {
    size_t count = readContent(isDurable ? inode->durable : inode->content, position, buffer, size);
    if (position <= inode->rottenPosition && inode->rottenPosition < position + count) {
        static_cast<uint8_t*>(buffer)[inode->rottenPosition - position] ^= inode->rottenBits;
    }
    return count;
}

/// Lists a directory, one name per line; directory names end with a slash.
DIRECTOR size_t list(int machine, const char* path, bool isDurable, char* buffer, size_t size) {
    auto inode = find(machine, path, isDurable);
    if (!inode) return 0;
    size_t count = 0;
    for (auto& [name, child] : isDurable ? inode->durableNames : inode->names) {
        if (count + name.size() + 2 > size) break;
        memcpy(buffer + count, name.data(), name.size());
        count += name.size();
        if (child->isDirectory) buffer[count++] = '/';
        buffer[count++] = '\n';
    }
    return count;
}

/// Reads a file's cached or durable contents; returns -1 if it does not exist.
DIRECTOR int64_t readBytes(
    int machine, const char* path, bool isDurable, uint64_t position, void* buffer, size_t size) {
    auto inode = find(machine, path, isDurable);
    if (!inode || inode->isDirectory) return -1;
    return int64_t(readAsWritten(inode, isDurable, position, buffer, size));
}

DIRECTOR int64_t fileSize(int machine, const char* path, bool isDurable) {
    auto inode = find(machine, path, isDurable);
    if (!inode || inode->isDirectory) return -1;
    return int64_t((isDurable ? inode->durable : inode->content).size);
}

/// Lists up to `size` pages of a file whose durable contents have changed since the last call; returns their number.
DIRECTOR size_t changedPages(int machine, const char* path, void* buffer, size_t size) {
    static auto copies = new std::map<std::pair<int, std::string>, Content>();
    auto inode = find(machine, path, true);
    Content missing;
    auto changed = updateCopy((*copies)[{machine, path}], inode ? inode->durable : missing);
    size_t count = std::min(size, changed.size());
    std::copy_n(changed.begin(), count, static_cast<uint32_t*>(buffer));
    return count;
}

DIRECTOR uint32_t crc32c(const uint8_t* bytes, size_t size) {
    static constexpr auto table = [] {
        std::array<uint32_t, 256> table{};
        for (uint32_t byte = 0; byte < 256; byte++) {
            table[byte] = byte;
            for (int bit = 0; bit < 8; bit++) table[byte] = table[byte] >> 1 ^ (table[byte] & 1 ? 0x82f63b78 : 0);
        }
        return table;
    }();
    uint32_t sum = ~0u;
    for (size_t index = 0; index < size; index++) sum = sum >> 8 ^ table[(sum ^ bytes[index]) & 255];
    return ~sum;
}

/// Reads the durable batch of a segment that contains `offset`; returns its size, or 0 if there is none.
DIRECTOR size_t readBatch(int machine, const char* path, uint64_t offset, void* buffer, size_t size) {
    struct __attribute__((packed)) {
        uint64_t baseOffset;
        uint32_t length;
        uint8_t others[11];
        uint32_t lastOffsetDelta;
    } header;
    auto inode = find(machine, path, true);
    size_t position = 0;
    while (inode && readAsWritten(inode, true, position, &header, sizeof header) == sizeof header) {
        size_t length = 12 + size_t(be32toh(header.length));
        if (header.length == 0 || length > size || be64toh(header.baseOffset) > offset) break;
        if (offset <= be64toh(header.baseOffset) + be32toh(header.lastOffsetDelta)) {
            return readAsWritten(inode, true, position, buffer, length) == length ? length : 0;
        }
        position += length;
    }
    return 0;
}

/// Flips a bit of a file on disk, and discards the cached copy of that position.
DIRECTOR int rot(int machine, const char* path, uint64_t position, int bit) {
    auto inode = find(machine, path, true);
    if (!inode || position >= std::min(inode->durable.size, inode->content.size)) return -1;
    size_t place = position / pageSize;
    if (std::find(inode->changed.begin(), inode->changed.end(), place) != inode->changed.end()) return -1;
    uint8_t byte = 0;
    readContent(inode->durable, position, &byte, 1);
    byte ^= uint8_t(1 << bit);
    trace("machine %d: %s corrupted at %lu", machine, path, (unsigned long)position);
    writeContent(inode, position, &byte, 1);
    inode->changed.pop_back();
    auto page = inode->content.pages[place];
    auto& old = inode->durable.pages[place];
    if (old && --old->references == 0) destroy(old);
    page->references++;
    old = page;
    inode->rottenPosition = position;
    inode->rottenBits = uint8_t(1 << bit);
    return 0;
}
