import Essentials
import Records

/// One file of a log, with consecutive batches from `baseOffset` on.
///
/// Only a log's last segment is written to. Not thread-safe.
final class Segment {
    /// Distinguishes segments, even successive ones with the same name.
    final class Identity: Sendable {}

    let identity: Identity
    let baseOffset: Offset
    let directory: String
    private let fileSystem: any FileSystem
    let indexInterval: Int

    /// The size of the valid batches; the file is longer only if zeros follow or the log is corrupt.
    private(set) var size: Int
    /// The bytes known to be on stable storage.
    var durableSize: Int
    /// The end of the disk space reserved since the file was last truncated.
    private var reserved = 0
    /// The end of the zeros that recovery found after the last batch, in the active segment only.
    private var zeroedEnd = 0
    /// Whether the segment was sealed or trimmed without a sync of its file.
    private(set) var isTrimUnsynced = false
    /// Whether an append was rolled back without a sync.
    private(set) var hasUnsyncedRollback = false
    /// Opened lazily by `open`.
    private var file: (any File)?
    /// Loaded lazily by `loadIndex`.
    private var index: SegmentIndex?
    /// The segment size that the index files describe; `nil` if they may be missing or stale.
    private var writtenIndexSize: Int?
    /// Whether the index was rebuilt from the batches.
    private var isIndexNew = false
    /// Whether this is a read-only copy for another thread.
    private let isCopy: Bool
    /// The largest timestamp, cached for when the index is released.
    private var cachedMaxTimestamp: Int64?
    private(set) var cachedFirstTimestamp: Int64?
    /// When the broker first saw that the segment begins without a timestamp; see `Log.rollByWallClock`.
    var wallClockRollStart: Int64?

    init(
        baseOffset: Offset, directory: String, size: Int, durableSize: Int,
        index: SegmentIndex? = nil, file: (any File)? = nil, fileSystem: any FileSystem,
        indexInterval: Int, copyOf original: Identity? = nil
    ) {
        identity = original ?? Identity()
        isCopy = original != nil
        self.baseOffset = baseOffset
        self.directory = directory
        self.size = size
        self.durableSize = durableSize
        self.index = index
        self.file = file
        self.fileSystem = fileSystem
        self.indexInterval = indexInterval
    }

    /// Creates an empty segment, whose directory entry is not yet durable.
    static func create(
        baseOffset: Offset, directory: String, fileSystem: any FileSystem, indexInterval: Int
    ) throws(FileError) -> Segment {
        let path = "\(directory)/\(SegmentName(baseOffset).log)"
        let file = try fileSystem.open(path, .create)
        return Segment(
            baseOffset: baseOffset, directory: directory, size: 0, durableSize: 0,
            index: SegmentIndex(baseOffset: baseOffset, indexInterval: indexInterval), file: file,
            fileSystem: fileSystem, indexInterval: indexInterval)
    }

    var name: SegmentName { SegmentName(baseOffset) }
    var path: String { "\(directory)/\(name.log)" }
    var isDurable: Bool { durableSize == size && !isTrimUnsynced }
    /// The location of the first batch.
    var start: BatchLocation { BatchLocation(position: 0, expected: .baseOffset(baseOffset)) }

    func open() throws(FileError) -> any File {
        if let file { return file }
        let file = try fileSystem.open(path, .readWrite)
        self.file = file
        return file
    }

    var hasFile: Bool { file != nil }
    var hasIndex: Bool { index != nil }
    /// Whether an append needs no disk read.
    var isAppendable: Bool {
        file != nil && index != nil && (size == 0 || cachedFirstTimestamp != nil)
    }

    /// Returns the state that a reader on another thread needs.
    ///
    /// - Parameter start: the start location; `nil` to use the index.
    func part<Output>(
        for search: some LogSearch<Output>, start: BatchLocation?
    ) -> ColdRead<Output>.SegmentSnapshot {
        ColdRead.SegmentSnapshot(
            identity: identity, baseOffset: baseOffset, directory: directory, size: size,
            indexInterval: indexInterval, file: file,
            start: start ?? index.map { search.start(in: $0) },
            maxTimestamp: maxTimestamp)
    }

