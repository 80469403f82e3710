import Essentials
import NIOCore
import Records

/// The sparse offset and time indexes of one segment.
///
/// They are kept in memory for the active segment, and in `.index` and `.timeindex` files for the others. S1: indexes
/// may vanish or lie. A checksummed footer identifies the segment, so a missing, truncated, stale or foreign file is
/// detected and rebuilt from the batches.
struct SegmentIndex: Equatable {
    /// A batch starts at `position`, and its last offset is the segment's base plus `relativeOffset`.
    struct OffsetEntry: Equatable {
        var relativeOffset: UInt32
        var position: UInt32
    }

    /// `timestamp` is the largest up to the batch that ends at the base offset plus `relativeOffset`, and is that
    /// batch's.
    struct TimeEntry: Equatable {
        var timestamp: Int64
        var relativeOffset: UInt32
    }

    /// A state that `restore` rolls back to.
    struct Mark {
        fileprivate var offsets: Int
        fileprivate var times: Int
        fileprivate var bytesSinceEntry: Int
        fileprivate var maxTimestamp: Int64
        fileprivate var maxTimestampOffset: UInt32
    }

    let baseOffset: Offset
    private(set) var indexInterval: Int
    private(set) var offsets: [OffsetEntry] = []
    private(set) var times: [TimeEntry] = []
    private var bytesSinceEntry = 0
    /// The largest timestamp in the segment; -1 for none.
    private(set) var maxTimestamp: Int64 = -1
    private var maxTimestampOffset: UInt32 = 0

    init(baseOffset: Offset, indexInterval: Int) {
        self.baseOffset = baseOffset
        self.indexInterval = indexInterval
    }

    /// Adds the batch at `position`, which must be the next batch or the one with the last entry.
    mutating func add(_ batch: RecordBatchHeader, at position: Int) {
        if let last = offsets.last, Int(last.position) == position {
            bytesSinceEntry = batch.totalSize
            return
        }
        let relativeOffset = UInt32(clamping: batch.lastOffset - baseOffset)
        if batch.maxTimestamp > maxTimestamp {
            maxTimestamp = batch.maxTimestamp
            maxTimestampOffset = relativeOffset
        }
        if bytesSinceEntry > indexInterval {
            offsets.append(
                OffsetEntry(relativeOffset: relativeOffset, position: UInt32(clamping: position)))
            addTimeEntry()
            bytesSinceEntry = 0
        }
        bytesSinceEntry += batch.totalSize
    }

    private mutating func addTimeEntry() {
        guard maxTimestamp > times.last?.timestamp ?? -1 else { return }
        times.append(TimeEntry(timestamp: maxTimestamp, relativeOffset: maxTimestampOffset))
    }

    /// Returns the location from which to scan for the batch with `offset`.
    func location(for offset: Offset) -> BatchLocation {
        let relative = UInt32(clamping: offset - baseOffset)
        return location(before: offsets.partitioningIndex { $0.relativeOffset > relative })
    }

    /// The location from which to scan for the end of the segment.
    var lastLocation: BatchLocation { location(before: offsets.count) }

    private func location(before entry: Int) -> BatchLocation {
        guard entry > 0 else {
            return BatchLocation(position: 0, expected: .baseOffset(baseOffset))
        }
        let entry = offsets[entry - 1]
        return BatchLocation(
            position: Int(entry.position),
            expected: .lastOffset(baseOffset + Int64(entry.relativeOffset)))
    }

    /// Returns the offset from which to scan for the first batch with a timestamp of at least `timestamp`.
    func offset(before timestamp: Int64) -> Offset {
        let after = times.partitioningIndex { $0.timestamp >= timestamp }
        return after == 0 ? baseOffset : baseOffset + Int64(times[after - 1].relativeOffset)
    }

    var mark: Mark {
        Mark(
            offsets: offsets.count, times: times.count, bytesSinceEntry: bytesSinceEntry,
            maxTimestamp: maxTimestamp, maxTimestampOffset: maxTimestampOffset)
    }

    mutating func restore(_ mark: Mark) {
        offsets.removeLast(offsets.count - mark.offsets)
        times.removeLast(times.count - mark.times)
        bytesSinceEntry = mark.bytesSinceEntry
        maxTimestamp = mark.maxTimestamp
        maxTimestampOffset = mark.maxTimestampOffset
    }

    /// Drops the entries from `position` on; the caller must add the batches from `lastLocation` up to it again.
    mutating func rewind(to position: Int) {
        let kept = offsets.partitioningIndex { Int($0.position) >= position }
        offsets.removeLast(offsets.count - kept)
        guard let last = offsets.last else {
            self = SegmentIndex(baseOffset: baseOffset, indexInterval: indexInterval)
            return
        }
        // Restore the state after the last entry's batch, from which `add` continues.
        let keptTimes = times.partitioningIndex { $0.relativeOffset > last.relativeOffset }
        times.removeLast(times.count - keptTimes)
        maxTimestamp = times.last?.timestamp ?? -1
        maxTimestampOffset = times.last?.relativeOffset ?? 0
    }
}

