import Essentials
import NIOCore
import Records
import Storage

/// Writes the journal's appends to their segments again, after a crash or a failed sync (S18).
///
/// It runs before any log of the directory is opened, and leaves nothing to the journal, so that log recovery, moves and
/// quarantine need not know of it. It may be interrupted and repeated.
package struct JournalReplay: Sendable {
    /// The bytes that were written to segments.
    package private(set) var replayedBytes = 0
    /// Why appends that were once durable may be missing; `nil` if nothing shows that.
    package private(set) var corruption: String?
    /// The segments that do not match the journal, because something else has changed or moved them; they are left alone.
    package private(set) var mismatchedSegments: [String] = []

    /// Consecutive bytes of a segment.
    private struct Run {
        var position: Int
        var batches: ByteBuffer
        var end: Int { position + batches.readableBytes }
    }

    private struct SegmentID: Hashable {
        var folder: String
        var baseOffset: Offset
    }

    /// Bounds the memory that a corrupt length can take.
    private static let maxBatchBytes = 64 << 20

    init(corruption: String? = nil) {
        self.corruption = corruption
    }

    /// Replays `file`, and makes the segments durable.
    init(of file: any File, header: JournalHeader, in directory: LogDirectory) throws(FileError) {
        let segments = try readRuns(of: file, header: header)
        guard !segments.isEmpty, !BrokenRule.replaySkipped.isBroken else { return }
        let fileSystem = directory.fileSystem
        let volume = try fileSystem.volume(of: directory.path)
        for (id, runs) in segments {
            let folder = "\(directory.path)/\(id.folder)"
            let path = "\(folder)/\(SegmentName(id.baseOffset).log)"
            guard try fileSystem.isDirectory(folder) else {
                mismatchedSegments.append(path)
                continue
            }
            // Retention has deleted the segment, or recovery will report that it is missing.
            guard try fileSystem.size(of: path) != nil else { continue }
            let segment = try fileSystem.open(path, .readWrite)
            if try !write(runs, to: segment) { mismatchedSegments.append(path) }
            // The folder may be a link to another disk.
            if volume?.contains(folder) != true { try segment.syncData() }
        }
        try volume?.sync()
    }

    /// Returns the appends of all live frames, by segment.
    ///
    /// Frames after a gap count too: every entry is a true copy, whether or not it was acknowledged.
    private mutating func readRuns(
        of file: any File, header: JournalHeader
    ) throws(FileError) -> [(SegmentID, [Run])] {
        let frames = try JournalFile.liveFrames(in: file, header: header)
        if let position = JournalRing.firstCorruption(in: frames.map(\.frame), from: header.start) {
            corruption = "it is corrupt after byte \(header.fileOffset(of: position))"
        }
        var segments: [SegmentID: [Run]] = [:]
        for entry in frames.lazy.flatMap(\.entries)
        where PartitionFolder(entry.folder) != nil && !entry.folder.contains("/") {
            let id = SegmentID(folder: entry.folder, baseOffset: entry.segment)
            Self.add(entry, to: &segments[id, default: []])
        }
        return segments.map { ($0, $1) }.sorted {
            ($0.0.folder, $0.0.baseOffset) < ($1.0.folder, $1.0.baseOffset)
        }
    }

    private static func add(_ entry: JournalFrame.Entry, to runs: inout [Run]) {
        guard let last = runs.indices.last,
            (runs[last].position...runs[last].end).contains(entry.position)
        else {
            // A copy, because a slice that grows would keep the whole ring's capacity.
            let batches = ByteBuffer(bytes: entry.batches.readableBytesView)
            return runs.append(Run(position: entry.position, batches: batches))
        }
        // Flushes that were in flight together overlap.
        let known = runs[last].end - entry.position
        runs[last].batches.writeBytes(entry.batches.readableBytesView.dropFirst(known))
    }

    /// Writes `runs`, and returns false at the first that does not fit the segment.
    private mutating func write(_ runs: [Run], to segment: any File) throws(FileError) -> Bool {
        for run in runs {
            let size = try segment.size()
            // S15: unreadable bytes are no reason to refuse, because the write may repair them.
            guard run.position <= size,
                (try? Self.hasOtherBatch(segment, size: size, than: run)) != true
            else { return false }
            if BrokenRule.replayTrustsPageCache.isBroken, run.end <= size { continue }
            // S21: also if the bytes are there, because after a failed sync only the page cache may have them.
            try run.batches.write(to: segment, at: run.position)
            replayedBytes += run.batches.readableBytes
        }
        return true
    }

    /// Whether the segment has a valid batch where `run` has a different one, which no crash explains.
    ///
    /// A release without a journal may have truncated the log and appended to it since.
    private static func hasOtherBatch(
        _ segment: any File, size: Int, than run: Run
    ) throws(FileError) -> Bool {
        func read(_ count: Int, at position: Int) throws(FileError) -> ByteBuffer {
            var bytes = ByteBuffer()
            try bytes.write(from: segment, at: position, count: count)
            return bytes
        }
        let stored = try read(min(run.end, size) - run.position, at: run.position)
        // A crash leaves the same bytes or zeros, so the slow search below is rare.
        if stored == run.batches.getSlice(at: 0, length: stored.readableBytes)
            || zip(stored.readableBytesView, run.batches.readableBytesView)
                .allSatisfy({ $0 == $1 || $0 == 0 })
        {
            return false
        }
        var position = 0
        while position < run.end {
            let theirs = try read(RecordBatchHeader.size, at: position)
                .withUnsafeReadableBytes { try? RecordBatchHeader(parsing: $0) }
            guard let theirs, position + theirs.totalSize <= size else { return false }
            let ours = try? RecordBatchHeader(run.batches, at: position - run.position)
            if position + theirs.totalSize > run.position, theirs.crc != ours?.crc,
                theirs.totalSize <= maxBatchBytes,
                (try? RecordBatches.headers(of: try read(theirs.totalSize, at: position))) != nil
            {
                return true
            }
            position += theirs.totalSize
        }
        return false
    }
}