    /// Returns the file and index that a reader has loaded into this copy.
    func loadedFileAndIndex() -> (file: (any File)?, index: (SegmentIndex, isNew: Bool)?) {
        (file, index.map { ($0, isIndexNew) })
    }

    /// Adopts the file and index that a reader on another thread has loaded, if they are still valid.
    func adopt<Output>(_ part: ColdRead<Output>.SegmentSnapshot) {
        guard part.identity === identity, part.size == size else { return }
        if file == nil { file = part.file }
        if maxTimestamp == nil { cachedMaxTimestamp = part.maxTimestamp }
        if cachedFirstTimestamp == nil { cachedFirstTimestamp = part.firstTimestamp }
        // A rebuilt index replaces one that may be wrong.
        guard let (index, isNew) = part.index, isNew || self.index == nil else { return }
        self.index = index
        guard isNew else { return }
        writtenIndexSize = nil
        writeIndex(index)
    }

    /// Releases the file and index of a sealed segment.
    func release() {
        // An unsynced file stays open, because a new descriptor may miss its writeback errors.
        if isDurable { file = nil }
        cachedMaxTimestamp = maxTimestamp
        index = nil
    }

    // MARK: Times

    /// The largest timestamp, -1 for none; `nil` if not loaded.
    var maxTimestamp: Int64? { index?.maxTimestamp ?? cachedMaxTimestamp }

    /// Caches the largest timestamp, as read through a copy of this segment.
    func cache(maxTimestamp: Int64) {
        cachedMaxTimestamp = maxTimestamp
    }

    /// Reads the largest timestamp without caching anything.
    func readMaxTimestamp() throws(LogError) -> Int64 {
        if let maxTimestamp { return maxTimestamp }
        if let stored = storedIndex() { return stored.maxTimestamp }
        return try walk(SegmentIndex(baseOffset: baseOffset, indexInterval: indexInterval))
            .maxTimestamp
    }

    /// The largest timestamp of the first batch; `nil` if there is none, or it can't be read now.
    var firstTimestamp: Int64? {
        guard size > 0 else { return nil }
        if let cachedFirstTimestamp { return cachedFirstTimestamp }
        guard var scanner = try? scanner(from: start, checksCRC: false, window: 4_096),
            case .batch(let header, _)? = try? scanner.next()
        else { return nil }
        cachedFirstTimestamp = header.maxTimestamp
        return cachedFirstTimestamp
    }

    /// The size of the entries of the larger index file.
    var indexBytes: Int {
        max((index?.offsets.count ?? 0) * 8, (index?.times.count ?? 0) * 12)
    }

    /// Clears the cached timestamps, which may describe removed batches.
    private func clearCachedTimestamps() {
        cachedMaxTimestamp = nil
        cachedFirstTimestamp = nil
    }

    // MARK: Writing

    /// Appends whole batches; on failure the segment is unchanged, in memory and on disk (S8).
    ///
    /// - Throws: `LogError.io`, or `offline` if the write could not be rolled back.
    func append(
        _ bytes: UnsafeRawBufferPointer, headers: ArraySlice<RecordBatchHeader>
    ) throws(LogError) {
        _ = try loadIndex()
        let file = try io { () throws(FileError) in try open() }
        reserve(bytes.count, in: file)
        do throws(FileError) {
            try file.write(bytes, at: size)
        } catch let failure {
            reserved = 0
            zeroedEnd = 0
            hasUnsyncedRollback = true
            do throws(FileError) {
                try file.truncate(to: size)
            } catch {
                throw .offline("\(failure); then \(error)")
            }
            throw .io(failure)
        }
        if size == 0 { cachedFirstTimestamp = headers.first?.maxTimestamp }
        for header in headers {
            index?.add(header, at: size)
            size += header.totalSize
        }
    }

