import Essentials
import Records

/// A log's aborted transactions, indexed by the segment that was active when their markers were appended.
///
/// Each index file is verified by its summary, and recently used ones are cached. A file survives when compaction
/// merges its segment, and is removed once the first segment starts above it.
struct TransactionIndexes {
    private struct Piece {
        var summary: TransactionIndexSummary
        /// `nil` if not loaded.
        var index: TransactionIndex?
        /// Whether the file matches `index`.
        var isWritten = true
    }

    static let suffix = ".txnindex"
    private static let maxLoaded = 8

    private let directory: String
    private let fileSystem: any FileSystem
    /// In segment order; none is empty.
    private var pieces: [Piece] = []

    init(directory: String, fileSystem: any FileSystem) {
        self.directory = directory
        self.fileSystem = fileSystem
    }

    var isEmpty: Bool { pieces.isEmpty }
    var summaries: [TransactionIndexSummary] { pieces.map(\.summary) }

    private func path(_ segment: Offset) -> String {
        "\(directory)/\(SegmentName(segment).transactionIndex)"
    }

    // MARK: Reading

    /// Returns the aborted transactions that may have records in `offset..<end`.
    mutating func aborted(
        from offset: Offset, below end: Offset
    ) throws(LogError) -> [AbortedTransaction] {
        guard !pieces.isEmpty, offset < end else { return [] }
        var found: [AbortedTransaction] = []
        // Transactions in earlier files ended below the next file's segment.
        let start = max(0, pieces.partitioningIndex { $0.summary.segment > offset } - 1)
        for number in start..<pieces.count {
            let entries = try load(number).entries
            for entry in entries[entries.partitioningIndex { $0.lastOffset >= offset }...] {
                if entry.firstOffset < end { found.append(entry) }
                // No later transaction has records below `end`.
                if entry.lastStableOffset >= end { return found }
            }
        }
        return found
    }

    private mutating func load(_ number: Int) throws(LogError) -> TransactionIndex {
        if let index = pieces[number].index { return index }
        let summary = pieces[number].summary
        guard let index = try read(summary) else {
            throw .unexpectedFile(
                path(summary.segment),
                reason: "it does not match its checksum")
        }
        pieces[number].index = index
        let loaded = pieces.indices.dropLast().filter {
            pieces[$0].index != nil && pieces[$0].isWritten && $0 != number
        }
        if loaded.count >= Self.maxLoaded { pieces[loaded[0]].index = nil }
        return index
    }

    /// Reads the entries that `summary` describes; `nil` if the file does not start with them.
    private func read(_ summary: TransactionIndexSummary) throws(LogError) -> TransactionIndex? {
        let bytes = try io { () throws(FileError) in
            try fileSystem.readFile(path(summary.segment))
        }
        let (size, overflow) = summary.count.multipliedReportingOverflow(
            by: TransactionIndex.entrySize)
        guard let bytes, !overflow, bytes.count >= size,
            let index = TransactionIndex(decoding: [UInt8](bytes[..<size])),
            TransactionIndexSummary(index, of: summary.segment) == summary
        else { return nil }
        return index
    }

    /// Adopts the files that a snapshot lists; returns false if one is missing or does not match.
    mutating func adopt(_ summaries: [TransactionIndexSummary]) throws(LogError) -> Bool {
        pieces = []
        for summary in summaries {
            guard let index = try read(summary) else {
                pieces = []
                return false
            }
            pieces.append(Piece(summary: summary, index: index))
        }
        return true
    }

    // MARK: Changing

