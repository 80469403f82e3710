/// Kafka's default partitioning of keyed records, which the client library and the brokers share.
package enum KeyPartitioner {
    /// Returns the partition for a record with this key; `count` is at least 1.
    package static func partition(forKey key: UnsafeRawBufferPointer, of count: Int) -> Int32 {
        Int32(Int(murmur2(key) & 0x7fff_ffff) % count)
    }
}
