package import Essentials
package import NIOCore

/// Writes one message of Kafka's protocol as a frame: its length, then its fields.
///
/// Record batches are not copied: the frame is a list of buffers, some of which are the batches as they were read.
package struct KafkaWriter {
    /// Record batches to splice in at `index` of `buffer`.
    private struct Insertion {
        var index: Int
        var records: ByteBuffer
    }

    /// Smaller records are copied, which is cheaper than a separate buffer.
    private static let minInsertionBytes = 1024

    package let version: Int16
    private let isFlexible: Bool
    private var buffer: ByteBuffer
    private var insertions: [Insertion] = []
    private var errorMessages = ErrorMessageBudget()
    /// The names that the request's reader has replaced.
    var placeholders = TopicPlaceholders()

    package init(version: Int16, isFlexible: Bool) {
        self.version = version
        self.isFlexible = isFlexible
        buffer = ByteBufferAllocator().buffer(capacity: 256)
        // A placeholder for the length.
        buffer.writeInteger(Int32(0))
    }

    /// Returns the frame as buffers to send in order.
    ///
    /// A frame above 2 GiB is invalid, because its length does not fit.
    package consuming func finish() -> [ByteBuffer] {
        let inserted = insertions.reduce(0) { $0 + $1.records.readableBytes }
        buffer.setInteger(Int32(clamping: buffer.readableBytes - 4 + inserted), at: 0)
        var buffers: [ByteBuffer] = []
        for insertion in insertions {
            if let slice = buffer.readSlice(length: insertion.index - buffer.readerIndex) {
                buffers.append(slice)
            }
            buffers.append(insertion.records)
        }
        if buffer.readableBytes > 0 { buffers.append(buffer) }
        return buffers
    }

    // MARK: Single values

    package mutating func integer(_ value: some FixedWidthInteger) { buffer.writeInteger(value) }

    package mutating func bool(_ value: Bool) { buffer.writeInteger(value ? 1 : 0 as Int8) }

    package mutating func double(_ value: Double) { buffer.writeInteger(value.bitPattern) }

    package mutating func id(_ value: UniqueID) {
        buffer.writeInteger(value.high)
        buffer.writeInteger(value.low)
    }

    package mutating func error(_ value: ErrorCode?) { buffer.writeInteger(value?.rawValue ?? 0) }

    package mutating func string(_ value: String) { nullableString(value) }

    /// The name of a topic that has a list of partitions.
    package mutating func topicName(_ value: String) { string(placeholders.restore(value)) }

    /// Null if the response has too many error messages; clients then show their own text for the code.
    package mutating func errorMessage(_ value: String?) {
        let isAdmitted = errorMessages.admits(value ?? "")
        nullableString(isAdmitted ? value : nil)
    }

    /// Writes a string, truncated to 32,767 bytes in non-flexible versions.
    package mutating func nullableString(_ value: String?) {
        guard let value else { return length(nil, Int16.self) }
        let count = value.utf8.count
        guard !isFlexible, count > Int16.max else {
            length(count, Int16.self)
            buffer.writeString(value)
            return
        }
        length(Int(Int16.max), Int16.self)
        buffer.writeBytes(value.utf8.prefix(Int(Int16.max)))
    }

    package mutating func bytes(_ value: ByteBuffer) {
        length(value.readableBytes, Int32.self)
        buffer.writeImmutableBuffer(value)
    }

    package mutating func nullableRecords(_ value: ByteBuffer?) {
        length(value?.readableBytes, Int32.self)
        guard let value else { return }
        if value.readableBytes < Self.minInsertionBytes {
            buffer.writeImmutableBuffer(value)
        } else {
            insertions.append(Insertion(index: buffer.writerIndex, records: value))
        }
    }

    package mutating func structure(_ value: some KafkaStruct) { value.write(to: &self) }

    package mutating func nullableStructure(_ value: (some KafkaStruct)?) {
        integer(value == nil ? -1 : 1 as Int8)
        value?.write(to: &self)
    }

    // MARK: Lists

    package mutating func structures(_ values: [some KafkaStruct]) { nullableStructures(values) }

    package mutating func nullableStructures(_ values: [some KafkaStruct]?) {
        length(values?.count, Int32.self)
        for value in values ?? [] { value.write(to: &self) }
    }

    package mutating func strings(_ values: [String]) { nullableStrings(values) }

    package mutating func nullableStrings(_ values: [String]?) {
        length(values?.count, Int32.self)
        for value in values ?? [] { string(value) }
    }

    package mutating func integers(_ values: [some FixedWidthInteger]) { nullableIntegers(values) }

    package mutating func nullableIntegers(_ values: [some FixedWidthInteger]?) {
        length(values?.count, Int32.self)
        for value in values ?? [] { integer(value) }
    }

    // MARK: Tagged fields

    /// Begins the tagged fields at the end of a struct.
    ///
    /// - Parameter count: how many follow, in the order of their tags.
    package mutating func taggedFields(_ count: Int) {
        if isFlexible { unsignedVarint(count) }
    }

    /// - Returns: what `endTaggedField` needs once the value has been written.
    package mutating func beginTaggedField(_ tag: Int) -> Int {
        unsignedVarint(tag)
        return buffer.writerIndex
    }

    /// Inserts the value's length before it.
    package mutating func endTaggedField(_ start: Int) {
        let value = buffer.getBytes(at: start, length: buffer.writerIndex - start) ?? []
        buffer.moveWriterIndex(to: start)
        unsignedVarint(value.count)
        buffer.writeBytes(value)
    }

    // MARK: Lengths

    /// - Parameters:
    ///   - length: `nil` for null.
    ///   - type: the encoding in non-flexible versions.
    private mutating func length<Length: FixedWidthInteger>(_ length: Int?, _ type: Length.Type) {
        if isFlexible {
            unsignedVarint((length ?? -1) + 1)
        } else {
            buffer.writeInteger(Length(length ?? -1))
        }
    }

    private mutating func unsignedVarint(_ value: Int) {
        var rest = value
        while rest >= 0x80 {
            buffer.writeInteger(UInt8(rest & 0x7f | 0x80))
            rest >>= 7
        }
        buffer.writeInteger(UInt8(rest))
    }
}
