package import Essentials
package import NIOCore

/// A record's offset and key for compaction, without copies.
package struct RecordSummary {
    package let offset: Offset
    /// `nil` for a record without a key.
    package let key: UnsafeRawBufferPointer?
    package let isTombstone: Bool
}

/// The result of filtering a batch.
package enum FilteredBatch {
    /// The batch is kept byte for byte.
    case unchanged
    /// Fewer records, or a new delete horizon.
    case changed(ByteBuffer, RecordBatchHeader)
    /// No record remains.
    case emptied
}

extension RecordBatches {
    /// Calls `body` for each record of a batch, in order, until it returns `false`.
    ///
    /// The caller must verify the checksum.
    package static func forEachRecord(
        of batch: ByteBuffer, _ header: RecordBatchHeader,
        _ body: (RecordSummary) -> Bool
    ) throws(RecordError) {
        try records(of: batch, header).withUnsafeReadableBytes { bytes throws(RecordError) in
            var cursor = ByteCursor(bytes)
            for index in 0..<Int(header.recordCount) {
                let (summary, _) = try summary(of: bytes, &cursor, index, header)
                guard body(summary) else { return }
            }
        }
    }

    /// Filters a batch, keeping the records for which `isKept` is true.
    ///
    /// S9: compaction keeps order and offsets. The batch keeps its offset range, epoch, producer, sequences and codec,
    /// and each record its offset and timestamp.
    /// - Parameter deleteHorizon: when the remaining tombstones and markers may be removed, in milliseconds since 1970
    ///   (KIP-534). It is not set if the batch has a horizon already, or is compressed and would exceed
    ///   `maxDecompressedBytes`. `RecordBatchHeader.purgedHorizon` applies to any batch, and replaces an earlier
    ///   horizon.
    package static func filtering(
        _ batch: ByteBuffer, _ header: RecordBatchHeader, deleteHorizon: Int64?,
        maxDecompressedBytes: Int = Compression.maxDecompressedBytes,
        isKept: (RecordSummary) -> Bool
    ) throws(RecordError) -> FilteredBatch {
        let marksPurge = deleteHorizon == RecordBatchHeader.purgedHorizon && !header.isPurged
        let horizon = header.deleteHorizon == nil || marksPurge ? deleteHorizon : nil
        return try records(of: batch, header).withUnsafeReadableBytes { bytes throws(RecordError) in
            var kept: [(layout: RecordLayout, range: Range<Int>)] = []
            var needsHorizon = marksPurge
            var maxTimestamp = Int64(-1)
            var cursor = ByteCursor(bytes)
            for index in 0..<Int(header.recordCount) {
                let start = cursor.position
                let (summary, layout) = try summary(of: bytes, &cursor, index, header)
                guard isKept(summary) else { continue }
                if summary.isTombstone || header.isControl { needsHorizon = true }
                maxTimestamp = max(maxTimestamp, header.baseTimestamp &+ layout.timestampDelta)
                kept.append((layout, start..<cursor.position))
            }
            guard !kept.isEmpty else { return .emptied }
            var newBase = needsHorizon ? horizon : nil
            let codec = header.compression ?? .none
            var new = header
            var output = ByteBuffer()
            if let base = newBase {
                output.reserveCapacity(kept.reduce(0) { $0 + $1.range.count + 20 })
                let shift = header.baseTimestamp &- base
                for (layout, range) in kept {
                    layout.write(
                        UnsafeRawBufferPointer(rebasing: bytes[range]), from: range.lowerBound,
                        timestampDelta: layout.timestampDelta &+ shift, to: &output)
                }
                if codec != .none, output.readableBytes > maxDecompressedBytes {
                    newBase = nil
                    output = ByteBuffer()
                } else {
                    new.attributes |= RecordBatchHeader.Attribute.deleteHorizon
                    new.baseTimestamp = base
                }
            }
            if newBase == nil {
                if kept.count == Int(header.recordCount) { return .unchanged }
                output.reserveCapacity(kept.reduce(0) { $0 + $1.range.count })
                for (_, range) in kept { output.writeBytes(bytes[range]) }
            }
            new.recordCount = Int32(clamping: kept.count)
            if header.timestampType == .createTime { new.maxTimestamp = maxTimestamp }
            let (batch, sealed) = output.withUnsafeReadableBytes { sealing($0, new, with: codec) }
            return .changed(batch, sealed)
        }
    }

    /// Returns an empty batch that preserves its producer's sequence numbers.
    ///
    /// The batch is no longer transactional, since nothing remains for its marker to affect.
    package static func emptied(
        _ header: RecordBatchHeader, isPurged: Bool
    ) -> (ByteBuffer, RecordBatchHeader) {
        var header = header
        header.attributes &= RecordBatchHeader.Attribute.logAppendTime
        if isPurged { header.markPurged() }
        header.recordCount = 0
        return sealing(UnsafeRawBufferPointer(start: nil, count: 0), header, with: .none)
    }

    /// Returns an empty batch that covers the offsets of removed batches.
    ///
    /// - Parameter epoch: the leader epoch of all the removed batches.
    package static func placeholder(
        _ offsets: Range<Offset>, epoch: LeaderEpoch, isPurged: Bool = false
    ) -> (ByteBuffer, RecordBatchHeader) {
        let count = offsets.upperBound - offsets.lowerBound
        invariant((1...Int64(Int32.max)).contains(count), "a placeholder for \(count) offsets")
        var header = RecordBatchHeader(
            attributes: 0, recordCount: 0, baseTimestamp: -1, maxTimestamp: -1,
            baseOffset: offsets.lowerBound, leaderEpoch: epoch)
        header.lastOffsetDelta = Int32(clamping: count - 1)
        if isPurged { header.markPurged() }
        return sealing(UnsafeRawBufferPointer(start: nil, count: 0), header, with: .none)
    }

