#include "memory.h"

#include <cstdlib>

namespace simulation {

namespace {
/// Free lists, one per size class.
struct Heap {
    uintptr_t next;
    void* free[512];
};
Heap& heap() { return *reinterpret_cast<Heap*>(memoryAddress); }

/// Small sizes are rounded up to 16 bytes, others to a quarter of a power of two.
size_t rounded(size_t size, size_t& list) {
    if (size <= 2048) {
        list = (size + 15) / 16;
        if (list == 0) list = 1;
        return list * 16;
    }
    size_t power = 63 - __builtin_clzll(size - 1), step = size_t(1) << (power - 2);
    size_t quarters = (size - 1) / step + 1;
    list = 128 + (power - 10) * 4 + (quarters - 4);
    return quarters * step;
}
}  // namespace

void* allocate(size_t size) {
    size_t list, whole = rounded(size, list);
    if (void* block = heap().free[list]) {
        heap().free[list] = *static_cast<void**>(block);
        return block;
    }
    if (heap().next == 0) heap().next = memoryAddress + (size_t(16) << 20);
    auto block = heap().next;
    heap().next += whole;
    if (heap().next > memoryAddress + memorySize) abort();
    return reinterpret_cast<void*>(block);
}

void release(void* pointer, size_t size) {
    if (!pointer) return;
    size_t list;
    rounded(size, list);
    *static_cast<void**>(pointer) = heap().free[list];
    heap().free[list] = pointer;
}

}  // namespace simulation