    /// Preallocates disk space for the next appends, which is cheaper in bulk.
    ///
    /// It gains nothing if every append is synced. The amount grows with the segment, so that small ones waste no
    /// space.
    private func reserve(_ count: Int, in file: any File) {
        guard size + count > reserved, size - durableSize >= Self.unsyncedBytesToReserve else {
            return
        }
        reserved = size + count + min(size / 4, Self.maxReserve)
        file.reserve(size..<reserved)
    }

    private static let unsyncedBytesToReserve = 8 << 20
    private static let maxReserve = 16 << 20

    /// Whether reserved space or zeros follow the last batch; never true for a log that was opened corrupt.
    var hasPreallocatedSpace: Bool { reserved > size || zeroedEnd > size }

    /// Releases the space after the last batch, including any reserved before a crash.
    ///
    /// - Throws: only if zeros remain after the last batch.
    func trim() throws(FileError) {
        do throws(FileError) {
            try open().truncate(to: size)
        } catch {
            guard zeroedEnd > size else { return }
            throw error
        }
        reserved = 0
        if zeroedEnd > size { isTrimUnsynced = true }
        zeroedEnd = 0
    }

    /// Trims the segment, and has the next flush sync its file, whatever the journal holds.
    ///
    /// Recovery does not check sealed segments below the recovery point, so they must not depend on the journal (S18).
    func seal() throws(FileError) {
        try trim()
        if !BrokenRule.sealedSegmentNotSynced.isBroken { isTrimUnsynced = true }
    }

    /// Records that a sync that started after the trim has completed.
    func markTrimSynced() { isTrimUnsynced = false }

    /// Excludes the zeros from `end` on.
    ///
    /// - Parameter isLast: whether this is the active segment, which keeps them for later appends.
    func excludeZeros(from end: Int, isLast: Bool) throws(FileError) {
        if isLast {
            zeroedEnd = size
        } else {
            try open().truncate(to: end)
            try open().sync()
        }
        size = end
        durableSize = end
    }

    /// The state that `undo` returns to.
    func mark() throws(LogError) -> (size: Int, index: SegmentIndex.Mark) {
        (size, try loadIndex().mark)
    }

    /// Rolls back the appends since `mark`, and removes the index files.
    func undo(to mark: (size: Int, index: SegmentIndex.Mark)) throws(FileError) {
        reserved = 0
        zeroedEnd = 0
        hasUnsyncedRollback = true
        // Remove them first: if the segment regrows to the same size, the stale index would be accepted.
        try removeIndexFiles()
        try open().truncate(to: mark.size)
        size = mark.size
        clearCachedTimestamps()
        index?.restore(mark.index)
    }

    /// Makes the rollback of appends durable.
    func syncRollback() throws(FileError) {
        try open().sync()
        hasUnsyncedRollback = false
    }

    /// Durably truncates the file to `newSize` bytes (S3: truncated data never comes back).
    func truncate(to newSize: Int) throws(LogError) {
        try io { () throws(FileError) in
            let file = try open()
            try removeIndexFiles()
            reserved = 0
            zeroedEnd = 0
            try file.truncate(to: newSize)
            try file.sync()
            isTrimUnsynced = false
        }
        // Without an index in memory, the whole segment is scanned again.
        var index = self.index ?? SegmentIndex(baseOffset: baseOffset, indexInterval: indexInterval)
        self.index = nil
        clearCachedTimestamps()
        size = newSize
        durableSize = newSize
        index.rewind(to: newSize)
        self.index = try walk(index)
        _ = firstTimestamp
    }

    /// Excludes the bytes from `size` on, without changing the file.
    func excludeBytes(from size: Int) {
        self.size = size
        zeroedEnd = 0
        durableSize = size
        index = nil
        clearCachedTimestamps()
    }