    /// Adds a transaction whose marker was appended to the segment at `segment`.
    mutating func append(_ entry: AbortedTransaction, to segment: Offset) {
        // Compaction may have merged the last file's segment into an earlier one.
        let segment = max(segment, pieces.last?.summary.segment ?? segment)
        if pieces.last?.summary.segment != segment {
            // An existing file with this name is stale.
            try? fileSystem.remove(path(segment))
            // Only the last index stays in memory.
            if let last = pieces.indices.last, pieces[last].isWritten { pieces[last].index = nil }
            pieces.append(
                Piece(
                    summary: TransactionIndexSummary(segment: segment, count: 0, crc: 0),
                    index: TransactionIndex()))
        }
        let last = pieces.count - 1
        if pieces[last].index == nil { pieces[last].index = try? load(last) }
        let position = pieces[last].summary.count * TransactionIndex.entrySize
        pieces[last].index?.append(entry)
        pieces[last].summary.add(entry)
        guard pieces[last].isWritten else { return }
        do throws(FileError) {
            let file = try fileSystem.open(path(segment), position == 0 ? .create : .readWrite)
            try file.write(array: TransactionIndex.encode(entry), at: position)
        } catch {
            // The in-memory index is authoritative, and is rewritten when the log is closed.
            pieces[last].isWritten = false
        }
    }

    /// Retries the failed writes.
    mutating func writeOutstanding() {
        for number in pieces.indices where !pieces[number].isWritten { write(number) }
    }

    private mutating func write(_ number: Int) {
        guard let index = pieces[number].index else { return }
        do throws(FileError) {
            let file = try fileSystem.open(path(pieces[number].summary.segment), .create)
            try file.write(array: index.encoded, at: 0)
            pieces[number].isWritten = true
        } catch {
            pieces[number].isWritten = false
        }
    }

    /// Removes the transactions whose markers are at or above `end`.
    mutating func truncate(to end: Offset) throws(LogError) {
        while let last = pieces.indices.last {
            if pieces[last].summary.segment >= end {
                try remove(last)
                continue
            }
            var index = try load(last)
            guard index.truncate(to: end) else { return }
            if index.entries.isEmpty {
                try remove(last)
                continue
            }
            pieces[last].index = index
            pieces[last].summary = TransactionIndexSummary(
                index, of: pieces[last].summary.segment)
            write(last)
            return
        }
    }

    /// Removes the transactions whose markers compaction has removed, since a consumer would wait for them forever.
    mutating func forget(markers: Set<Offset>) throws(LogError) {
        guard let first = markers.min(), let last = markers.max() else { return }
        for number in pieces.indices.reversed() {
            guard pieces[number].summary.segment <= last else { continue }
            var index = try load(number)
            if index.remove(markers: markers) {
                if index.entries.isEmpty {
                    try remove(number)
                } else {
                    pieces[number].index = index
                    pieces[number].summary = TransactionIndexSummary(
                        index, of: pieces[number].summary.segment)
                    write(number)
                }
            }
            // Transactions in earlier files ended below this file's segment.
            if pieces.indices.contains(number), pieces[number].summary.segment <= first { return }
        }
    }

    private mutating func remove(_ number: Int) throws(LogError) {
        let segment = pieces[number].summary.segment
        try io { () throws(FileError) in try fileSystem.remove(path(segment)) }
        pieces.remove(at: number)
    }

    /// Removes the indexes of segments before `segment`, the first remaining one.
    mutating func removeAll(before segment: Offset) {
        while let first = pieces.first, first.summary.segment < segment {
            // The next start removes a leftover.
            try? fileSystem.remove(path(first.summary.segment))
            pieces.removeFirst()
        }
    }

    /// Makes the files match the in-memory indexes after a rebuild.
    ///
    /// - Parameter found: the segments that have index files.
    mutating func alignFiles(found: [Offset]) {
        let kept = Set(pieces.map(\.summary.segment))
        for segment in found where !kept.contains(segment) {
            try? fileSystem.remove(path(segment))
        }
        for number in pieces.indices {
            guard let index = pieces[number].index else { continue }
            let bytes = try? fileSystem.readFile(path(pieces[number].summary.segment))
            if bytes != index.encoded { write(number) }
        }
        for number in pieces.indices.dropLast() where pieces[number].isWritten {
            pieces[number].index = nil
        }
    }
}

extension SegmentName {
    var transactionIndex: String { digits + TransactionIndexes.suffix }
    var producerSnapshot: String { digits + ProducerSnapshots.suffix }
}
