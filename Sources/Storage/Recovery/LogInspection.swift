package import Essentials
package import NIOCore
package import Records

/// A problem with a file, described for an operator.
package struct LogFinding: Sendable, Hashable {
    package var path: String
    package var problem: String
}

/// A read-only iterator over the batches of a segment file, for tools.
package struct SegmentFileReader {
    package struct Batch: Sendable {
        package var header: RecordBatchHeader
        /// Where it starts in the file.
        package var position: Int
        /// The whole batch.
        package var bytes: ByteBuffer
    }

    package let path: String
    package let baseOffset: Offset
    package let size: Int
    private let file: any File
    private var scanner: BatchScanner

    /// - Parameter checksCRC: whether a checksum mismatch ends the iteration.
    package init(
        _ path: String, checksCRC: Bool = true, fileSystem: any FileSystem = .local
    ) throws(LogError) {
        let fileName = path.split(separator: "/").last ?? ""
        guard let name = SegmentName(fileName), fileName == name.log else {
            throw .unexpectedFile(path, reason: "a segment's name is 20 digits and .log")
        }
        self.path = path
        baseOffset = name.baseOffset
        let file = try io { () throws(FileError) in try fileSystem.open(path, .readOnly) }
        size = try io { () throws(FileError) in try file.size() }
        self.file = file
        scanner = BatchScanner(file, from: 0, to: size, checksCRC: checksCRC, window: 1 << 20)
    }

    /// Returns the next batch, or `nil` at the end of the file.
    ///
    /// - Throws: `LogError.corruptBatch` at an invalid batch, which ends the iteration.
    package mutating func next() throws(LogError) -> Batch? {
        switch try io({ () throws(FileError) in try scanner.next() }) {
        case .end:
            return nil
        case .invalid(let error, let position):
            // The active segment may end in preallocated zeros.
            if try io({ () throws(FileError) in try file.hasOnlyZeros(from: position) }) {
                return nil
            }
            throw .corruptBatch(segment: path, position: position, error)
        case .batch(let header, let position):
            var bytes = [UInt8](repeating: 0, count: header.totalSize)
            let count = try io { () throws(FileError) in
                try file.read(intoArray: &bytes, at: position)
            }
            guard count == bytes.count else {
                throw .corruptBatch(
                    segment: path, position: position,
                    .incomplete(needed: bytes.count, available: count))
            }
            return Batch(header: header, position: position, bytes: ByteBuffer(bytes: bytes))
        }
    }
}