    /// Removes the segment's files, the `.log` file last so that no index is orphaned.
    func remove() throws(FileError) {
        try removeIndexFiles()
        try fileSystem.remove(path)
    }

    func removeIndexFiles() throws(FileError) {
        writtenIndexSize = nil
        try fileSystem.remove("\(directory)/\(name.offsetIndex)")
        try fileSystem.remove("\(directory)/\(name.timeIndex)")
    }

    // MARK: The index

    func loadIndex() throws(LogError) -> SegmentIndex {
        if let index { return index }
        let loaded: SegmentIndex
        if let stored = storedIndex() {
            loaded = stored
            writtenIndexSize = size
        } else {
            loaded = try rebuildIndex()
        }
        index = loaded
        return loaded
    }

    /// Rebuilds the index from the batches.
    @discardableResult
    func rebuildIndex() throws(LogError) -> SegmentIndex {
        let rebuiltIndex = try walk(
            SegmentIndex(baseOffset: baseOffset, indexInterval: indexInterval))
        index = rebuiltIndex
        isIndexNew = true
        writtenIndexSize = nil
        if !isCopy { writeIndex(rebuiltIndex) }
        return rebuiltIndex
    }

    /// Adopts the index that recovery built.
    func install(_ index: SegmentIndex) {
        self.index = index
    }

    /// Whether the index files are valid for the segment's current size.
    var hasValidIndexFiles: Bool { storedIndex() != nil }

    /// Returns the index from its files, if they are valid.
    private func storedIndex() -> SegmentIndex? {
        guard
            let offsets = try? fileSystem.readFile("\(directory)/\(name.offsetIndex)"),
            let times = try? fileSystem.readFile("\(directory)/\(name.timeIndex)")
        else { return nil }
        return SegmentIndex(
            offsets: offsets, times: times, baseOffset: baseOffset, segmentSize: size)
    }

    /// Extends `index` with the batches that follow its last entry.
    private func walk(_ index: SegmentIndex) throws(LogError) -> SegmentIndex {
        var index = index
        var scanner = try scanner(from: index.lastLocation, checksCRC: false)
        while true {
            switch try io({ () throws(FileError) in try scanner.next() }) {
            case .batch(let header, let position): index.add(header, at: position)
            case .end: return index
            case .invalid(let error, let position):
                throw .corruptBatch(segment: path, position: position, error)
            }
        }
    }

    /// Returns a scanner that starts at `location`.
    ///
    /// - Parameters:
    ///   - epochs: the epochs to validate batches against.
    ///   - window: the bytes to read at a time; the default suits a long scan.
    func scanner(
        from location: BatchLocation, epochs: EpochCache? = nil, checksCRC: Bool, window: Int? = nil
    ) throws(LogError) -> BatchScanner {
        let file = try io { () throws(FileError) in try open() }
        return BatchScanner(
            file, from: location, to: size, epochs: epochs, checksCRC: checksCRC,
            window: window ?? (checksCRC ? 1 << 20 : 1 << 16))
    }

    /// Writes the index files, ignoring errors because they can be rebuilt.
    func writeIndex(_ given: SegmentIndex? = nil) {
        guard let index = given ?? index, size > 0, writtenIndexSize != size else { return }
        let (offsets, times) = index.encoded(segmentSize: size)
        for (name, bytes) in [(name.offsetIndex, offsets), (name.timeIndex, times)] {
            let path = "\(directory)/\(name)"
            do throws(FileError) {
                let file = try fileSystem.open(path, .create)
                try file.write(array: bytes, at: 0)
            } catch {
                // A partial file fails its checksum and is rebuilt.
                try? fileSystem.remove(path)
                return
            }
        }
        writtenIndexSize = size
    }
}

/// Runs `body`, wrapping its error in `LogError.io`.
@inline(__always)
func io<T>(_ body: () throws(FileError) -> T) throws(LogError) -> T {
    do throws(FileError) {
        return try body()
    } catch {
        throw .io(error)
    }
}
