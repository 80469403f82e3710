package import Essentials
package import NIOCore

/// The conditions of a record search; a record must meet all that are set.
package struct RecordFilter: Sendable {
    /// The exact key.
    package var key: [UInt8]?
    /// A header's name and, if `headerValue` is set, its exact value.
    package var headerName: [UInt8]?
    package var headerValue: [UInt8]?
    /// A substring of the key or the value.
    package var text: [UInt8]?
    /// A condition on the value.
    package var json: JSONCondition?
    /// In milliseconds since 1970; the end is exclusive.
    package var fromTime: Int64?
    package var toTime: Int64?

    package init() {}

    /// Returns `false` if no record of the batch can match, without parsing or decompressing it.
    package func mayMatch(_ header: RecordBatchHeader, _ batch: UnsafeRawBufferPointer) -> Bool {
        guard !header.isControl, header.recordCount > 0, header.maxTimestamp >= fromTime ?? .min
        else { return false }
        return header.compression != .some(.none)
            || mayMatch(within: batch.part(RecordBatchHeader.size..<batch.count))
    }

    /// Uncompressed records contain keys, values and headers verbatim, so the search terms must occur in their bytes.
    fileprivate func mayMatch(within records: UnsafeRawBufferPointer) -> Bool {
        if let text, !records.has(text) { return false }
        if let key, !records.has(key) { return false }
        if let headerValue, !records.has(headerValue) { return false }
        if let headerName, !records.has(headerName) { return false }
        return json?.mayMatch(within: records) ?? true
    }

    /// Checks all conditions except those on headers.
    fileprivate func matches(
        _ layout: RecordLayout, timestamp: Int64, in records: UnsafeRawBufferPointer
    ) -> Bool {
        if let fromTime, timestamp < fromTime { return false }
        if let toTime, timestamp >= toTime { return false }
        let (ownKey, value) = (layout.key.map(records.part), layout.value.map(records.part))
        if let key, ownKey?.equals(key) != true { return false }
        if let text, value?.has(text) != true, ownKey?.has(text) != true { return false }
        if let json, value.map(json.matches) != true { return false }
        return true
    }
}

/// A copy of a matching record.
package struct RecordHit: Hashable, Sendable {
    package var record: Record
    /// Whether part of the record was truncated or omitted.
    package var isTruncated: Bool
    /// The size of the whole value.
    package var valueBytes: Int?

    package init(record: Record, isTruncated: Bool, valueBytes: Int?) {
        self.record = record
        self.isTruncated = isTruncated
        self.valueBytes = valueBytes
    }
}