/// An offline check of a partition's folder or a whole log directory.
package struct LogInspection {
    package private(set) var findings: [LogFinding] = []
    package private(set) var segmentCount = 0
    package private(set) var batchCount = 0
    package private(set) var byteCount = 0
    private let fileSystem: any FileSystem
    /// Whether offsets may be missing between batches, as they are after compaction.
    private let allowsGaps: Bool

    package init(allowsGaps: Bool = false, fileSystem: any FileSystem = .local) {
        self.allowsGaps = allowsGaps
        self.fileSystem = fileSystem
    }

    /// Checks all partitions in a log directory, or one partition's folder.
    package mutating func inspect(_ directory: String) throws(LogError) {
        let names = try io { () throws(FileError) in try fileSystem.contents(of: directory) }
        if names.contains(where: { $0.hasSuffix(".log") }) {
            return try inspectFolder(directory, names, LogCheckpoint())
        }
        let logs = try io { () throws(FileError) in try LogTable(reading: directory, fileSystem) }
        var known = logs.foldersWithOffsets
        for name in names where PartitionFolder(name) != nil {
            let folder = "\(directory)/\(name)"
            guard try io({ () throws(FileError) in try fileSystem.isDirectory(folder) }) else {
                continue
            }
            known.remove(name)
            let files = try io { () throws(FileError) in try fileSystem.contents(of: folder) }
            try inspectFolder(folder, files, logs[name].checkpointed.checkpoint)
        }
        for folder in known.sorted()
        where logs[folder].checkpointed.highWatermark ?? 0 > 0
            && !RenamedFolder.stray.matches(folder)
        {
            report("\(directory)/\(folder)", "is missing, but had committed records")
        }
    }

    private mutating func report(_ path: String, _ problem: String) {
        findings.append(LogFinding(path: path, problem: problem))
    }

    private mutating func inspectFolder(
        _ folder: String, _ names: [String], _ checkpoint: LogCheckpoint
    ) throws(LogError) {
        let segments = names.filter { $0.hasSuffix(".log") }
        var expected: Offset?
        var epochs = EpochCache()
        for name in segments {
            let path = "\(folder)/\(name)"
            guard let segment = SegmentName(name) else {
                report(path, "is not a segment: a segment's name is 20 digits and .log")
                continue
            }
            let base = segment.baseOffset
            if let end = expected, base < end || (base > end && !allowsGaps) {
                report(path, "starts at offset \(base), but the segment before it ends at \(end)")
            }
            // The end of a corrupt segment is unknown.
            expected = try inspectSegment(path, at: segment, of: folder, &epochs)
        }
        if let end = expected, end < checkpoint.minLogEndOffset {
            report(folder, "ends at offset \(end), but \(checkpoint.minLogEndOffset) was durable")
        }
        if let start = checkpoint.logStartOffset,
            let first = segments.first.flatMap({ SegmentName($0) }),
            first.baseOffset > start
        {
            report(folder, "starts at offset \(first.baseOffset), but should start at \(start)")
        }
        try inspectEpochs(folder, epochs)
        if names.contains(CorruptionMarker.fileName) {
            report(folder, "was found corrupt when it was last opened")
        }
    }

    /// Returns the segment's end offset, or `nil` if it is corrupt.
    private mutating func inspectSegment(
        _ path: String, at name: SegmentName, of folder: String, _ epochs: inout EpochCache
    ) throws(LogError) -> Offset? {
        segmentCount += 1
        var end = name.baseOffset
        let indexInterval = try storedIndexInterval(folder, name)
        var index = SegmentIndex(baseOffset: name.baseOffset, indexInterval: indexInterval ?? 4_096)
        do throws(LogError) {
            var reader = try SegmentFileReader(path, fileSystem: fileSystem)
            byteCount += reader.size
            while let batch = try reader.next() {
                batchCount += 1
                let header = batch.header
                if header.baseOffset < end || (header.baseOffset > end && !allowsGaps) {
                    report(
                        path,
                        "byte \(batch.position): batch starts at offset \(header.baseOffset),"
                            + " expected \(end)")
                }
                if header.leaderEpoch < epochs.latest {
                    report(
                        path,
                        "byte \(batch.position): leader epoch \(header.leaderEpoch) follows"
                            + " \(epochs.latest)")
                }
                do throws(RecordError) {
                    var records = RecordReader(batch.bytes, includesControlBatches: true)
                    while try records.next() != nil {}
                } catch {
                    report(path, "byte \(batch.position): \(error)")
                }
                epochs.assign(header.leaderEpoch, startOffset: header.baseOffset)
                index.add(header, at: batch.position)
                end = header.nextOffset
            }
            try inspectIndex(index, indexInterval, folder, name, size: reader.size)
            return end
        } catch {
            guard case .corruptBatch(_, let position, let cause) = error else { throw error }
            report(path, "byte \(position): \(cause)")
            return nil
        }
    }

    // MARK: Auxiliary files

    private func storedIndexInterval(
        _ folder: String, _ name: SegmentName
    ) throws(LogError) -> Int? {
        for file in [name.offsetIndex, name.timeIndex] {
            let bytes = try io { () throws(FileError) in
                try fileSystem.readFile("\(folder)/\(file)")
            }
            if let indexInterval = bytes.flatMap({ SegmentIndex.indexInterval(ofFile: $0) }) {
                return indexInterval
            }
        }
        return nil
    }

    /// A missing or stale index is not a finding, because it is rebuilt.
    private mutating func inspectIndex(
        _ index: SegmentIndex, _ indexInterval: Int?, _ folder: String, _ name: SegmentName,
        size: Int
    ) throws(LogError) {
        let expected = index.encoded(segmentSize: size)
        for (file, right) in [
            (name.offsetIndex, expected.offsets), (name.timeIndex, expected.times),
        ] {
            let path = "\(folder)/\(file)"
            guard
                let bytes = try io({ () throws(FileError) in try fileSystem.readFile(path) }),
                !bytes.isEmpty
            else { continue }
            if SegmentIndex.indexInterval(ofFile: bytes) == nil {
                report(path, "is corrupt; it is rebuilt when the log is opened")
            } else if SegmentIndex.segmentSize(ofFile: bytes) == size, bytes != right {
                report(path, "does not match its segment; remove it to have it rebuilt")
            }
        }
    }

    private mutating func inspectEpochs(_ folder: String, _ found: EpochCache) throws(LogError) {
        let path = "\(folder)/\(EpochCache.fileName)"
        guard let bytes = try io({ () throws(FileError) in try fileSystem.readFile(path) }) else {
            return
        }
        guard let stored = EpochCache(decoding: bytes) else {
            return report(path, "is corrupt; it is rebuilt when the log is opened")
        }
        // The first epoch may have started in a removed segment.
        for entry in found.entries.dropFirst() {
            let known = stored.entries.first { $0.epoch == entry.epoch }
            guard let known, known.startOffset != entry.startOffset,
                known.startOffset > found.entries.first?.startOffset ?? 0
            else { continue }
            report(
                path,
                "leader epoch \(entry.epoch) starts at offset \(entry.startOffset), not"
                    + " \(known.startOffset)")
        }
    }
}

