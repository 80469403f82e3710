// The simulated kernel: machines, processes, threads, time, network and disks.
//
// Processes and threads are real, but only one thread in the whole simulation runs at a time: it has the "turn", and
// keeps it until it would block. The seed alone determines which thread runs next and how time advances.
#pragma once
#include <pthread.h>
#include <sys/types.h>

#include <climits>

#include "memory.h"

namespace simulation {

struct Process;
struct Machine;
struct Description;
struct Inode;

constexpr int64_t never = INT64_MAX;
constexpr int64_t microsecond = 1000, millisecond = 1000 * microsecond, second = 1000 * millisecond;
constexpr int maxMachines = 64;
/// The lowest simulated file descriptor; lower ones are real.
constexpr int firstDescriptor = 1000;

/// A pseudorandom number generator (SplitMix64).
struct Random {
    uint64_t state = 0;
    uint64_t next() {
        uint64_t z = (state += 0x9e3779b97f4a7c15);
        z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9;
        z = (z ^ (z >> 27)) * 0x94d049bb133111eb;
        return z ^ (z >> 31);
    }
    /// A number below `limit`.
    uint64_t below(uint64_t limit) { return limit == 0 ? 0 : next() % limit; }
    bool chance(double probability) { return (next() >> 11) * 0x1.0p-53 < probability; }
};

struct Thread {
    enum State { running, ready, waiting, ended };
    /// Set when this thread gets the turn; the real thread blocks on this word.
    uint32_t turn = 0;
    int id = 0;
    Process* process = nullptr;
    State state = ready;
    /// The wait channel: an address in the thread's process, or an object in shared memory.
    std::pair<Process*, const void*> awaited;
    /// Counts waits, so that the timeout of an earlier wait is ignored.
    uint64_t wait = 0;
    bool timedOut = false;
    pthread_t handle = 0;
    int realID = 0;
    bool isJoined = false;
};

struct Process {
    int id = 0;
    Machine* machine = nullptr;
    pid_t realID = 0;
    bool isAlive = true, isPaused = false, hasStarted = false;
    int status = 0;
    Vector<Description*> descriptions;
    Vector<Thread*> threads;
    /// Threads that are runnable while the process is paused.
    Vector<Thread*> held;
    Random random;
    /// Standard error that the director has not read yet.
    String errors;
    /// Addresses of the signal handlers.
    uintptr_t handlers[65] = {};
    Queue<int> signals;
};

/// An event scheduled in simulated time.
struct Event {
    enum Kind { timeout, transmit, arrive, connect, connected, timer };
    int64_t time;
    uint64_t number;
    Kind kind;
    void* subject;
    uint64_t detail;
    bool operator<(const Event& other) const {
        return time != other.time ? time > other.time : number > other.number;
    }
};

// MARK: Disks

constexpr size_t pageSize = 4096, sectorSize = 512;

/// A copy-on-write page of file data.
struct Page {
    int references = 1;
    uint8_t bytes[pageSize] = {};
};

/// A file's contents; a missing page is all zeros.
struct Content {
    size_t size = 0;
    Vector<Page*> pages;
};

struct Inode {
    bool isDirectory = false;
    uint64_t number = 0;
    struct Disk* disk = nullptr;
    /// The number of directory entries and open descriptions that refer to the inode.
    int references = 0;
    Content content, durable;
    /// Dirty pages.
    Vector<uint32_t> changed;
    /// Syncs are numbered in start order; the newest completed one determines the durable contents.
    uint64_t begunSyncs = 0, endedSync = 0;
    /// The position and bit mask of injected corruption that has not been overwritten; a mask of 0 means none.
    size_t rottenPosition = 0;
    uint8_t rottenBits = 0;
    Map<String, Inode*> names, durableNames;
    /// The holder of the file lock.
    Description* lock = nullptr;
};

/// A directory change that is not durable yet; its parts become durable atomically.
struct NameChange {
    struct Part {
        Inode* directory;
        String name;
        Inode* inode;
    };
    Vector<Part> parts;
};

struct Disk {
    Inode* root = nullptr;
    Vector<NameChange> changes;
    uint64_t lastNumber = 1;
    size_t capacity = size_t(4) << 30, used = 0;
    /// The latency of a sync, and of any other call.
    int64_t syncTime = millisecond, callTime = 2 * microsecond;
    /// The fraction of reads that miss the page cache.
    double coldReads = 0;
    bool isHung = false;
    /// Whether the director inspects each write and sync, and whether one is waiting for inspection.
    bool isWatched = false, hasNews = false;
    /// How many of the next syncs, reads and writes fail, and with which errno.
    int failingSyncs = 0, failingReads = 0, failingWrites = 0, failure = 5;
    /// If not empty, only syncs of these paths fail.
    String failingPaths;
    /// Paths whose syncs succeed without effect, to simulate a missing fsync.
    String forgottenSyncs;
};

// MARK: Descriptors

struct Segment {
    String bytes;
    size_t sent = 0;
    bool isEnd = false;
    int error = 0;
};

struct Interest {
    int descriptor;
    Description* description;
    uint32_t events;
    uint64_t data;
    uint64_t seen;
};

/// An open file description.
struct Description {
    enum Kind { file, directory, socket, listener, selector, counter, clock, pipeInput, pipeOutput, text };
    Kind kind;
    Process* process = nullptr;
    int references = 1;
    int flags = 0;
    /// Counts state changes, for edge-triggered polling.
    uint64_t changes = 1;
    Vector<Description*> selectors;
    // Files
    Inode* inode = nullptr;
    String path;
    off_t position = 0;
    // Event and timer descriptors
    uint64_t count = 0;
    int64_t due = never, interval = 0;
    uint64_t arming = 0;
    // epoll
    Vector<Interest> interests;
    // Pipes, system files and the receive buffer of a connection
    String bytes;
    size_t taken = 0;
    bool isAtEnd = false;
    // Connections
    Machine* machine = nullptr;
    int machineBoot = 0;
    int port = 0, peerPort = 0;
    Machine* peerMachine = nullptr;
    Description* peer = nullptr;
    bool isConnecting = false, isConnected = false, isClosed = false, hasSentEnd = false;
    int error = 0;
    Queue<Segment> unsent, underWay;
    size_t unsentBytes = 0;
    int64_t lastArrival = 0, pause = 0, silentSince = 0;
    bool isTransmitting = false;
    Queue<Description*> accepted;
};

struct Machine {
    int number = 0;
    bool isOn = true;
    /// Whether a firewall drops inbound connection attempts; outbound connections still work.
    bool dropsInbound = false;
    /// The number of boots.
    int boot = 0;
    /// The offsets of the machine's clocks from simulated time.
    int64_t clockOffset = 0, bootOffset = 0;
    Map<int, Description*> listeners;
    int lastPort = 32768;
    Map<String, Disk*> disks;
};

/// The network path from one machine to another, in one direction.
struct Path {
    bool isCut = false;
    double loss = 0;
    int64_t delay = 0;
};

/// A chunk of a process's standard output.
struct Remark {
    int64_t time;
    int process;
    String text;
};

struct Kernel {
    int64_t now = 0;
    uint64_t hash = 0xcbf29ce484222325;
    uint64_t switches = 0, eventCount = 0;
    int lastThread = 0, lastProcess = 0;
    Random random;
    Thread* current = nullptr;
    Thread* director = nullptr;
    /// An exiting thread that has passed on its turn but still exists in the real system.
    int leavingProcess = 0, leavingThread = 0;
    Vector<Event> events;
    Vector<Thread*> ready;
    Map<std::pair<Process*, const void*>, Queue<Thread*>> waiting;
    Vector<Process*> processes;
    /// Output that the director has not read yet, oldest first.
    Queue<Remark> remarks;
    Machine machines[maxMachines];
    Path paths[maxMachines][maxMachines];
    /// Network latency between machines.
    int64_t latency = 100 * microsecond, jitter = 200 * microsecond;
    /// The probability that a runnable thread is preempted.
    double preemption = 0;
    int64_t stepTime = 2 * microsecond;
    int traceFile = -1;
};

inline Kernel* const kernel = reinterpret_cast<Kernel*>(memoryAddress + 65536);
/// The current thread; `nullptr` outside a simulation.
extern __thread Thread* self __attribute__((tls_model("initial-exec")));

// Scheduling
void add(int64_t time, Event::Kind kind, void* subject, uint64_t detail = 0);
/// Blocks until woken or until `deadline`; returns false on timeout.
bool wait(Process* process, const void* what, int64_t deadline = never);
void wake(Process* process, const void* what, int count = INT_MAX);
void sleepUntil(int64_t time);
/// Occasionally yields to other threads, to simulate preemption.
void mayYield();
void yield();
Thread* makeThread(Process* process);
/// Blocks the real thread until it has the turn.
void awaitTurn(Thread* thread);
/// Passes the turn to the next thread without waiting to get it back.
void passTurn();
void makeReady(Thread* thread);
void endThreads(Process* process);
int raw(long number, long a = 0, long b = 0, long c = 0, long d = 0, long e = 0, long f = 0);
void trace(const char* format, ...) __attribute__((format(printf, 1, 2)));
inline bool isTracing() { return kernel->traceFile >= 0; }
void note(uint64_t value);

// Descriptors
int install(Process* process, Description* description);
Description* find(int descriptor);
void unref(Description* description);
int closeDescriptor(Process* process, int descriptor);
uint32_t readiness(Description* description);
void changed(Description* description);
void happen(const Event& event);

// Network
void closeSocket(Description* socket);
ssize_t sendBytes(Description* socket, const void* bytes, size_t count);
ssize_t receiveBytes(Description* socket, void* bytes, size_t count);
void finish(Description* socket);
void loseConnections(Machine* machine);

// Disks
Disk* findDisk(Machine* machine, const char* path, String& rest);
void unrefInode(Inode* inode);
void losePower(Disk* disk, double kept);
size_t readContent(const Content& content, size_t position, void* bytes, size_t count);
void writeContent(Inode* inode, size_t position, const void* bytes, size_t count);
Inode* lookUp(Disk* disk, const String& path, bool isDurable = false);

}  // namespace simulation
