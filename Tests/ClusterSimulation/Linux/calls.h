// Helpers for the C library functions that the simulation interposes.
#pragma once
#include <dlfcn.h>
#include <errno.h>

#include "kernel.h"

/// The C library's own implementation of a function, for calls that are not simulated.
#define REAL(name)                                                                       \
    ([] {                                                                                \
        static auto function = reinterpret_cast<decltype(&::name)>(dlsym(RTLD_NEXT, #name)); \
        return function;                                                                 \
    }())
#define SIMULATED extern "C" __attribute__((visibility("default")))

namespace simulation {
inline int failed(int code) {
    errno = code;
    return -1;
}
}  // namespace simulation
