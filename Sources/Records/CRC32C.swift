import CCRC32C

/// CRC-32C (Castagnoli), the checksum of record batches.
package enum CRC32C {
    /// Returns the checksum of `bytes`, continuing from the checksum `crc` of the preceding bytes.
    package static func checksum(_ bytes: UnsafeRawBufferPointer, continuing crc: UInt32 = 0)
        -> UInt32
    {
        millrace_crc32c(crc, bytes.baseAddress, bytes.count)
    }

    /// Updates the checksum `crc` after only a prefix of the data has changed, without reading the rest.
    ///
    /// - Parameters:
    ///   - old: the checksum of the old prefix; `new` is that of the new prefix.
    ///   - restCount: the number of bytes after the prefix.
    package static func checksum(
        _ crc: UInt32, replacing old: UInt32, by new: UInt32, restCount: Int
    ) -> UInt32 {
        crc ^ millrace_crc32c_carry(old ^ new, restCount)
    }

    /// The table-driven software checksum, which tests compare with the hardware one.
    package static func tableChecksum(
        _ bytes: UnsafeRawBufferPointer, continuing crc: UInt32 = 0
    ) -> UInt32 {
        millrace_crc32c_table(crc, bytes.baseAddress, bytes.count)
    }
}
