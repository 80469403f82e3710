// Annotates two kinds of synchronization in the Swift runtime for ThreadSanitizer. Loaded with LD_PRELOAD.
//
// Only the fast path of `Mutex` is inlined into a program. The slow path is in the uninstrumented runtime, so the sanitizer
// would report every access under a contended lock as a race.
//
// A task whose continuation is resumed before it suspends keeps running. The runtime annotates the release by the resuming
// thread, but annotates the matching acquire only if the task is rescheduled.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>

#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define TRY_LOCK "$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"
#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

// Weak, because uninstrumented child processes inherit this library.
__attribute__((weak)) void __tsan_acquire(void *address);
__attribute__((weak)) void __tsan_release(void *address);
__attribute__((weak)) SWIFT void *swift_task_getCurrent(void);

SWIFT void swift_task_dealloc(void *frame);
SWIFT void lock_slowly(unsigned thread, SELF void *mutex) __asm__(LOCK);
SWIFT bool try_lock_slowly(SELF void *mutex) __asm__(TRY_LOCK);
SWIFT void unlock_slowly(SELF void *mutex) __asm__(UNLOCK);

static __typeof__(swift_task_dealloc) *real_task_dealloc;
static __typeof__(lock_slowly) *real_lock;
static __typeof__(try_lock_slowly) *real_try_lock;
static __typeof__(unlock_slowly) *real_unlock;

__attribute__((constructor)) static void prepare(void) {
    real_task_dealloc = dlsym(RTLD_NEXT, "swift_task_dealloc");
    real_lock = dlsym(RTLD_NEXT, LOCK);
    real_try_lock = dlsym(RTLD_NEXT, TRY_LOCK);
    real_unlock = dlsym(RTLD_NEXT, UNLOCK);
    // Clear the error of a failed lookup, so that the program does not see it.
    dlerror();
}

// The runtime calls the wait directly, so it cannot be wrapped. This is the first call after any `await` returns.
SWIFT void swift_task_dealloc(void *frame) {
    void *task = __tsan_acquire ? swift_task_getCurrent() : 0;
    if (task) __tsan_acquire(task);
    real_task_dealloc(frame);
}

SWIFT void lock_slowly(unsigned thread, SELF void *mutex) {
    real_lock(thread, mutex);
    if (__tsan_acquire) __tsan_acquire(mutex);
}

SWIFT bool try_lock_slowly(SELF void *mutex) {
    bool is_locked = real_try_lock(mutex);
    if (is_locked && __tsan_acquire) __tsan_acquire(mutex);
    return is_locked;
}

SWIFT void unlock_slowly(SELF void *mutex) {
    if (__tsan_release) __tsan_release(mutex);
    real_unlock(mutex);
}