    /// Trims a leading placeholder so that it starts no earlier than `offset`.
    ///
    /// Replicas compact independently, so a leader's placeholder may start below a follower's log end offset.
    package static func trimmingPlaceholder(_ batches: ByteBuffer, to offset: Offset) -> ByteBuffer
    {
        guard let header = try? RecordBatchHeader(batches, at: batches.readerIndex),
            header.isPlaceholder, header.baseOffset < offset, header.nextOffset > offset,
            let bytes = batches.getSlice(at: batches.readerIndex, length: header.totalSize),
            (try? bytes.withUnsafeReadableBytes { (bytes) throws(RecordError) in
                try header.checkCRC(bytes)
            })
                != nil
        else { return batches }
        var (trimmed, _) = placeholder(
            offset..<header.nextOffset, epoch: header.leaderEpoch, isPurged: header.isPurged)
        var rest = batches
        rest.moveReaderIndex(forwardBy: header.totalSize)
        trimmed.writeBuffer(&rest)
        return trimmed
    }

    // MARK: Parsing

    private static func records(
        of batch: ByteBuffer, _ header: RecordBatchHeader
    ) throws(RecordError) -> ByteBuffer {
        let stored = batch.getSlice(
            at: batch.readerIndex + RecordBatchHeader.size,
            length: header.totalSize - RecordBatchHeader.size)
        guard let stored else {
            throw .incomplete(needed: header.totalSize, available: batch.readableBytes)
        }
        guard let codec = header.compression, codec != .none, header.recordCount > 0 else {
            return stored
        }
        return try stored.withUnsafeReadableBytes { bytes throws(RecordError) in
            try codec.decompress(bytes)
        }
    }

    @inline(__always)
    private static func summary(
        of bytes: UnsafeRawBufferPointer, _ cursor: inout ByteCursor, _ index: Int,
        _ header: RecordBatchHeader
    ) throws(RecordError) -> (RecordSummary, RecordLayout) {
        let layout = try RecordLayout(&cursor, index: index)
        guard (0...Int(header.lastOffsetDelta)).contains(layout.offsetDelta) else {
            throw .invalidRecord(index: index, "its offset lies outside its batch")
        }
        do throws(ByteCursor.Overrun) {
            try cursor.skip(layout.end - cursor.position)
        } catch {
            throw .invalidRecord(index: index, "a length is invalid")
        }
        let summary = RecordSummary(
            offset: header.baseOffset + Int64(layout.offsetDelta),
            key: layout.key.map { UnsafeRawBufferPointer(rebasing: bytes[$0]) },
            isTombstone: layout.value == nil && !header.isControl)
        return (summary, layout)
    }
}

extension RecordBatchHeader {
    /// When the batch's tombstones and markers may be removed, in milliseconds since 1970; `nil` if not yet set.
    package var deleteHorizon: Int64? {
        attributes & Attribute.deleteHorizon == 0 ? nil : baseTimestamp
    }

    /// The delete horizon that marks a batch as purged; it is in the past for every reader, Kafka's included.
    package static let purgedHorizon: Int64 = 0

    /// Whether compaction has removed an expired tombstone or transaction marker from these offsets.
    ///
    /// P24: a purged batch says so. A replica that copied earlier offsets before the purge may hold records that only
    /// the removed one would hide. The mark is part of the batch, so it is replicated, and is durable together with the
    /// removal.
    package var isPurged: Bool { deleteHorizon == Self.purgedHorizon }

    /// Only for a batch without records: the timestamps of records are relative to the horizon.
    fileprivate mutating func markPurged() {
        attributes |= Attribute.deleteHorizon
        baseTimestamp = Self.purgedHorizon
    }

    /// Whether the batch only covers offsets whose records were removed.
    package var isPlaceholder: Bool { recordCount == 0 && producerID < 0 && !isControl }
}

extension RecordLayout {
    /// Re-encodes the record with a different timestamp delta.
    ///
    /// - Parameters:
    ///   - record: the record's bytes.
    ///   - start: the position of `record` in the bytes that the layout's ranges index.
    fileprivate func write(
        _ record: UnsafeRawBufferPointer, from start: Int, timestampDelta: Int64,
        to output: inout ByteBuffer
    ) {
        // Everything after the offset delta is copied unchanged.
        let rest = UnsafeRawBufferPointer(rebasing: record[(afterOffset - start)...])
        let length =
            1 + Varint.size(timestampDelta) + Varint.size(Int64(offsetDelta)) + rest.count
        output.writeWithUnsafeMutableBytes(minimumWritableBytes: length + 5) { bytes in
            var position = 0
            Varint.write(Int64(length), to: bytes, at: &position)
            bytes[position] = 0
            position += 1
            Varint.write(timestampDelta, to: bytes, at: &position)
            Varint.write(Int64(offsetDelta), to: bytes, at: &position)
            UnsafeMutableRawBufferPointer(rebasing: bytes[position...]).copyMemory(from: rest)
            return position + rest.count
        }
    }
}
