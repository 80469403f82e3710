import Essentials
package import NIOCore

/// Validates produced batches on the leader, and converts them to their stored form.
///
/// It checks lengths, checksums, record structure, counts, contiguous offset deltas from 0, timestamps, and fields that
/// only brokers may set, in compressed batches too. Base offset and leader epoch need only parse, since the leader
/// overwrites them.
package struct BatchValidator: Sendable, Hashable {
    /// The timestamp policy.
    package enum Timestamps: Sendable, Hashable {
        /// CreateTime: records outside the range are rejected; -1 (no timestamp) is always accepted.
        case create(ClosedRange<Int64>)
        /// LogAppendTime: timestamps are replaced by this time.
        case append(at: Int64)
    }

    /// The maximum batch size, both as sent and as stored.
    package var maxBatchBytes: Int
    /// The maximum decompressed size of all compressed batches in one buffer.
    package var maxDecompressedBytes: Int
    /// The codec to store batches in; `nil` leaves each as its producer chose.
    package var compression: Compression?
    package var timestamps: Timestamps
    /// Whether every record has to have a key, as compaction demands.
    package var requiresKeys: Bool

    package init(
        maxBatchBytes: Int, maxDecompressedBytes: Int = Compression.maxDecompressedBytes,
        compression: Compression? = nil, timestamps: Timestamps = .create(Int64.min...Int64.max),
        requiresKeys: Bool = false
    ) {
        self.maxBatchBytes = maxBatchBytes
        self.maxDecompressedBytes = maxDecompressedBytes
        self.compression = compression
        self.timestamps = timestamps
        self.requiresKeys = requiresKeys
    }

    /// Validates every batch, and returns what to store: `buffer` itself unless a batch is rewritten.
    package func apply(
        to buffer: ByteBuffer
    ) throws(RecordError) -> (batches: ByteBuffer, headers: [RecordBatchHeader]) {
        var headers: [RecordBatchHeader] = []
        // Allocated at the first batch that is rewritten.
        var stored: ByteBuffer?
        var index = buffer.readerIndex
        var decompressedBytes = 0
        while index < buffer.writerIndex {
            let header = try RecordBatchHeader(buffer, at: index)
            guard header.totalSize <= maxBatchBytes else {
                throw .tooLarge(bytes: header.totalSize, limit: maxBatchBytes)
            }
            guard var batch = buffer.getSlice(at: index, length: header.totalSize) else {
                throw .incomplete(
                    needed: header.totalSize, available: buffer.writerIndex - index)
            }
            var decompressed: ByteBuffer?
            var latest = header.maxTimestamp
            try batch.withUnsafeReadableBytes { bytes throws(RecordError) in
                try header.checkCRC(bytes)
                try checkClientFields(header)
                let records = UnsafeRawBufferPointer(rebasing: bytes[RecordBatchHeader.size...])
                guard let codec = header.compression, codec != .none else {
                    latest = try checkRecords(of: header, in: records)
                    return
                }
                let output = try decompress(records, codec, after: decompressedBytes)
                decompressedBytes += output.readableBytes
                try output.withUnsafeReadableBytes { records throws(RecordError) in
                    latest = try checkRecords(of: header, in: records)
                }
                decompressed = output
            }
            if let other = try rewritten(batch, header, latest: latest, decompressed: decompressed)
            {
                if stored == nil {
                    stored = buffer.getSlice(
                        at: buffer.readerIndex, length: index - buffer.readerIndex)
                }
                stored?.writeImmutableBuffer(other.batch)
                headers.append(other.header)
            } else {
                stored?.writeBuffer(&batch)
                headers.append(header)
            }
            index += header.totalSize
        }
        guard !headers.isEmpty else { throw .noBatches }
        return (stored ?? buffer, headers)
    }

    /// Calls `apply` if that costs little more than receiving the bytes did, and otherwise returns `nil`.
    ///
    /// A compressed batch of a few kilobytes can hold many megabytes of records.
    package func applyIfCheap(
        to buffer: ByteBuffer
    ) throws(RecordError) -> (batches: ByteBuffer, headers: [RecordBatchHeader])? {
        let size = buffer.readableBytes
        guard size <= Self.maxCheapBytes, size <= 4096 || !changesCompression(of: buffer) else {
            return nil
        }
        var rules = self
        rules.maxDecompressedBytes = min(
            maxDecompressedBytes, Self.maxCheapBytes / 4, size * Self.cheapRatio + 1024)
        do throws(RecordError) {
            return try rules.apply(to: buffer)
        } catch {
            guard case .decompressedTooLarge = error,
                rules.maxDecompressedBytes < maxDecompressedBytes
            else { throw error }
            return nil
        }
    }

    /// Validating this many bytes takes about a millisecond, and decompressing them a few.
    private static let maxCheapBytes = 1 << 20
    /// A compression ratio that most batches stay below.
    private static let cheapRatio = 10

    private func changesCompression(of buffer: ByteBuffer) -> Bool {
        guard let compression else { return false }
        var index = buffer.readerIndex
        while index < buffer.writerIndex, let header = try? RecordBatchHeader(buffer, at: index) {
            if header.compression != compression { return true }
            index += header.totalSize
        }
        return false
    }

    private func decompress(
        _ records: UnsafeRawBufferPointer, _ codec: Compression, after earlierBytes: Int
    ) throws(RecordError) -> ByteBuffer {
        do throws(RecordError) {
            return try codec.decompress(records, limit: maxDecompressedBytes - earlierBytes)
        } catch {
            guard case .decompressedTooLarge = error else { throw error }
            throw .decompressedTooLarge(limit: maxDecompressedBytes)
        }
    }

    // MARK: Checks

    private func checkClientFields(_ header: RecordBatchHeader) throws(RecordError) {
        typealias Attribute = RecordBatchHeader.Attribute
        guard !header.isControl else { throw .controlBatchRefused }
        guard header.attributes & ~Attribute.known == 0 else {
            throw .invalidHeader("unknown attributes")
        }
        guard header.attributes & Attribute.deleteHorizon == 0 else {
            throw .invalidHeader("producers may not set a delete horizon")
        }
        guard header.timestampType == .createTime else {
            throw .invalidTimestamp("producers may not set the timestamp type to LogAppendTime")
        }
        guard header.recordCount > 0 else { throw .invalidHeader("no records") }
        guard Int64(header.recordCount) == Int64(header.lastOffsetDelta) + 1 else {
            throw .invalidHeader("record count and last offset delta differ")
        }
        guard header.producerID >= -1 else { throw .invalidHeader("negative producer id") }
        // Without a producer id, epoch and sequence mean nothing, and clients differ in what they
        // write there.
        if header.producerID >= 0 {
            guard header.producerEpoch >= 0, header.baseSequence >= 0 else {
                throw .invalidHeader("a producer id without an epoch and a sequence")
            }
        } else if header.isTransactional {
            throw .invalidHeader("transactional, but without a producer id")
        }
    }

    /// The maximum number of rejected records that are reported per batch.
    private static let maxRejectedRecords = 10_000

    /// Validates each record, and returns the largest timestamp.
    ///
    /// - Throws: `refusedRecords` with all records that violate the topic's rules, so that producers can identify them.
    private func checkRecords(
        of header: RecordBatchHeader, in records: UnsafeRawBufferPointer
    ) throws(RecordError) -> Int64 {
        let accepted: ClosedRange<Int64> =
            switch timestamps {
            case .create(let range): range
            case .append: Int64.min...Int64.max
            }
        var cursor = ByteCursor(records)
        // Indexes and retention treat records from before 1970 like those without a timestamp.
        var maxTimestamp: Int64 = -1
        var refused: [Int32] = []
        var refusal: ErrorCode?
        var reason = ""
        for index in 0..<Int(header.recordCount) {
            let record = try RecordLayout(&cursor, index: index)
            guard record.offsetDelta == index else {
                throw .invalidRecord(index: index, "its offset delta does not match its index")
            }
            let (timestamp, overflow) =
                header.baseTimestamp.addingReportingOverflow(record.timestampDelta)
            guard !overflow else {
                throw .invalidTimestamp("record \(index) has no valid timestamp")
            }
            let hasValidTimestamp = timestamp == -1 || accepted.contains(timestamp)
            if !hasValidTimestamp || requiresKeys && record.key == nil {
                refused.append(Int32(index))
                if refusal == nil, hasValidTimestamp {
                    refusal = .invalidRecord
                    reason = "it has no key, which a compacted topic requires"
                } else if refusal == nil {
                    refusal = .invalidTimestamp
                    reason =
                        "its timestamp is \(timestamp), and the topic accepts \(accepted.lowerBound)"
                        + " to \(accepted.upperBound)"
                }
                if refused.count == Self.maxRejectedRecords { break }
            }
            maxTimestamp = max(maxTimestamp, timestamp)
            try record.walkHeaders(&cursor, index: index) { _, _ in }
        }
        if let refusal { throw .refusedRecords(refused, refusal, reason) }
        guard cursor.remaining == 0 else {
            throw .invalidHeader("bytes follow the last record")
        }
        return maxTimestamp
    }

    // MARK: Rewriting

    /// Returns the batch in its stored form; `nil` if it is stored unchanged.
    private func rewritten(
        _ batch: ByteBuffer, _ header: RecordBatchHeader, latest: Int64, decompressed: ByteBuffer?
    ) throws(RecordError) -> (batch: ByteBuffer, header: RecordBatchHeader)? {
        var header = header
        var other: ByteBuffer?
        if let compression, compression != header.compression {
            let changed =
                decompressed?.withUnsafeReadableBytes {
                    RecordBatches.sealing($0, header, with: compression)
                } ?? RecordBatches.compressing(batch, header, with: compression)
            if let changed { (other, header) = changed }
        }
        if case .append(let now) = timestamps {
            header.attributes |= RecordBatchHeader.Attribute.logAppendTime
            header.maxTimestamp = now
            var stamped = other ?? batch
            header.seal(&stamped)
            other = stamped
        } else if header.maxTimestamp != latest {
            // Timestamp lookups rely on this field, and some clients leave it to the broker.
            header.maxTimestamp = latest
            var corrected = other ?? batch
            header.seal(&corrected)
            other = corrected
        }
        guard let other else { return nil }
        guard header.totalSize <= maxBatchBytes else {
            throw .tooLarge(bytes: header.totalSize, limit: maxBatchBytes)
        }
        return (other, header)
    }
}
