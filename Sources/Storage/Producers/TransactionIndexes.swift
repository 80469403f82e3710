import Essentials

/// A log's aborted transactions, indexed by the segment that was active when their markers were appended.
///
/// Each index file is verified by its summary, and recently used ones are cached. A file survives when compaction
/// merges its segment, and is removed once the first segment starts above it.
struct TransactionIndexes {
    private struct IndexState {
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
    private var indexes: [IndexState] = []

    init(directory: String, fileSystem: any FileSystem) {
        self.directory = directory
        self.fileSystem = fileSystem
    }

    var isEmpty: Bool { indexes.isEmpty }
    var summaries: [TransactionIndexSummary] { indexes.map(\.summary) }

    private func path(_ segment: Offset) -> String {
        "\(directory)/\(SegmentName(segment).transactionIndex)"
    }

    // MARK: Reading

    /// Returns the aborted transactions that may have records in `offset..<end`.
    mutating func aborted(
        from offset: Offset, below end: Offset
    ) throws(LogError) -> [AbortedTransaction] {
        guard !indexes.isEmpty, offset < end else { return [] }
        var found: [AbortedTransaction] = []
        // Transactions in earlier files ended below the next file's segment.
        let start = max(0, indexes.partitioningIndex { $0.summary.segment > offset } - 1)
        for number in start..<indexes.count {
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
        if let index = indexes[number].index { return index }
        let summary = indexes[number].summary
        guard let index = try read(summary) else {
            throw .unexpectedFile(
                path(summary.segment),
                reason: "it does not match its checksum")
        }
        indexes[number].index = index
        let loaded = indexes.indices.dropLast().filter {
            indexes[$0].index != nil && indexes[$0].isWritten && $0 != number
        }
        if loaded.count >= Self.maxLoaded { indexes[loaded[0]].index = nil }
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
        indexes = []
        for summary in summaries {
            guard let index = try read(summary) else {
                indexes = []
                return false
            }
            indexes.append(IndexState(summary: summary, index: index))
        }
        return true
    }

    // MARK: Changing

    /// Adds a transaction whose marker was appended to the segment at `segment`.
    mutating func append(_ entry: AbortedTransaction, to segment: Offset) {
        // Compaction may have merged the last file's segment into an earlier one.
        let segment = max(segment, indexes.last?.summary.segment ?? segment)
        if indexes.last?.summary.segment != segment {
            // An existing file with this name is stale.
            try? fileSystem.remove(path(segment))
            // Only the last index stays in memory.
            if let last = indexes.indices.last, indexes[last].isWritten {
                indexes[last].index = nil
            }
            indexes.append(
                IndexState(
                    summary: TransactionIndexSummary(segment: segment, count: 0, crc: 0),
                    index: TransactionIndex()))
        }
        let last = indexes.count - 1
        if indexes[last].index == nil { indexes[last].index = try? load(last) }
        let position = indexes[last].summary.count * TransactionIndex.entrySize
        indexes[last].index?.append(entry)
        indexes[last].summary.add(entry)
        guard indexes[last].isWritten else { return }
        do throws(FileError) {
            let file = try fileSystem.open(path(segment), position == 0 ? .create : .readWrite)
            try file.write(array: TransactionIndex.encode(entry), at: position)
        } catch {
            // The in-memory index is authoritative, and is rewritten when the log is closed.
            indexes[last].isWritten = false
        }
    }

    /// Retries the failed writes.
    mutating func retryFailedWrites() {
        for number in indexes.indices where !indexes[number].isWritten { write(number) }
    }

    private mutating func write(_ number: Int) {
        guard let index = indexes[number].index else { return }
        do throws(FileError) {
            let file = try fileSystem.open(path(indexes[number].summary.segment), .create)
            try file.write(array: index.encoded, at: 0)
            indexes[number].isWritten = true
        } catch {
            indexes[number].isWritten = false
        }
    }

    /// Removes the transactions whose markers are at or above `end`.
    mutating func truncate(to end: Offset) throws(LogError) {
        while let last = indexes.indices.last {
            if indexes[last].summary.segment >= end {
                try remove(last)
                continue
            }
            var index = try load(last)
            guard index.truncate(to: end) else { return }
            if index.entries.isEmpty {
                try remove(last)
                continue
            }
            indexes[last].index = index
            indexes[last].summary = TransactionIndexSummary(
                index, of: indexes[last].summary.segment)
            write(last)
            return
        }
    }

    /// Removes the transactions whose markers compaction has removed, since a consumer would wait for them forever.
    mutating func forget(markers: Set<Offset>) throws(LogError) {
        guard let first = markers.min(), let last = markers.max() else { return }
        for number in indexes.indices.reversed() {
            guard indexes[number].summary.segment <= last else { continue }
            var index = try load(number)
            if index.remove(markers: markers) {
                if index.entries.isEmpty {
                    try remove(number)
                } else {
                    indexes[number].index = index
                    indexes[number].summary = TransactionIndexSummary(
                        index, of: indexes[number].summary.segment)
                    write(number)
                }
            }
            // Transactions in earlier files ended below this file's segment.
            if indexes.indices.contains(number), indexes[number].summary.segment <= first { return }
        }
    }

    private mutating func remove(_ number: Int) throws(LogError) {
        let segment = indexes[number].summary.segment
        try io { () throws(FileError) in try fileSystem.remove(path(segment)) }
        indexes.remove(at: number)
    }

    /// Removes the indexes of segments before `segment`, the first remaining one.
    mutating func removeAll(before segment: Offset) {
        while let first = indexes.first, first.summary.segment < segment {
            // The next start removes a leftover.
            try? fileSystem.remove(path(first.summary.segment))
            indexes.removeFirst()
        }
    }

    /// Makes the files match the in-memory indexes after a rebuild.
    ///
    /// - Parameter found: the segments that have index files.
    mutating func reconcileFiles(found: [Offset]) {
        let kept = Set(indexes.map(\.summary.segment))
        for segment in found where !kept.contains(segment) {
            try? fileSystem.remove(path(segment))
        }
        for number in indexes.indices {
            guard let index = indexes[number].index else { continue }
            let bytes = try? fileSystem.readFile(path(indexes[number].summary.segment))
            if bytes != index.encoded { write(number) }
        }
        for number in indexes.indices.dropLast() where indexes[number].isWritten {
            indexes[number].index = nil
        }
    }
}

extension SegmentName {
    var transactionIndex: String { digits + TransactionIndexes.suffix }
    var producerSnapshot: String { digits + ProducerSnapshots.suffix }
}
