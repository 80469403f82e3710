#ifndef MILLRACE_CRC32C_H
#define MILLRACE_CRC32C_H

#include <stddef.h>
#include <stdint.h>

/// Continues the CRC-32C (Castagnoli, RFC 3720 section B.4) `crc` over `length` bytes at `data`.
///
/// Start with 0. The result does not depend on how the data is split. Uses the CPU's CRC instruction if available.
uint32_t millrace_crc32c(uint32_t crc, const void *data, size_t length);

/// The table-driven fallback for CPUs without that instruction.
uint32_t millrace_crc32c_table(uint32_t crc, const void *data, size_t length);

/// Given the exclusive or of two CRCs, returns what it is after both are continued over the same `length` bytes,
/// whatever those are.
uint32_t millrace_crc32c_carry(uint32_t difference, size_t length);

#endif
