import Essentials

/// The start offset of each leader epoch in a log.
///
/// S11: epochs and start offsets increase strictly. The last epoch may be empty, if its leader has not appended yet. An
/// empty epoch is dropped when another follows; its end offset is still the next epoch's start.
struct EpochCache: Equatable {
    struct Entry: Equatable, Sendable {
        var epoch: LeaderEpoch
        /// The offset of the epoch's first record.
        var startOffset: Offset
    }

    private(set) var entries: [Entry] = []

    init() {}

    init(_ entries: [Entry]) {
        for entry in entries { assign(entry.epoch, startOffset: entry.startOffset) }
    }

    var latest: LeaderEpoch { entries.last?.epoch ?? .none }

    /// Records that `epoch` starts at `startOffset` and returns true, unless it or a later epoch is already known.
    @discardableResult
    mutating func assign(_ epoch: LeaderEpoch, startOffset: Offset) -> Bool {
        guard epoch > latest else { return false }
        // An epoch that starts no lower than its successor is empty.
        while let last = entries.last, last.startOffset >= startOffset { entries.removeLast() }
        entries.append(Entry(epoch: epoch, startOffset: startOffset))
        return true
    }

    /// Removes the epochs that start at or after the new log end offset.
    @discardableResult
    mutating func truncate(to end: Offset) -> Bool {
        let count = entries.count
        while let last = entries.last, last.startOffset >= end { entries.removeLast() }
        return entries.count != count
    }

    /// Removes or clamps the entries below the new log start offset.
    @discardableResult
    mutating func advanceStart(to start: Offset) -> Bool {
        guard let kept = entries.lastIndex(where: { $0.startOffset <= start }) else { return false }
        guard kept > 0 || entries[kept].startOffset < start else { return false }
        entries.removeFirst(kept)
        entries[0].startOffset = start
        return true
    }

    mutating func removeAll() {
        entries.removeAll()
    }

    /// Returns the start of the first epoch that `newer` adds, or `nil` unless `newer` extends this cache.
    func firstAddedEpochStart(of newer: EpochCache) -> Offset? {
        guard newer.entries.count > entries.count, newer.entries.starts(with: entries) else {
            return nil
        }
        return newer.entries[entries.count].startOffset
    }

    /// Returns the epoch of the record at `offset`, or `none` below the first entry.
    func epoch(at offset: Offset) -> LeaderEpoch {
        let after = entries.partitioningIndex { $0.startOffset > offset }
        return after == 0 ? .none : entries[after - 1].epoch
    }

    /// Returns the largest epoch not above `epoch` and its end offset; the last epoch ends at `logEnd`.
    func end(for epoch: LeaderEpoch, logEnd: Offset) -> (epoch: LeaderEpoch, endOffset: Offset)? {
        guard let index = entries.lastIndex(where: { $0.epoch <= epoch }) else { return nil }
        let next = index + 1
        return (entries[index].epoch, next < entries.count ? entries[next].startOffset : logEnd)
    }
}

// MARK: The checkpoint file

extension EpochCache {
    static let fileName = "leader-epoch-checkpoint"

    /// Kafka's text format: a version, a count, and one line per entry with epoch and start offset.
    var encoded: [UInt8] {
        CheckpointText.encode(entries.map { "\($0.epoch) \($0.startOffset)" }, version: 0)
    }

    /// Returns `nil` unless the file is complete and valid.
    init?(decoding bytes: [UInt8]) {
        guard
            let lines = CheckpointText.lines(of: bytes, version: 0)
        else { return nil }
        for line in lines {
            guard line.count == 2, let epoch = Int32(line[0]), let start = Int64(line[1]),
                epoch >= 0, start >= 0, LeaderEpoch(epoch) > latest,
                start > entries.last?.startOffset.rawValue ?? -1
            else { return nil }
            entries.append(Entry(epoch: LeaderEpoch(epoch), startOffset: Offset(start)))
        }
    }
}

/// The format of Kafka's checkpoint files: a version, a count, and that many lines.
///
/// Millrace appends a checksum line. A file without one was written by an earlier release or by hand.
package enum CheckpointText {
    private static let checksum = ChecksumLine(key: "crc32c ")

    package static func encode(_ lines: [String], version: Int) -> [UInt8] {
        var text = "\(version)\n\(lines.count)\n"
        for line in lines { text += "\(line)\n" }
        return checksum.appending(to: text)
    }

    /// Whether a valid file has a checksum line.
    static func hasChecksum(_ bytes: [UInt8]) -> Bool {
        checksum.content(of: bytes)?.isChecked ?? false
    }

    /// Returns the fields of each line after the header, or `nil` unless the file is complete.
    package static func lines(of bytes: [UInt8], version: Int) -> [[Substring]]? {
        // Without the final line break, the last number may be truncated.
        guard bytes.last == UInt8(ascii: "\n"), let (content, _) = checksum.content(of: bytes)
        else { return nil }
        let text = String(decoding: content, as: UTF8.self)
        let lines = text.dropLast().split(separator: "\n", omittingEmptySubsequences: false)
        guard lines.count >= 2, Int(lines[0]) == version, let count = Int(lines[1]),
            count == lines.count - 2
        else { return nil }
        return lines.dropFirst(2).map { $0.split(separator: " ") }
    }
}
