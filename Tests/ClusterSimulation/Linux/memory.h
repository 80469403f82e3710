// Memory shared by all simulated processes, mapped at the same address in each so that pointers stay valid. It must not
// contain vtables or function pointers, because code addresses differ between processes.
#pragma once
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <vector>

namespace simulation {

constexpr uintptr_t memoryAddress = 0x200000000000;
// Only pages that are touched use memory.
constexpr size_t memorySize = size_t(256) << 30;

void* allocate(size_t size);
void release(void* pointer, size_t size);
inline bool isShared(const void* pointer) {
    return uintptr_t(pointer) - memoryAddress < memorySize;
}

template <class T>
struct Allocator {
    using value_type = T;
    Allocator() = default;
    template <class U>
    Allocator(const Allocator<U>&) {}
    T* allocate(size_t count) { return static_cast<T*>(simulation::allocate(count * sizeof(T))); }
    void deallocate(T* pointer, size_t count) { release(pointer, count * sizeof(T)); }
    bool operator==(const Allocator&) const { return true; }
};

template <class T>
using Vector = std::vector<T, Allocator<T>>;
template <class T>
using Queue = std::deque<T, Allocator<T>>;
template <class Key, class Value>
using Map = std::map<Key, Value, std::less<>, Allocator<std::pair<const Key, Value>>>;
using String = std::basic_string<char, std::char_traits<char>, Allocator<char>>;

template <class T, class... Arguments>
T* make(Arguments... arguments) {
    return new (allocate(sizeof(T))) T{arguments...};
}
template <class T>
void destroy(T* pointer) {
    pointer->~T();
    release(pointer, sizeof(T));
}

}  // namespace simulation