extension SegmentIndex {
    /// Returns the footer of an index file, or `nil` on a checksum mismatch.
    private static func footer(of bytes: [UInt8]) -> (size: Int, indexInterval: Int)? {
        guard bytes.count >= 40 else { return nil }
        let crc = bytes.withUnsafeBytes {
            CRC32C.checksum(UnsafeRawBufferPointer(rebasing: $0.dropLast(4)))
        }
        var footer = ByteBuffer(bytes: bytes.suffix(40))
        guard
            let (_, _, size, indexInterval, _, stored) = footer.readMultipleIntegers(
                as: (UInt32, Int64, Int64, Int64, Int64, UInt32).self),
            stored == crc, size >= 0, (1...1 << 30).contains(indexInterval)
        else { return nil }
        return (Int(size), Int(indexInterval))
    }

    static func indexInterval(ofFile bytes: [UInt8]) -> Int? { footer(of: bytes)?.indexInterval }
    static func segmentSize(ofFile bytes: [UInt8]) -> Int? { footer(of: bytes)?.size }
}

/// Reads the raw entries of an index file, for tools.
package enum IndexFile {
    /// Each entry as an offset, and a position in the segment or a timestamp.
    package static func entries(
        of path: String, fileSystem: any FileSystem = .local
    ) throws(LogError) -> [(offset: Offset, value: Int64)] {
        let fileName = String(path.split(separator: "/").last ?? "")
        guard let name = SegmentName(fileName),
            [name.offsetIndex, name.timeIndex].contains(fileName)
        else { throw .unexpectedFile(path, reason: "it is not a segment index") }
        guard let bytes = try io({ () throws(FileError) in try fileSystem.readFile(path) }) else {
            throw .unexpectedFile(path, reason: "it is missing or too large")
        }
        guard SegmentIndex.indexInterval(ofFile: bytes) != nil else {
            throw .unexpectedFile(path, reason: "it is corrupt, and is rebuilt when needed")
        }
        var buffer = ByteBuffer(bytes: bytes.dropLast(40))
        var entries: [(offset: Offset, value: Int64)] = []
        if fileName == name.timeIndex {
            while let (time, relative) = buffer.readMultipleIntegers(as: (Int64, UInt32).self) {
                entries.append((name.baseOffset + Int64(relative), time))
            }
        } else {
            while let (relative, position) = buffer.readMultipleIntegers(as: (UInt32, UInt32).self)
            {
                entries.append((name.baseOffset + Int64(relative), Int64(position)))
            }
        }
        return entries
    }
}
