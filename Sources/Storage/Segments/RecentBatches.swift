import Essentials
import NIOCore
import Records
import Synchronization

/// An in-memory cache of the latest batches, so that readers at the log end need no file access.
struct RecentBatches {
    private struct Entry {
        var baseOffset: Offset
        var nextOffset: Offset
        /// Whole batches, contiguous with the previous entry.
        var bytes: ByteBuffer
    }

    private let share = CacheBudgetShare()
    private var entries: [Entry] = []
    /// The index of the first live entry; earlier ones are removed in bulk.
    private var first = 0
    private var byteCount = 0

    mutating func append(_ bytes: ByteBuffer, offsets: Range<Offset>, config: LogConfig) {
        entries.append(
            Entry(baseOffset: offsets.lowerBound, nextOffset: offsets.upperBound, bytes: bytes))
        byteCount += bytes.readableBytes
        trim(to: config)
    }

    /// Evicts the oldest batches that exceed this log's limit or its share of the memory.
    mutating func trim(to config: LogConfig) {
        let maxBytes = min(config.tailCacheBytes, share.bytes(of: config.sharedTailCacheBytes))
        while byteCount > maxBytes {
            byteCount -= entries[first].bytes.readableBytes
            entries[first].bytes = ByteBuffer()
            first += 1
        }
        if first == entries.count || first > 32 && first * 2 > entries.count {
            entries.removeFirst(first)
            first = 0
        }
    }

    mutating func removeAll() {
        entries.removeAll()
        first = 0
        byteCount = 0
    }

    /// Evicts the batches below `end`.
    mutating func forget(below end: Offset) {
        while first < entries.count, entries[first].nextOffset <= end {
            byteCount -= entries[first].bytes.readableBytes
            entries[first].bytes = ByteBuffer()
            first += 1
        }
    }

    /// Evicts the batches at or above `end`.
    mutating func truncate(to end: Offset) {
        while entries.count > first, let last = entries.last, last.nextOffset > end {
            byteCount -= last.bytes.readableBytes
            entries.removeLast()
        }
    }

    /// Returns whole batches from the one with `offset`, below `end` and up to `maxBytes`; `nil` on a cache miss.
    func read(from offset: Offset, below end: Offset, maxBytes: Int) -> ReadBatches? {
        let live = entries[first...]
        let start = live.partitioningIndex { $0.nextOffset > offset }
        guard start < live.endIndex, live[start].baseOffset <= offset else { return nil }
        let bytes = live[start].bytes
        guard
            let (range, readEnd) = Self.range(
                in: bytes, from: offset, below: end, maxBytes: maxBytes),
            let head = bytes.getSlice(at: range.lowerBound, length: range.count)
        else { return ReadBatches(end: offset) }
        guard range.upperBound == bytes.writerIndex else {
            return ReadBatches(bytes: head, end: readEnd)
        }
        // Add whole following entries while they fit.
        var byteCount = range.count
        let rest = live[(start + 1)...].prefix { entry in
            byteCount += entry.bytes.readableBytes
            return entry.nextOffset <= end && byteCount <= maxBytes
        }
        guard let last = rest.last else { return ReadBatches(bytes: head, end: readEnd) }
        // Allocate once, because a growing buffer copies repeatedly.
        var joined = ByteBufferAllocator().buffer(
            capacity: rest.reduce(range.count) { $0 + $1.bytes.readableBytes })
        joined.writeImmutableBuffer(head)
        for entry in rest { joined.writeImmutableBuffer(entry.bytes) }
        return ReadBatches(bytes: joined, end: last.nextOffset)
    }

    /// Returns the bytes of an entry to serve and their end offset, or `nil` if no batch is below `end`.
    private static func range(
        in entry: ByteBuffer, from offset: Offset, below end: Offset, maxBytes: Int
    ) -> (Range<Int>, end: Offset)? {
        var start: Int?
        var readEnd = offset
        var index = entry.readerIndex
        while index < entry.writerIndex,
            // They were checked when they were appended.
            let batch = try? RecordBatchHeader(entry, at: index)
        {
            guard batch.nextOffset <= end else { break }
            if batch.nextOffset > offset {
                if let start, index + batch.totalSize - start > maxBytes { break }
                if start == nil { start = index }
                readEnd = batch.nextOffset
            }
            index += batch.totalSize
        }
        return start.map { ($0..<index, readEnd) }
    }
}

/// One log's share of the process-wide budget for cached batches.
private final class CacheBudgetShare: Sendable {
    private static let count = Atomic<Int>(0)

    init() {
        Self.count.add(1, ordering: .relaxed)
    }

    deinit {
        Self.count.subtract(1, ordering: .relaxed)
    }

    /// Shrinks as more logs open; existing logs adjust at their next append or `Log.trimTailCache`.
    func bytes(of total: Int) -> Int { total / max(1, Self.count.load(ordering: .relaxed)) }
}
