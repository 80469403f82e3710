// The C library's functions for threads, locks and clocks.
#include <linux/futex.h>
#include <sched.h>
#include <semaphore.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>

#include "calls.h"

using namespace simulation;

// MARK: Time

static constexpr int64_t dayOfStart = 1'767'225'600;  // 2026

static int64_t timeOfDay() {
    return dayOfStart * second + kernel->now + self->process->machine->clockOffset;
}
static int64_t uptime() { return kernel->now + self->process->machine->bootOffset; }
static int64_t nanoseconds(const timespec* time) { return time->tv_sec * second + time->tv_nsec; }
static timespec spec(int64_t time) { return {time / second, time % second}; }

/// Converts a deadline to kernel time, inferring its clock from its magnitude.
static int64_t deadline(const timespec* time) {
    if (!time) return never;
    if (time->tv_sec > 4'000'000'000) return never;
    auto value = nanoseconds(time);
    return value > dayOfStart * second / 2 ? value - timeOfDay() + kernel->now
                                           : value - uptime() + kernel->now;
}

SIMULATED int clock_gettime(clockid_t clock, timespec* time) {
    if (!self) return REAL(clock_gettime)(clock, time);
    // Reading the clock advances it, so that busy-wait loops terminate.
    kernel->now += 20;
    switch (clock) {
    case CLOCK_REALTIME:
    case CLOCK_REALTIME_COARSE: *time = spec(timeOfDay()); break;
    default: *time = spec(uptime());
    }
    return 0;
}

SIMULATED int gettimeofday(timeval* time, void* zone) {
    if (!self) return REAL(gettimeofday)(time, zone);
    auto now = timeOfDay();
    *time = {now / second, now % second / microsecond};
    return 0;
}

SIMULATED time_t time(time_t* result) {
    if (!self) return REAL(time)(result);
    time_t now = timeOfDay() / second;
    if (result) *result = now;
    return now;
}

SIMULATED int nanosleep(const timespec* time, timespec* rest) {
    if (!self) return REAL(nanosleep)(time, rest);
    sleepUntil(kernel->now + nanoseconds(time));
    return 0;
}

SIMULATED int clock_nanosleep(clockid_t clock, int flags, const timespec* time, timespec* rest) {
    if (!self) return REAL(clock_nanosleep)(clock, flags, time, rest);
    sleepUntil(flags & TIMER_ABSTIME ? deadline(time) : kernel->now + nanoseconds(time));
    return 0;
}

SIMULATED int usleep(useconds_t time) {
    if (!self) return REAL(usleep)(time);
    sleepUntil(kernel->now + int64_t(time) * microsecond);
    return 0;
}

SIMULATED unsigned sleep(unsigned seconds) {
    if (!self) return REAL(sleep)(seconds);
    sleepUntil(kernel->now + seconds * second);
    return 0;
}

SIMULATED int sched_yield() {
    if (!self) return REAL(sched_yield)();
    yield();
    return 0;
}

// MARK: Randomness

static void fill(void* buffer, size_t count) {
    auto bytes = static_cast<uint8_t*>(buffer);
    for (size_t place = 0; place < count; place++) bytes[place] = uint8_t(self->process->random.next() >> 32);
}

SIMULATED ssize_t getrandom(void* buffer, size_t count, unsigned flags) {
    if (!self) return REAL(getrandom)(buffer, count, flags);
    fill(buffer, count);
    return ssize_t(count);
}

SIMULATED int getentropy(void* buffer, size_t count) {
    if (!self) return REAL(getentropy)(buffer, count);
    fill(buffer, count);
    return 0;
}

SIMULATED void arc4random_buf(void* buffer, size_t count) {
    if (!self) return REAL(arc4random_buf)(buffer, count);
    fill(buffer, count);
}

SIMULATED uint32_t arc4random() {
    if (!self) return REAL(arc4random)();
    return uint32_t(self->process->random.next() >> 32);
}

// MARK: Process and host identity

SIMULATED pid_t getpid() { return self ? self->process->id : REAL(getpid)(); }

SIMULATED long sysconf(int name) {
    if (self && (name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF)) return 2;
    return REAL(sysconf)(name);
}

static int twoProcessors(size_t size, cpu_set_t* set) {
    memset(set, 0, size);
    CPU_SET(0, set);
    CPU_SET(1, set);
    return 0;
}

SIMULATED int sched_getaffinity(pid_t process, size_t size, cpu_set_t* set) __THROW {
    return self ? twoProcessors(size, set) : REAL(sched_getaffinity)(process, size, set);
}

SIMULATED int pthread_getaffinity_np(pthread_t thread, size_t size, cpu_set_t* set) __THROW {
    return self ? twoProcessors(size, set) : REAL(pthread_getaffinity_np)(thread, size, set);
}

SIMULATED int getrlimit(__rlimit_resource_t resource, rlimit* limit) __THROW {
    if (!self || resource != RLIMIT_NOFILE) return REAL(getrlimit)(resource, limit);
    *limit = {65536, 65536};
    return 0;
}

SIMULATED int setrlimit(__rlimit_resource_t resource, const rlimit* limit) __THROW {
    return self ? 0 : REAL(setrlimit)(resource, limit);
}

SIMULATED int setpriority(__priority_which_t which, id_t who, int priority) __THROW {
    return self ? 0 : REAL(setpriority)(which, who, priority);
}

SIMULATED int gethostname(char* name, size_t size) __THROW {
    if (!self) return REAL(gethostname)(name, size);
    strncpy(name, "simulated", size);
    return 0;
}

// MARK: Threads

namespace {
struct Start {
    void* (*function)(void*);
    void* argument;
    Thread* thread;
};

pthread_key_t endKey;

void leave() {
    auto thread = self;
    thread->state = Thread::ended;
    wake(thread->process, thread);
    auto& threads = thread->process->threads;
    if (thread->isJoined) threads.erase(std::remove(threads.begin(), threads.end(), thread), threads.end());
    kernel->leavingProcess = thread->process->realID;
    kernel->leavingThread = thread->realID;
    self = nullptr;
    passTurn();
}

/// Called up to four times at thread exit; by the last round, all other destructors have run.
void ending(void* round) {
    auto number = reinterpret_cast<uintptr_t>(round);
    if (!self) return;
    if (number < 4) {
        REAL(pthread_setspecific)(endKey, reinterpret_cast<void*>(number + 1));
    } else {
        leave();
    }
}

void* enter(void* pointer) {
    auto start = *static_cast<Start*>(pointer);
    self = start.thread;
    self->realID = raw(SYS_gettid);
    awaitTurn(self);
    // Freed only now, because work that a thread does outside its turn has no deterministic order.
    free(pointer);
    REAL(pthread_setspecific)(endKey, reinterpret_cast<void*>(1));
    return start.function(start.argument);
}

Thread* find(pthread_t handle) {
    auto& threads = self->process->threads;
    for (size_t place = threads.size(); place-- > 0;) {
        if (threads[place]->handle == handle && !threads[place]->isJoined) return threads[place];
    }
    return nullptr;
}
}  // namespace

void prepareThreads() { REAL(pthread_key_create)(&endKey, ending); }

SIMULATED int pthread_create(
    pthread_t* handle, const pthread_attr_t* attributes, void* (*function)(void*), void* argument) __THROWNL {
    if (!self) return REAL(pthread_create)(handle, attributes, function, argument);
    auto thread = makeThread(self->process);
    int state = PTHREAD_CREATE_JOINABLE;
    if (attributes) pthread_attr_getdetachstate(attributes, &state);
    auto start = static_cast<Start*>(malloc(sizeof(Start)));
    *start = {function, argument, thread};
    pthread_t made = 0;
    int result = REAL(pthread_create)(&made, attributes, enter, start);
    if (result != 0) return result;
    thread->handle = made;
    thread->isJoined = state == PTHREAD_CREATE_DETACHED;
    *handle = made;
    kernel->ready.push_back(thread);
    return 0;
}

SIMULATED int pthread_join(pthread_t handle, void** result) {
    if (!self) return REAL(pthread_join)(handle, result);
    if (auto thread = find(handle)) {
        while (thread->state != Thread::ended) wait(self->process, thread);
        thread->isJoined = true;
        auto& threads = self->process->threads;
        threads.erase(std::remove(threads.begin(), threads.end(), thread), threads.end());
    }
    return REAL(pthread_join)(handle, result);
}

SIMULATED int pthread_detach(pthread_t handle) __THROW {
    if (self) {
        if (auto thread = find(handle)) thread->isJoined = true;
    }
    return REAL(pthread_detach)(handle);
}

SIMULATED int sigsuspend(const sigset_t* mask) {
    if (!self) return REAL(sigsuspend)(mask);
    wait(nullptr, self);
    return failed(EINTR);
}

// MARK: Locks

/// The number of threads in this process that are waiting for a lock.
static int lockWaiters = 0;

template <class Try>
static int lock(void* lock, Try attempt, int64_t deadline = never) {
    while (true) {
        int result = attempt();
        if (result != EBUSY) return result;
        lockWaiters++;
        bool isWoken = wait(self->process, lock, deadline);
        lockWaiters--;
        if (!isWoken && deadline != never && deadline <= kernel->now) return ETIMEDOUT;
    }
}

SIMULATED int pthread_mutex_lock(pthread_mutex_t* mutex) __THROWNL {
    if (!self) return REAL(pthread_mutex_lock)(mutex);
    int result = REAL(pthread_mutex_trylock)(mutex);
    if (result != EBUSY) return result;
    return lock(mutex, [&] { return REAL(pthread_mutex_trylock)(mutex); });
}

static int unlock(pthread_mutex_t* mutex) {
    int result = REAL(pthread_mutex_unlock)(mutex);
    if (lockWaiters > 0) wake(self->process, mutex, 1);
    return result;
}

SIMULATED int pthread_mutex_unlock(pthread_mutex_t* mutex) __THROWNL {
    if (!self) return REAL(pthread_mutex_unlock)(mutex);
    int result = unlock(mutex);
    mayYield();
    return result;
}

SIMULATED int pthread_rwlock_rdlock(pthread_rwlock_t* mutex) __THROWNL {
    if (!self) return REAL(pthread_rwlock_rdlock)(mutex);
    return lock(mutex, [&] { return REAL(pthread_rwlock_tryrdlock)(mutex); });
}

SIMULATED int pthread_rwlock_wrlock(pthread_rwlock_t* mutex) __THROWNL {
    if (!self) return REAL(pthread_rwlock_wrlock)(mutex);
    return lock(mutex, [&] { return REAL(pthread_rwlock_trywrlock)(mutex); });
}

SIMULATED int pthread_rwlock_unlock(pthread_rwlock_t* mutex) __THROWNL {
    int result = REAL(pthread_rwlock_unlock)(mutex);
    if (self && lockWaiters > 0) wake(self->process, mutex);
    return result;
}

static int awaitCondition(pthread_cond_t* condition, pthread_mutex_t* mutex, int64_t deadline) {
    int result = unlock(mutex);
    if (result != 0) return result;
    bool isWoken = wait(self->process, condition, deadline);
    pthread_mutex_lock(mutex);
    return isWoken ? 0 : ETIMEDOUT;
}

SIMULATED int pthread_cond_wait(pthread_cond_t* condition, pthread_mutex_t* mutex) {
    if (!self) return REAL(pthread_cond_wait)(condition, mutex);
    return awaitCondition(condition, mutex, never);
}

SIMULATED int pthread_cond_timedwait(
    pthread_cond_t* condition, pthread_mutex_t* mutex, const timespec* time) {
    if (!self) return REAL(pthread_cond_timedwait)(condition, mutex, time);
    return awaitCondition(condition, mutex, deadline(time));
}

SIMULATED int pthread_cond_clockwait(
    pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock, const timespec* time) {
    if (!self) return REAL(pthread_cond_clockwait)(condition, mutex, clock, time);
    return awaitCondition(condition, mutex, deadline(time));
}

SIMULATED int pthread_cond_signal(pthread_cond_t* condition) __THROWNL {
    if (!self) return REAL(pthread_cond_signal)(condition);
    wake(self->process, condition, 1);
    return 0;
}

SIMULATED int pthread_cond_broadcast(pthread_cond_t* condition) __THROWNL {
    if (!self) return REAL(pthread_cond_broadcast)(condition);
    wake(self->process, condition);
    return 0;
}

// A simulated semaphore is a plain counter.
static int& value(sem_t* semaphore) { return *reinterpret_cast<int*>(semaphore); }

SIMULATED int sem_init(sem_t* semaphore, int isShared, unsigned start) __THROW {
    value(semaphore) = int(start);
    return 0;
}
SIMULATED int sem_destroy(sem_t*) __THROW { return 0; }
SIMULATED int sem_post(sem_t* semaphore) __THROWNL {
    value(semaphore)++;
    if (self) wake(self->process, semaphore, 1);
    return 0;
}
static int awaitSemaphore(sem_t* semaphore, int64_t deadline) {
    while (value(semaphore) <= 0) {
        if (!wait(self->process, semaphore, deadline) && value(semaphore) <= 0) return failed(ETIMEDOUT);
    }
    value(semaphore)--;
    return 0;
}
SIMULATED int sem_wait(sem_t* semaphore) { return awaitSemaphore(semaphore, never); }
SIMULATED int sem_trywait(sem_t* semaphore) __THROWNL {
    if (value(semaphore) <= 0) return failed(EAGAIN);
    value(semaphore)--;
    return 0;
}
SIMULATED int sem_timedwait(sem_t* semaphore, const timespec* time) {
    return awaitSemaphore(semaphore, deadline(time));
}

/// `futex(2)`, on which Swift's and libdispatch's own locks are built.
static long futex(uint32_t* word, int operation, uint32_t expected, const timespec* time) {
    auto process = self->process;
    switch (operation & FUTEX_CMD_MASK) {
    case FUTEX_WAIT:
    case FUTEX_WAIT_BITSET: {
        if (__atomic_load_n(word, __ATOMIC_SEQ_CST) != expected) return failed(EAGAIN);
        bool isAbsolute = (operation & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET;
        auto end = !time ? never : isAbsolute ? deadline(time) : kernel->now + nanoseconds(time);
        return wait(process, word, end) ? 0 : failed(ETIMEDOUT);
    }
    case FUTEX_WAKE:
    case FUTEX_WAKE_BITSET: {
        auto found = kernel->waiting.find(std::pair<Process*, const void*>(process, word));
        if (found == kernel->waiting.end()) return 0;
        auto count = std::min<size_t>(expected, found->second.size());
        wake(process, word, int(std::min<uint32_t>(expected, INT_MAX)));
        return long(count);
    }
    case FUTEX_LOCK_PI:
    case FUTEX_LOCK_PI2:
        while (true) {
            auto owner = __atomic_load_n(word, __ATOMIC_SEQ_CST);
            if ((owner & FUTEX_TID_MASK) == 0) {
                bool isAwaited = kernel->waiting.count(std::pair<Process*, const void*>(process, word)) > 0;
                __atomic_store_n(word, uint32_t(self->id) | (isAwaited ? FUTEX_WAITERS : 0), __ATOMIC_SEQ_CST);
                return 0;
            }
            __atomic_store_n(word, owner | FUTEX_WAITERS, __ATOMIC_SEQ_CST);
            wait(process, word);
        }
    case FUTEX_TRYLOCK_PI:
        if (__atomic_load_n(word, __ATOMIC_SEQ_CST) & FUTEX_TID_MASK) return failed(EAGAIN);
        __atomic_store_n(word, uint32_t(self->id), __ATOMIC_SEQ_CST);
        return 0;
    case FUTEX_UNLOCK_PI:
        __atomic_store_n(word, 0, __ATOMIC_SEQ_CST);
        wake(process, word, 1);
        return 0;
    default: return failed(ENOSYS);
    }
}

SIMULATED long syscall(long number, ...) __THROW {
    va_list list;
    va_start(list, number);
    long a[6];
    for (auto& argument : a) argument = va_arg(list, long);
    va_end(list);
    if (self) {
        switch (number) {
        case SYS_futex:
            return futex(
                reinterpret_cast<uint32_t*>(a[0]), int(a[1]), uint32_t(a[2]),
                reinterpret_cast<const timespec*>(a[3]));
        case SYS_gettid: return self->id;
        case SYS_getpid: return self->process->id;
        case SYS_getrandom: fill(reinterpret_cast<void*>(a[0]), size_t(a[1])); return a[1];
        case SYS_clock_gettime: return clock_gettime(clockid_t(a[0]), reinterpret_cast<timespec*>(a[1]));
        default: break;
        }
    }
    return REAL(syscall)(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

// MARK: Signals

/// Runs the handlers of signals that the director sends, one at a time.
static void* handleSignals(void*) {
    auto process = self->process;
    while (true) {
        while (process->signals.empty()) wait(process, &process->signals);
        int number = process->signals.front();
        process->signals.pop_front();
        auto handler = process->handlers[number];
        if (handler > 1) {
            reinterpret_cast<void (*)(int)>(handler)(number);
        } else if (handler == 0) {
            _exit(128 + number);
        }
    }
}

void startSignals() {
    pthread_t thread;
    pthread_create(&thread, nullptr, handleSignals, nullptr);
    pthread_detach(thread);
}

static bool isSimulated(int number) {
    switch (number) {
    case SIGTERM:
    case SIGINT:
    case SIGHUP:
    case SIGUSR1:
    case SIGUSR2:
    case SIGPIPE:
    case SIGXFSZ: return self != nullptr;
    default: return false;
    }
}

SIMULATED sighandler_t signal(int number, sighandler_t handler) __THROW {
    if (!isSimulated(number)) return REAL(signal)(number, handler);
    auto old = self->process->handlers[number];
    self->process->handlers[number] = reinterpret_cast<uintptr_t>(handler);
    return reinterpret_cast<sighandler_t>(old);
}

SIMULATED int sigaction(int number, const struct sigaction* action, struct sigaction* old) __THROW {
    using Function = int (*)(int, const struct sigaction*, struct sigaction*);
    static auto real = reinterpret_cast<Function>(dlsym(RTLD_NEXT, "sigaction"));
    if (!isSimulated(number)) return real(number, action, old);
    auto& handler = self->process->handlers[number];
    if (old) {
        memset(old, 0, sizeof *old);
        old->sa_handler = reinterpret_cast<sighandler_t>(handler);
    }
    if (action) handler = reinterpret_cast<uintptr_t>(action->sa_handler);
    return 0;
}
