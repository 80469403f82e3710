import Glibc

// The Glibc module leaves out what the C library declares only under _GNU_SOURCE.
@_silgen_name("memmem")
private func memmem(
    _ haystack: UnsafeRawPointer, _ count: Int, _ needle: UnsafeRawPointer, _ needleCount: Int
) -> UnsafeRawPointer?

/// Searches and comparisons that use the C library's vectorized routines.
extension UnsafeRawBufferPointer {
    /// Whether `needle` is somewhere in these bytes; an empty one always is.
    func has(_ needle: [UInt8]) -> Bool {
        needle.withUnsafeBytes { needle in
            guard let wanted = needle.baseAddress, !needle.isEmpty else { return true }
            guard let baseAddress, count >= needle.count else { return false }
            return memmem(baseAddress, count, wanted, needle.count) != nil
        }
    }

    func equals(_ other: [UInt8]) -> Bool {
        guard count == other.count else { return false }
        guard let baseAddress, count > 0 else { return true }
        return memcmp(baseAddress, other, count) == 0
    }

    /// Returns the first index of `byte` at or after `start`.
    func find(_ byte: UInt8, from start: Int = 0) -> Int? {
        guard let baseAddress, start < count,
            let found = memchr(baseAddress + start, Int32(byte), count - start)
        else { return nil }
        return UnsafeRawPointer(found) - baseAddress
    }

    func part(_ range: Range<Int>) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: self[range])
    }
}
