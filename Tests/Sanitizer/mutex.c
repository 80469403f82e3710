// Tells ThreadSanitizer of Swift's `Mutex` where threads contend for it; it is loaded with LD_PRELOAD.
//
// Only the fast path of that lock is compiled into a program. The slow one is in Swift's library, which the sanitizer does not
// see, so that it would report everything under a contended lock as a race.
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

SWIFT void lock_slowly(unsigned thread, SELF void *mutex) __asm__(LOCK);
SWIFT bool try_lock_slowly(SELF void *mutex) __asm__(TRY_LOCK);
SWIFT void unlock_slowly(SELF void *mutex) __asm__(UNLOCK);

static __typeof__(lock_slowly) *real_lock;
static __typeof__(try_lock_slowly) *real_try_lock;
static __typeof__(unlock_slowly) *real_unlock;

__attribute__((constructor)) static void prepare(void) {
    real_lock = dlsym(RTLD_NEXT, LOCK);
    real_try_lock = dlsym(RTLD_NEXT, TRY_LOCK);
    real_unlock = dlsym(RTLD_NEXT, UNLOCK);
    // A search that fails must not look like an error of the program's own.
    dlerror();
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
