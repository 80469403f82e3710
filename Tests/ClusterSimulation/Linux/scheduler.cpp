// The thread scheduler and the event queue.
#include <errno.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>

#include "kernel.h"

namespace simulation {

__thread Thread* self __attribute__((tls_model("initial-exec"))) = nullptr;

/// Makes a real system call, bypassing the interposed functions.
int raw(long number, long a, long b, long c, long d, long e, long f) {
    long result;
    register long r10 __asm__("r10") = d;
    register long r8 __asm__("r8") = e;
    register long r9 __asm__("r9") = f;
    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
    return int(result);
}

void note(uint64_t value) { kernel->hash = (kernel->hash ^ value) * 0x100000001b3; }

void trace(const char* format, ...) {
    if (!isTracing()) return;
    char line[1024];
    auto process = self ? self->process : nullptr;
    int count = snprintf(
        line, 128, "%12.6f m%d p%d t%d ", double(kernel->now) / 1e9,
        process && process->machine ? process->machine->number : 0, process ? process->id : 0,
        self ? self->id : 0);
    va_list arguments;
    va_start(arguments, format);
    count += vsnprintf(line + count, sizeof line - 130, format, arguments);
    va_end(arguments);
    count = std::min(count, int(sizeof line) - 2);
    line[count++] = '\n';
    raw(SYS_write, kernel->traceFile, long(line), count);
}

void add(int64_t time, Event::Kind kind, void* subject, uint64_t detail) {
    auto& events = kernel->events;
    events.push_back({time, ++kernel->eventCount, kind, subject, detail});
    std::push_heap(events.begin(), events.end());
}

Thread* makeThread(Process* process) {
    auto thread = make<Thread>();
    thread->id = ++kernel->lastThread;
    thread->process = process;
    if (process) process->threads.push_back(thread);
    return thread;
}

void makeReady(Thread* thread) {
    thread->state = Thread::ready;
    if (thread->process && thread->process->isPaused) {
        thread->process->held.push_back(thread);
    } else if (thread != kernel->director) {
        kernel->ready.push_back(thread);
    }
}

static void expire(Thread* thread, uint64_t number) {
    if (thread->state != Thread::waiting || thread->wait != number) return;
    auto found = kernel->waiting.find(thread->awaited);
    if (found != kernel->waiting.end()) {
        auto& queue = found->second;
        queue.erase(std::remove(queue.begin(), queue.end(), thread), queue.end());
        if (queue.empty()) kernel->waiting.erase(found);
    }
    thread->timedOut = true;
    makeReady(thread);
}

/// Advances time until a thread is runnable, and returns it.
static Thread* next() {
    auto& events = kernel->events;
    while (true) {
        while (!events.empty() && events.front().time <= kernel->now) {
            std::pop_heap(events.begin(), events.end());
            auto event = events.back();
            events.pop_back();
            if (event.kind == Event::timeout) {
                expire(static_cast<Thread*>(event.subject), event.detail);
            } else {
                happen(event);
            }
        }
        if (kernel->director->state == Thread::ready) return kernel->director;
        auto& ready = kernel->ready;
        if (!ready.empty()) {
            size_t place =
                kernel->random.chance(0.2) ? kernel->random.below(std::min(ready.size(), size_t(4))) : 0;
            auto thread = ready[place];
            ready.erase(ready.begin() + place);
            return thread;
        }
        // The queue is never empty, because the director always waits with a deadline.
        kernel->now = std::max(kernel->now, events.front().time);
    }
}

static void hand(Thread* thread) {
    kernel->switches++;
    note(uint64_t(thread->id) << 40 ^ uint64_t(kernel->now));
    kernel->current = thread;
    trace("turn to p%d t%d", thread->process->id, thread->id);
    __atomic_store_n(&thread->turn, 1, __ATOMIC_SEQ_CST);
    raw(SYS_futex, long(&thread->turn), FUTEX_WAKE, 1);
}

void passTurn() { hand(next()); }

/// Whether the running process has died in the real system, for example from a trap.
static bool hasCrashed() {
    auto process = kernel->current->process;
    if (!process || process->realID <= 0) return false;
    int status = 0;
    if (raw(SYS_wait4, process->realID, long(&status), WNOHANG) != process->realID) return false;
    process->realID = 0;
    process->status = status;
    if (kernel->current->process != process || !process->isAlive) return false;
    endThreads(process);
    return true;
}

void awaitTurn(Thread* thread) {
    bool isDirector = thread == kernel->director;
    while (!__atomic_exchange_n(&thread->turn, 0, __ATOMIC_SEQ_CST)) {
        timespec limit{0, 20'000'000};
        raw(SYS_futex, long(&thread->turn), FUTEX_WAIT, 0, isDirector ? long(&limit) : 0);
        if (isDirector && !__atomic_load_n(&thread->turn, __ATOMIC_SEQ_CST) && hasCrashed()) {
            passTurn();
        }
    }
    // Otherwise the exiting thread's teardown would race with the next thread.
    if (kernel->leavingThread) {
        while (raw(SYS_tgkill, kernel->leavingProcess, kernel->leavingThread, 0) == 0) {
            raw(SYS_sched_yield);
        }
        kernel->leavingThread = 0;
    }
    thread->state = Thread::running;
    kernel->now += kernel->stepTime;
}

static void giveTurn() {
    auto thread = self;
    auto other = next();
    if (other == thread) {
        thread->state = Thread::running;
        kernel->now += kernel->stepTime;
        return;
    }
    int error = errno;
    hand(other);
    awaitTurn(thread);
    errno = error;
}

bool wait(Process* process, const void* what, int64_t deadline) {
    auto thread = self;
    if (deadline <= kernel->now) {
        yield();
        return false;
    }
    thread->state = Thread::waiting;
    thread->timedOut = false;
    thread->awaited = {process, what};
    thread->wait++;
    kernel->waiting[thread->awaited].push_back(thread);
    if (deadline != never) add(deadline, Event::timeout, thread, thread->wait);
    giveTurn();
    return !thread->timedOut;
}

void wake(Process* process, const void* what, int count) {
    auto found = kernel->waiting.find(std::pair<Process*, const void*>(process, what));
    if (found == kernel->waiting.end()) return;
    auto& queue = found->second;
    while (count-- > 0 && !queue.empty()) {
        auto thread = queue.front();
        queue.pop_front();
        makeReady(thread);
    }
    if (queue.empty()) kernel->waiting.erase(found);
}

void sleepUntil(int64_t time) { wait(nullptr, self, time); }

void yield() {
    makeReady(self);
    giveTurn();
}

void mayYield() {
    if (kernel->preemption > 0 && kernel->random.chance(kernel->preemption)) yield();
}

/// Stops all threads of the process and closes its descriptors, as the kernel does on exit.
void endThreads(Process* process) {
    if (!process->isAlive) return;
    process->isAlive = false;
    auto isGone = [&](Thread* thread) { return thread->process == process; };
    auto& ready = kernel->ready;
    ready.erase(std::remove_if(ready.begin(), ready.end(), isGone), ready.end());
    process->held.clear();
    for (auto thread : process->threads) {
        if (thread->state == Thread::waiting) {
            auto found = kernel->waiting.find(thread->awaited);
            if (found != kernel->waiting.end()) {
                auto& queue = found->second;
                queue.erase(std::remove(queue.begin(), queue.end(), thread), queue.end());
                if (queue.empty()) kernel->waiting.erase(found);
            }
        }
        thread->state = Thread::ended;
    }
    for (size_t place = 0; place < process->descriptions.size(); place++) {
        if (process->descriptions[place]) closeDescriptor(process, int(place) + firstDescriptor);
    }
    wake(nullptr, kernel->director);
}

}  // namespace simulation
