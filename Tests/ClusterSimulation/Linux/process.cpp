// Process startup and exit in the simulation.
#include <fcntl.h>
#include <linux/futex.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "calls.h"

using namespace simulation;

void prepareThreads();
void startSignals();

/// Handles a normal exit; the rest of the real teardown does not affect the simulation.
static void end(int status) {
    if (!self) return;
    auto process = self->process;
    process->status = status << 8;
    endThreads(process);
    self = nullptr;
    passTurn();
}

SIMULATED __attribute__((noreturn)) void _exit(int status) {
    end(status);
    raw(SYS_exit_group, status);
    __builtin_unreachable();
}

static void ending(int status, void*) { end(status); }

__attribute__((constructor)) static void start() {
    auto number = getenv("SIMULATED_PROCESS");
    if (!number) return;
    auto memory = REAL(mmap)(
        reinterpret_cast<void*>(memoryAddress), memorySize, PROT_READ | PROT_WRITE,
        MAP_SHARED | MAP_FIXED | MAP_NORESERVE, atoi(getenv("SIMULATED_MEMORY")), 0);
    if (memory == MAP_FAILED) abort();
    // Keep the shared memory out of core dumps.
    madvise(memory, memorySize, MADV_DONTDUMP);
    // No process outlives the director.
    raw(SYS_prctl, PR_SET_PDEATHSIG, SIGKILL);
    prepareThreads();
    auto process = kernel->processes[size_t(atoi(number))];
    auto thread = process->threads[0];
    thread->realID = raw(SYS_gettid);
    thread->handle = pthread_self();
    __atomic_store_n(&process->hasStarted, true, __ATOMIC_SEQ_CST);
    awaitTurn(thread);
    self = thread;
    on_exit(ending, nullptr);
    startSignals();
}
