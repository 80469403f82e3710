import Essentials
import NIOCore
import Records

/// Reads a segment's batches in order, verifying each checksum (S2).
struct CompactionReader {
    private static let window = 1 << 20

    private let segment: Segment
    /// The last chunk read, which starts at `chunkStart` in the file.
    private var chunk = ByteBuffer()
    private var chunkStart = 0
    private var position = 0
    private var lastPosition = 0
    private var sequence: BatchSequence
    /// The offset after the last batch.
    private(set) var nextOffset: Offset

    init(_ segment: Segment, epochs: EpochCache) {
        self.segment = segment
        sequence = BatchSequence(at: segment.start, epochs: epochs)
        nextOffset = segment.baseOffset
    }

    mutating func next(
        _ progress: inout CompactionProgress
    ) throws(LogError) -> (RecordBatchHeader, ByteBuffer)? {
        guard position < segment.size else { return nil }
        lastPosition = position
        do throws(RecordError) {
            guard segment.size - position >= RecordBatchHeader.size else {
                throw .incomplete(
                    needed: RecordBatchHeader.size, available: segment.size - position)
            }
        } catch {
            throw corrupt(error)
        }
        try fill(RecordBatchHeader.size, &progress)
        let header: RecordBatchHeader
        do throws(RecordError) {
            header = try parseHeader()
            guard header.totalSize <= segment.size - position else {
                throw .incomplete(needed: header.totalSize, available: segment.size - position)
            }
        } catch {
            throw corrupt(error)
        }
        try verifyOversizedBatch(header)
        try fill(header.totalSize, &progress)
        let batch = chunk.getSlice(
            at: chunk.readerIndex + position - chunkStart, length: header.totalSize)
        guard let batch else {
            throw corrupt(.incomplete(needed: header.totalSize, available: 0))
        }
        do throws(RecordError) {
            try header.checkCRC(of: batch)
            try sequence.accept(header)
        } catch {
            throw corrupt(error)
        }
        nextOffset = header.nextOffset
        position += header.totalSize
        return (header, batch)
    }

    /// Returns a corruption error for the last batch.
    func corrupt(_ error: RecordError) -> LogError {
        .corruptBatch(segment: segment.path, position: lastPosition, error)
    }

    /// Verifies a batch larger than the window before allocating memory for it, since its length may be corrupt.
    private func verifyOversizedBatch(_ header: RecordBatchHeader) throws(LogError) {
        guard header.totalSize > Self.window else { return }
        let file = try io { () throws(FileError) in try segment.open() }
        var scanner = BatchScanner(
            file, from: position, to: segment.size, checksCRC: true, window: Self.window)
        let step = try io { () throws(FileError) in try scanner.next() }
        if case .invalid(let error, _) = step { throw corrupt(error) }
    }

    private func parseHeader() throws(RecordError) -> RecordBatchHeader {
        try chunk.withUnsafeReadableBytes { bytes throws(RecordError) in
            try RecordBatchHeader(
                parsing: UnsafeRawBufferPointer(rebasing: bytes[(position - chunkStart)...])
            )
        }
    }

    /// Loads `count` bytes from `position`, which must be within the file.
    private mutating func fill(
        _ count: Int, _ progress: inout CompactionProgress
    ) throws(LogError) {
        guard position + count > chunkStart + chunk.readableBytes else { return }
        let wanted = min(max(Self.window, count), segment.size - position)
        chunk = try SegmentReader(segment, mayBlock: true).bytes(at: position, count: wanted)
        chunkStart = position
        try progress.read(wanted)
    }
}

/// Writes a compacted segment to a `.cleaned` file.
struct CompactionWriter {
    private static let window = 1 << 20

    private let snapshot: CompactionSnapshot
    private let name: SegmentName
    private var file: (any File)?
    private var pending = ByteBuffer()
    private var written = 0
    private(set) var index: SegmentIndex
    /// Removed offsets of one leader epoch that still need a placeholder.
    private var gap: (offsets: Range<Offset>, epoch: LeaderEpoch)?
    /// The end of the last purged batch in `gap`.
    private var purgedEnd: Offset?
    /// Placeholders read minus placeholders written.
    private var placeholders = 0
    private var hasChanges = false

    init(_ snapshot: CompactionSnapshot, base: Offset) {
        self.snapshot = snapshot
        name = SegmentName(base)
        index = SegmentIndex(baseOffset: base, indexInterval: snapshot.config.indexIntervalBytes)
    }

