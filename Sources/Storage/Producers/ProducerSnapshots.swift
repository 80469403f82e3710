import Essentials

/// A log's producer snapshot files, which can be rebuilt from the batches.
struct ProducerSnapshots {
    static let suffix = ".snapshot"
    /// The number of snapshots kept.
    private static let maxCount = 3

    private let directory: String
    private let fileSystem: any FileSystem
    /// The offsets of the existing files, ascending.
    private(set) var offsets: [Offset]

    init(directory: String, fileSystem: any FileSystem, offsets: [Offset] = []) {
        self.directory = directory
        self.fileSystem = fileSystem
        self.offsets = offsets
    }

    private func path(_ offset: Offset) -> String {
        "\(directory)/\(SegmentName(offset).producerSnapshot)"
    }

    /// Returns the snapshot at `offset`, or `nil` if it is corrupt or unreadable.
    func read(_ offset: Offset) -> ProducerSnapshot? {
        guard let bytes = (try? fileSystem.readFile(path(offset))) ?? nil,
            let snapshot = ProducerSnapshot(decoding: bytes),
            snapshot.offset == offset
        else { return nil }
        return snapshot
    }

    /// Writes a snapshot and removes the oldest ones.
    ///
    /// The file is not synced, because its checksum detects a torn write.
    mutating func write(_ snapshot: ProducerSnapshot) {
        guard let offset = snapshot.offset, offset > offsets.last ?? -1 else { return }
        do throws(FileError) {
            let file = try fileSystem.open(path(offset), .create)
            try file.write(array: snapshot.encoded, at: 0)
        } catch {
            // The next start only has to replay more.
            try? fileSystem.remove(path(offset))
            return
        }
        offsets.append(offset)
        while offsets.count > Self.maxCount {
            try? fileSystem.remove(path(offsets.removeFirst()))
        }
    }

    /// Durably removes the snapshots above `end`, which must precede any append there.
    mutating func removeAll(above end: Offset) throws(FileError) {
        guard let last = offsets.last, last > end else { return }
        while let last = offsets.last, last > end {
            try fileSystem.remove(path(last))
            offsets.removeLast()
        }
        try fileSystem.syncDirectory(directory)
    }

    /// Removes a corrupt snapshot.
    mutating func remove(_ offset: Offset) throws(FileError) {
        try fileSystem.remove(path(offset))
        offsets.removeAll { $0 == offset }
    }
}
