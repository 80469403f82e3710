import Essentials
public import NIOCore
import Records

/// A consumed record.
///
/// The key and the value are slices of the fetched batch, not copies.
public struct ConsumedRecord: Sendable, Hashable {
    public var topic: String
    public var partition: Int32
    public var offset: Int64
    /// Milliseconds since the Unix epoch.
    public var timestamp: Int64
    public var key: ByteBuffer?
    /// `nil` is a tombstone.
    public var value: ByteBuffer?
    public var headers: [RecordHeader]
    /// The epoch of the leader that wrote the record.
    public var leaderEpoch: Int32

    /// The offset to commit after processing this record and all earlier ones.
    public var commitOffset: GroupOffset {
        GroupOffset(
            topic: topic, partition: partition, offset: offset + 1, leaderEpoch: leaderEpoch)
    }
}

/// Consecutive records of one partition, from one fetch.
public struct ConsumedRecords: Sendable {
    public let topic: String
    public let partition: Int32
    /// The first requested offset, before which the records of the first batch are skipped.
    public var startOffset: Int64 { start.rawValue }
    /// The offset at which consumption continues.
    ///
    /// There are no records between the last record and this offset.
    public var nextOffset: Int64 { next.rawValue }
    /// The partition's high watermark at the time of the fetch.
    public var highWatermark: Int64 { highWatermarkOffset.rawValue }
    /// The size of the batches as fetched.
    public var byteCount: Int { batches.readableBytes }
    /// The offsets that were skipped because they are out of range, in which case there are no records.
    public private(set) var gap: OffsetGap?

    /// The offset to commit after processing all of these records.
    public var commitOffset: GroupOffset {
        GroupOffset(
            topic: topic, partition: partition, offset: nextOffset,
            leaderEpoch: end.epoch?.rawValue)
    }

    private var start: Offset
    private var next: Offset
    let highWatermarkOffset: Offset
    private let epoch: LeaderEpoch
    private let batches: ByteBuffer
    private let aborted: AbortedRecords

    /// - Parameter epoch: The leader epoch of all of the batches.
    init(
        topic: String, partition: Int32, start: Offset, next: Offset, highWatermark: Offset,
        epoch: LeaderEpoch, batches: ByteBuffer, leavingOut aborted: AbortedRecords = .init()
    ) {
        self.topic = topic
        self.partition = partition
        self.start = start
        self.next = next
        self.highWatermarkOffset = highWatermark
        self.epoch = epoch
        self.batches = batches
        self.aborted = aborted
    }

    /// Creates an empty value that reports a gap.
    init(_ gap: OffsetGap) {
        self.init(
            topic: gap.topic, partition: gap.partition, start: Offset(gap.start),
            next: Offset(gap.end), highWatermark: Offset(gap.end), epoch: .none,
            batches: ByteBuffer())
        self.gap = gap
    }

    /// The position after these records.
    var end: ReadPosition { ReadPosition(offset: next, epoch: gap == nil ? epoch : nil) }
    /// The position before these records.
    var startPosition: ReadPosition { ReadPosition(offset: start, epoch: nil) }

    /// Returns the records from `offset` on.
    func from(_ offset: Offset) -> ConsumedRecords {
        var rest = self
        if offset > start {
            rest.start = offset
            rest.gap = nil
        }
        return rest
    }

    /// Returns the records before `offset`.
    func upTo(_ offset: Offset) -> ConsumedRecords {
        var part = self
        part.next = min(next, offset)
        return part
    }

    /// Calls `body` with every record, in order.
    ///
    /// - Throws: `CORRUPT_MESSAGE` if a record cannot be decoded, or the error that `body` throws.
    public func forEach(_ body: (ConsumedRecord) throws -> Void) throws {
        var reader = RecordReader(batches, checksCRC: false, leavingOut: aborted)
        while let record = try nextRecord(&reader) {
            try body(record)
        }
    }

    /// Decodes and returns all records.
    ///
    /// - Throws: `CORRUPT_MESSAGE` if a record cannot be decoded.
    public func all() throws(MillraceError) -> [ConsumedRecord] {
        var reader = RecordReader(batches, checksCRC: false, leavingOut: aborted)
        var records: [ConsumedRecord] = []
        while let record = try nextRecord(&reader) { records.append(record) }
        return records
    }

    /// Returns the next data record in `start..<next`.
    private func nextRecord(_ reader: inout RecordReader) throws(MillraceError) -> ConsumedRecord? {
        do throws(RecordError) {
            while let record = try reader.next() {
                guard record.offset >= start else { continue }
                guard record.offset < next else { return nil }
                return ConsumedRecord(
                    topic: topic, partition: partition, offset: record.offset.rawValue,
                    timestamp: record.timestamp, key: record.key, value: record.value,
                    headers: record.headers.map { RecordHeader(name: $0.name, value: $0.value) },
                    leaderEpoch: epoch.rawValue)
            }
            return nil
        } catch {
            throw MillraceError(
                .corruptMessage, "cannot decode a record of \(topic)-\(partition): \(error)")
        }
    }
}