    var size: Int { written + pending.readableBytes }
    private var path: String { "\(snapshot.directory)/\(name.cleaned)" }

    /// Whether the output differs from its single source segment.
    var isChanged: Bool { hasChanges || placeholders != 0 }

    /// Whether another source segment fits in the same file.
    func hasCapacity(for item: CompactionSnapshot.SegmentInfo) -> Bool {
        let (total, overflow) = size.addingReportingOverflow(item.size)
        let entries =
            index.offsets.count + item.size / max(1, snapshot.config.indexIntervalBytes) + 1
        return !overflow && total <= min(snapshot.config.segmentBytes, Int(Int32.max))
            && item.endOffset - name.baseOffset <= Int64(Int32.max)
            && entries * 12 <= snapshot.config.maxIndexBytes
    }

    mutating func add(
        _ header: RecordBatchHeader, _ batch: ByteBuffer, _ decision: BatchDecision,
        _ progress: inout CompactionProgress
    ) throws(LogError) {
        switch decision {
        case .kept:
            try closeGap(progress)
            try write(header, batch, progress)
        case .replaced(let other, let otherHeader):
            hasChanges = true
            try closeGap(progress)
            try write(otherHeader, other, progress)
        case .dropped(let isPurged):
            if header.isPlaceholder { placeholders += 1 } else { hasChanges = true }
            try addToGap(header, progress)
            if isPurged { purgedEnd = header.nextOffset }
        }
    }

    private mutating func addToGap(
        _ header: RecordBatchHeader, _ progress: CompactionProgress
    ) throws(LogError) {
        if let current = gap, current.epoch == header.leaderEpoch,
            header.nextOffset - current.offsets.lowerBound <= Int64(Int32.max)
        {
            gap = (current.offsets.lowerBound..<header.nextOffset, current.epoch)
            return
        }
        try closeGap(progress)
        gap = (header.baseOffset..<header.nextOffset, header.leaderEpoch)
    }

    private mutating func closeGap(_ progress: CompactionProgress) throws(LogError) {
        guard let gap else { return }
        self.gap = nil
        // P24: a purge is marked. The mark ends with the last purged batch, so that a follower beyond it keeps its log.
        let split = purgedEnd.take() ?? gap.offsets.lowerBound
        let parts = [
            (gap.offsets.lowerBound..<split, true), (split..<gap.offsets.upperBound, false),
        ]
        for (offsets, isPurged) in parts where !offsets.isEmpty {
            placeholders -= 1
            let (batch, header) = RecordBatches.placeholder(
                offsets, epoch: gap.epoch, isPurged: isPurged)
            try write(header, batch, progress)
        }
    }

    private mutating func write(
        _ header: RecordBatchHeader, _ batch: ByteBuffer, _ progress: CompactionProgress
    ) throws(LogError) {
        index.add(header, at: size)
        pending.writeImmutableBuffer(batch)
        if pending.readableBytes >= Self.window { try writePending(progress) }
    }

    private mutating func writePending(_ progress: CompactionProgress) throws(LogError) {
        guard pending.readableBytes > 0 || file == nil else { return }
        try progress.willWrite(pending.readableBytes)
        let file = try openFile()
        let position = written
        do throws(FileError) {
            try pending.withUnsafeReadableBytes { bytes throws(FileError) in
                try file.write(bytes, at: position)
            }
        } catch {
            throw .io(error)
        }
        written += pending.readableBytes
        pending.clear()
    }

    private mutating func openFile() throws(LogError) -> any File {
        if let file { return file }
        let (path, swapGeneration) = (path, snapshot.swapGeneration)
        // Under the folder's lock, because the path may belong to another log by now.
        let file = try io { () throws(FileError) in
            try snapshot.files.withLockedState {
                state, fileSystem throws(FileError) -> (any File)? in
                guard state.path != nil, snapshot.files.swapGeneration == swapGeneration,
                    state.swap == nil
                else {
                    return nil
                }
                return try fileSystem.open(path, .create)
            }
        }
        guard let file else { throw .closed }
        self.file = file
        return file
    }

    /// Writes the remaining output after the last source segment.
    mutating func finish(_ progress: CompactionProgress) throws(LogError) {
        try closeGap(progress)
        try writePending(progress)
    }

    func sync() throws(LogError) {
        guard let file else { return }
        try snapshot.health.performIO { () throws(FileError) in try file.sync() }
    }

    func discard() {
        guard file != nil else { return }
        // A leftover is removed at the next start.
        try? snapshot.fileSystem.remove(path)
    }
}