/// Collects the records that match a filter, from batches in offset order.
package struct RecordSearch: Sendable {
    package let filter: RecordFilter
    private let maxHits: Int
    private let maxHitBytes: Int
    package private(set) var hits: [RecordHit] = []
    /// The approximate memory of the hits.
    package private(set) var bytesOfHits = 0
    private var hasCapacity = true

    /// The limit on `bytesOfHits`, which only a single hit may exceed.
    private static let maxBytesOfHits = 4 << 20
    private static let maxHeaders = 1_000
    /// The overhead of a hit, and of each of its headers.
    private static let overheadBytes = 64
    /// One call stops after decompressing this much, since a few compressed bytes may expand to very many.
    private static let maxDecompressedBytesPerScan = 8 << 20

    /// - Parameter maxHitBytes: the size to which a hit's key, headers and value together are truncated.
    package init(_ filter: RecordFilter, maxHits: Int, maxHitBytes: Int) {
        self.filter = filter
        self.maxHits = maxHits
        self.maxHitBytes = maxHitBytes
    }

    /// Whether no more hits are accepted.
    package var isFull: Bool { hits.count >= maxHits || !hasCapacity }

    /// Scans complete batches with verified checksums; their offsets may have gaps.
    ///
    /// - Returns: the offset at which to resume, if the scan stopped early at the hit or decompression limit.
    package mutating func scan(
        through batches: ByteBuffer, at offsets: Range<Offset>, leavingOut aborted: AbortedRecords
    ) throws(RecordError) -> Offset? {
        try batches.withUnsafeReadableBytes { bytes throws(RecordError) -> Offset? in
            var (start, decompressedBytes) = (0, 0)
            while start < bytes.count {
                let header = try RecordBatchHeader(ofWholeBatch: bytes, at: start)
                guard decompressedBytes < Self.maxDecompressedBytesPerScan else {
                    return header.baseOffset
                }
                let stored = bytes.part(start + RecordBatchHeader.size..<start + header.totalSize)
                start += header.totalSize
                guard !header.isControl, header.recordCount > 0, !aborted.contains(header),
                    let codec = header.compression
                else { continue }
                let next: Offset?
                if codec == .none {
                    next = try scan(through: stored, of: header, at: offsets)
                } else {
                    let decompressed = try codec.decompress(stored)
                    decompressedBytes += decompressed.readableBytes
                    next = try decompressed.withUnsafeReadableBytes {
                        records throws(RecordError) -> Offset? in
                        guard filter.mayMatch(within: records) else { return nil }
                        return try scan(through: records, of: header, at: offsets)
                    }
                }
                if let next { return next }
            }
            return nil
        }
    }

    /// Returns the offset at which to resume if the search has become full.
    private mutating func scan(
        through records: UnsafeRawBufferPointer, of batch: RecordBatchHeader,
        at offsets: Range<Offset>
    ) throws(RecordError) -> Offset? {
        var position = 0
        for index in 0..<Int(batch.recordCount) {
            var cursor = ByteCursor(records, from: position)
            let layout = try RecordLayout(&cursor, index: index)
            position = layout.end
            guard layout.offsetDelta >= 0, layout.offsetDelta <= Int(batch.lastOffsetDelta) else {
                throw .invalidRecord(index: index, "its offset lies outside its batch")
            }
            let offset = batch.baseOffset + Int64(layout.offsetDelta)
            let timestamp =
                batch.timestampType == .logAppendTime
                ? batch.maxTimestamp : batch.baseTimestamp &+ layout.timestampDelta
            guard offsets.contains(offset),
                filter.matches(layout, timestamp: timestamp, in: records),
                try hasHeader(layout, index: index, in: records)
            else { continue }
            let size = min(layout.end - layout.afterOffset, maxHitBytes)
            hasCapacity = hits.isEmpty || bytesOfHits + size <= Self.maxBytesOfHits
            guard hasCapacity else { return offset }
            try take(layout, index: index, offset: offset, timestamp: timestamp, from: records)
            if isFull { return offset + 1 }
        }
        return nil
    }

    private func hasHeader(
        _ layout: RecordLayout, index: Int, in records: UnsafeRawBufferPointer
    ) throws(RecordError) -> Bool {
        guard let wantedName = filter.headerName else { return true }
        var isFound = false
        var cursor = ByteCursor(records, from: layout.headers)
        try layout.walkHeaders(&cursor, index: index) { name, value in
            guard !isFound, records.part(name).equals(wantedName) else { return }
            isFound = filter.headerValue.map { value.map(records.part)?.equals($0) == true } ?? true
        }
        return isFound
    }

    /// Copies the record, so that a hit does not keep its whole batch in memory.
    private mutating func take(
        _ layout: RecordLayout, index: Int, offset: Offset, timestamp: Int64,
        from records: UnsafeRawBufferPointer
    ) throws(RecordError) {
        var isTruncated = false
        var taken = Self.overheadBytes
        func copy(_ range: Range<Int>, limit: Int) -> ByteBuffer {
            var count = min(range.count, limit)
            if count < range.count {
                isTruncated = true
                // Truncate between two characters, so that text stays valid UTF-8.
                let least = max(0, count - 3)
                while count > least, records[range.lowerBound + count] & 0xC0 == 0x80 { count -= 1 }
            }
            taken += count
            return ByteBuffer(bytes: records.part(range.lowerBound..<range.lowerBound + count))
        }
        let key = layout.key.map { copy($0, limit: maxHitBytes) }
        var record = Record(offset: offset, timestamp: timestamp, key: key, value: nil)
        var remaining = maxHitBytes - (key?.readableBytes ?? 0)
        // Large headers and a large value must not crowd each other out.
        let valueReserve = min(layout.value?.count ?? 0, remaining / 2)
        remaining -= valueReserve
        var cursor = ByteCursor(records, from: layout.headers)
        try layout.walkHeaders(&cursor, index: index) { name, value in
            guard name.count <= remaining, record.headers.count < Self.maxHeaders else { return }
            remaining -= name.count
            let value = value.map { copy($0, limit: remaining) }
            remaining -= value?.readableBytes ?? 0
            taken += name.count + Self.overheadBytes
            record.headers.append(
                RecordHeader(name: String(decoding: records[name], as: UTF8.self), value: value))
        }
        record.value = layout.value.map { copy($0, limit: remaining + valueReserve) }
        if record.headers.count < layout.headerCount { isTruncated = true }
        hits.append(
            RecordHit(record: record, isTruncated: isTruncated, valueBytes: layout.value?.count))
        bytesOfHits += taken
    }
}
