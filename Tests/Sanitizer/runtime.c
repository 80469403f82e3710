// Tells ThreadSanitizer of two ways in which Swift's library orders threads; it is loaded with LD_PRELOAD.
//
// Only the fast path of `Mutex` is compiled into a program. The slow one is in the library, which the sanitizer does not
// see, so that it would report everything under a contended lock as a race.
//
// A task whose continuation is resumed before it has begun to wait simply goes on. The library tells the sanitizer that the
// resuming thread has released the task, but that the task acquires itself only if it had to be scheduled again.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdbool.h>

#define LOCK "$s15Synchronization12_MutexHandleV9_lockSlowyys6UInt32VF"
#define TRY_LOCK "$s15Synchronization12_MutexHandleV12_tryLockSlowSbyF"
#define UNLOCK "$s15Synchronization12_MutexHandleV11_unlockSlowyyF"
#define SWIFT __attribute__((swiftcall))
#define SELF __attribute__((swift_context))

// Weak, since programs without the sanitizer inherit this library from those that start them.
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
    // A search that fails must not look like an error of the program's own.
    dlerror();
}

// The wait itself can't be wrapped, since the library calls it directly. This is the first call after any `await` has returned.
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
