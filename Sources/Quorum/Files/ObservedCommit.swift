import Essentials
import Raft
import Records
import Storage

/// The end of the metadata that an observer knows to be committed, and a fingerprint of the last batch.
///
/// A broker deletes replicas that the metadata does not assign to it. So it must detect a different log, as after the
/// controllers were reformatted with the old cluster id or restored from an old backup. Offset and epoch are not
/// enough: a new log restarts both, and may have grown past the old one. The last batch's checksum covers its
/// timestamp, and so identifies the log.
struct ObservedCommit: Hashable, Sendable {
    /// The offset after the last record.
    var endOffset: Offset
    /// The epoch of the last record.
    var epoch: LeaderEpoch
    /// The last batch; `nil` if only a snapshot is known.
    var batch: Batch?

    struct Batch: Hashable, Sendable {
        var baseOffset: Offset
        /// The epoch of the record before the batch.
        var epochBefore: LeaderEpoch
        var checksum: UInt32
    }

    init(endOffset: Offset, epoch: LeaderEpoch, batch: Batch? = nil) {
        self.endOffset = endOffset
        self.epoch = epoch
        self.batch = batch
    }

    init(_ snapshot: SnapshotID) {
        self.init(endOffset: snapshot.endOffset, epoch: snapshot.epoch)
    }

    // MARK: Comparing

    /// Whether a leader's log contains the committed records.
    enum Comparison: Hashable {
        case same
        /// It does not; carries a description of the mismatch.
        case different(String)
        /// The response is inconclusive.
        case unknown
    }

    /// The fetch offset for the comparison: the base offset of the last batch.
    var firstOffset: Offset { batch?.baseOffset ?? endOffset }
    /// The epoch of the record before `firstOffset`.
    var epochBefore: LeaderEpoch { batch?.epochBefore ?? epoch }

    /// Compares with a leader's response to a fetch at `firstOffset`.
    ///
    /// - Parameter first: the header of the first batch in the response.
    func compare(with response: FetchResponse, first: RecordBatchHeader?) -> Comparison {
        let committed = "records up to offset \(endOffset) in epoch \(epoch) were committed"
        switch response.outcome {
        case .records:
            // The leader has already matched the preceding offset and epoch.
            guard let batch else { return .same }
            guard let first else {
                return .different("their log ends at offset \(batch.baseOffset), but \(committed)")
            }
            let isSame =
                first.baseOffset == batch.baseOffset && first.nextOffset == endOffset
                && first.leaderEpoch == epoch && first.crc == batch.checksum
            return isSame
                ? .same
                : .different(
                    "they have different records at offset \(batch.baseOffset), where \(committed)")
        case .diverging(let end):
            return .different(
                "their log diverges from this broker's at offset \(end.endOffset), but \(committed)"
            )
        case .snapshot(let id):
            // The leader has removed the batch, so accept a snapshot that covers it.
            return id.endOffset >= endOffset && id.epoch >= epoch
                ? .same
                : .different("their snapshot ends at offset \(id.endOffset), but \(committed)")
        case .notLeader, .fencedEpoch, .unknownEpoch, .offsetOutOfRange, .unavailable:
            return .unknown
        }
    }

    // MARK: On disk

    /// Stored outside the metadata log's folder, which may be deleted and refetched.
    static let fileName = "committed-metadata"

    func write(to directory: String, _ fileSystem: any FileSystem) throws(FileError) {
        var lines = ["\(endOffset) \(epoch)"]
        if let batch { lines.append("\(batch.baseOffset) \(batch.epochBefore) \(batch.checksum)") }
        try fileSystem.replaceFile(
            Self.fileName, in: directory, with: CheckpointText.encode(lines, version: 0))
    }

    /// Reads the checkpoint; `nil` if it is missing or corrupt.
    static func read(
        from directory: String, _ fileSystem: any FileSystem
    ) throws(FileError) -> ObservedCommit? {
        guard let bytes = try fileSystem.readFile("\(directory)/\(fileName)", limit: 4_096) else {
            return nil
        }
        return ObservedCommit(decoding: bytes)
    }

    init?(decoding bytes: [UInt8]) {
        guard let lines = CheckpointText.lines(of: bytes, version: 0),
            (1...2).contains(lines.count),
            lines[0].count == 2, let end = Int64(lines[0][0]), end > 0,
            let epoch = Int32(lines[0][1]), epoch >= 0
        else { return nil }
        self.init(endOffset: Offset(end), epoch: LeaderEpoch(epoch))
        guard lines.count == 2 else { return }
        guard lines[1].count == 3, let base = Int64(lines[1][0]), (0..<end).contains(base),
            let before = Int32(lines[1][1]), (-1...epoch).contains(before),
            let checksum = UInt32(lines[1][2])
        else { return nil }
        batch = Batch(
            baseOffset: Offset(base), epochBefore: LeaderEpoch(before), checksum: checksum)
    }
}
