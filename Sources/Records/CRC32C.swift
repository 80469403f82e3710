internal import CCRC32C

/// CRC-32C (Castagnoli), the checksum of record batches.
package enum CRC32C {
    /// The checksum of `bytes`, or of what came before and `bytes`, given that one's as `crc`.
    package static func checksum(_ bytes: UnsafeRawBufferPointer, continuing crc: UInt32 = 0)
        -> UInt32
    {
        millrace_crc32c(crc, bytes.baseAddress, bytes.count)
    }

    /// What the checksum `crc` of some bytes becomes when only their beginning changes; the rest is not read again.
    ///
    /// - Parameters:
    ///   - old: the checksum of the beginning as it was, and `new` as it is.
    ///   - restCount: how many bytes follow the beginning.
    package static func checksum(
        _ crc: UInt32, replacing old: UInt32, by new: UInt32, restCount: Int
    ) -> UInt32 {
        crc ^ millrace_crc32c_carry(old ^ new, restCount)
    }

    /// The same checksum without the processor's instruction for it, for tests to compare the two.
    package static func tableChecksum(
        _ bytes: UnsafeRawBufferPointer, continuing crc: UInt32 = 0
    ) -> UInt32 {
        millrace_crc32c_table(crc, bytes.baseAddress, bytes.count)
    }
}