// MARK: Files

extension SegmentIndex {
    private static let magic: UInt32 = 0x4d4c_4958  // "MLIX"
    private static let footerSize = 4 + 8 + 8 + 8 + 8 + 4

    /// The contents of the two files, for a segment of `size` bytes.
    func encoded(segmentSize size: Int) -> (offsets: [UInt8], times: [UInt8]) {
        var offsetBytes = ByteBuffer()
        offsetBytes.reserveCapacity(offsets.count * 8 + Self.footerSize)
        for entry in offsets {
            offsetBytes.writeInteger(entry.relativeOffset)
            offsetBytes.writeInteger(entry.position)
        }
        var timeBytes = ByteBuffer()
        timeBytes.reserveCapacity((times.count + 1) * 12 + Self.footerSize)
        var complete = self
        complete.addTimeEntry()
        for entry in complete.times {
            timeBytes.writeInteger(entry.timestamp)
            timeBytes.writeInteger(entry.relativeOffset)
        }
        return (addingFooter(offsetBytes, size), addingFooter(timeBytes, size))
    }

    private func addingFooter(_ entries: ByteBuffer, _ segmentSize: Int) -> [UInt8] {
        var bytes = entries
        bytes.writeInteger(Self.magic)
        bytes.writeInteger(baseOffset.rawValue)
        bytes.writeInteger(Int64(segmentSize))
        bytes.writeInteger(Int64(indexInterval))
        bytes.writeInteger(Int64(bytesSinceEntry))
        let crc = bytes.withUnsafeReadableBytes { CRC32C.checksum($0) }
        bytes.writeInteger(crc)
        return Array(bytes.readableBytesView)
    }

    /// Decodes the index files; returns `nil` unless both are complete and belong to this segment.
    ///
    /// The index keeps the interval it was built with.
    init?(
        offsets offsetBytes: [UInt8], times timeBytes: [UInt8], baseOffset: Offset,
        segmentSize: Int
    ) {
        self.init(baseOffset: baseOffset, indexInterval: 0)
        guard
            var offsetEntries = removingFooter(offsetBytes, segmentSize),
            var timeEntries = removingFooter(timeBytes, segmentSize),
            offsetEntries.readableBytes % 8 == 0, timeEntries.readableBytes % 12 == 0
        else { return nil }
        offsets.reserveCapacity(offsetEntries.readableBytes / 8)
        while let (relativeOffset, position) = offsetEntries.readMultipleIntegers(
            as: (UInt32, UInt32).self)
        {
            offsets.append(OffsetEntry(relativeOffset: relativeOffset, position: position))
        }
        while let (timestamp, relativeOffset) = timeEntries.readMultipleIntegers(
            as: (Int64, UInt32).self)
        {
            times.append(TimeEntry(timestamp: timestamp, relativeOffset: relativeOffset))
        }
        maxTimestamp = times.last?.timestamp ?? -1
        maxTimestampOffset = times.last?.relativeOffset ?? 0
        // Drop the final entry that `encoded` adds, so that an index does not depend on how often its log was closed
        // and can be checked against the segment.
        if !times.isEmpty, offsets.last.map({ $0.relativeOffset < maxTimestampOffset }) ?? true {
            times.removeLast()
        }
    }

    /// Returns the entries without the footer, if the footer is valid.
    private mutating func removingFooter(_ bytes: [UInt8], _ segmentSize: Int) -> ByteBuffer? {
        guard bytes.count >= Self.footerSize else { return nil }
        let crc = bytes.withUnsafeBytes {
            CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0.dropLast(4)))
        }
        let entries = ByteBuffer(bytes: bytes.dropLast(Self.footerSize))
        var footer = ByteBuffer(bytes: bytes.suffix(Self.footerSize))
        guard
            let (magic, base, size, indexInterval, bytesSinceEntry, stored) =
                footer.readMultipleIntegers(
                    as: (UInt32, Int64, Int64, Int64, Int64, UInt32).self),
            stored == crc, magic == Self.magic, base == baseOffset.rawValue,
            size == Int64(segmentSize), (1...1 << 30).contains(indexInterval), bytesSinceEntry >= 0,
            self.indexInterval == 0 || indexInterval == Int64(self.indexInterval)
        else { return nil }
        self.indexInterval = Int(indexInterval)
        self.bytesSinceEntry = Int(bytesSinceEntry)
        return entries
    }
}

extension RandomAccessCollection {
    /// The first index whose element satisfies `predicate`, given that all after it do too.
    func partitioningIndex(where predicate: (Element) -> Bool) -> Index {
        var low = startIndex
        var count = self.count
        while count > 0 {
            let half = count / 2
            let middle = index(low, offsetBy: half)
            if predicate(self[middle]) {
                count = half
            } else {
                low = index(after: middle)
                count -= half + 1
            }
        }
        return low
    }
}
