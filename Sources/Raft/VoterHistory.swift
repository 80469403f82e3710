package import Essentials

/// The voter sets in a replica's snapshot and log, by record offset.
///
/// R15: the newest set takes effect when it is appended, and truncating it restores the previous one (KIP-853).
package struct VoterHistory: Hashable, Sendable {
    package struct Entry: Hashable, Sendable {
        package var offset: Offset
        package var voters: VoterSet
    }

    /// The set before all entries, from the newest snapshot or the bootstrap snapshot.
    package private(set) var base: VoterSet?
    /// At or above the record of `base` and below all entries; `nil` if `base` was never in a log.
    package private(set) var baseOffset: Offset?
    /// The sets in the log, by increasing offset.
    package private(set) var entries: [Entry] = []

    /// - Parameter baseOffset: the end of the snapshot that holds `base`; `nil` for the bootstrap snapshot, whose set
    ///   the first leader must write to the log.
    package init(base: VoterSet?, baseOffset: Offset?) {
        self.base = base
        self.baseOffset = baseOffset
    }

    /// The set in effect; `nil` if none is known.
    package var current: VoterSet? { entries.last?.voters ?? base }

    /// The offset of the current set; `nil` if it is not in the log yet.
    package var currentOffset: Offset? { entries.last?.offset ?? baseOffset }

    /// The set that preceded the newest one in the log.
    package var previous: VoterSet? { entries.dropLast().last?.voters ?? base }

    /// Returns the set in effect after the records below `offset`.
    package func set(before offset: Offset) -> VoterSet? {
        entries.last { $0.offset < offset }?.voters ?? base
    }

    /// Adds the set in the record at `offset`, unless it is older than `base`.
    package mutating func append(_ voters: VoterSet, at offset: Offset) {
        if let baseOffset, offset < baseOffset { return }
        truncate(to: offset)
        entries.append(Entry(offset: offset, voters: voters))
    }

    /// Removes the sets at or above `offset`.
    package mutating func truncate(to offset: Offset) {
        while let last = entries.last, last.offset >= offset { entries.removeLast() }
    }

    /// Replaces the history with the set of an installed snapshot.
    package mutating func reset(to voters: VoterSet?, at snapshot: SnapshotID) {
        base = voters
        baseOffset = snapshot.endOffset
        entries = []
    }

    /// Folds the entries below `offset`, the new log start offset, into `base`.
    package mutating func trim(before offset: Offset) {
        while let first = entries.first, first.offset < offset {
            base = first.voters
            baseOffset = first.offset
            entries.removeFirst()
        }
    }
}
