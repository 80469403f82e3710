package import Essentials
import Synchronization

/// Moves a live log to another log directory.
///
/// Call `copy` repeatedly with a fresh `Plan`. Then the owner releases the log, and `finish` copies the rest and swaps.
/// - Until the copy durably has the partition's name, the old log is authoritative; a start removes `.future` folders.
/// - From then on the copy is, because its move count is higher (`LogCopyOrder`). Neither is written to until the old
///   folder is renamed.
///
/// Not thread-safe, except for `progress`.
package final class LogCopy {
    /// A snapshot of a log's segments.
    package struct Plan: Sendable {
        struct SegmentSnapshot: Sendable {
            var name: SegmentName
            var identity: Segment.Identity
            var size: Int
            var isActive: Bool
        }

        var parts: [SegmentSnapshot]
        /// A truncation invalidates everything copied before it.
        var generation: UInt64

        package var byteCount: Int { parts.reduce(0) { $0 + $1.size } }
    }

    /// The progress of a copy, readable from any thread.
    package final class Progress: Sendable {
        private let bytes = Mutex((copied: 0, total: 0))

        package init() {}

        package var copied: Int { bytes.withLock { $0.copied } }
        package var total: Int { bytes.withLock { $0.total } }

        fileprivate func set(copied: Int, total: Int) {
            bytes.withLock { $0 = (copied, total) }
        }
    }

    private struct CopiedSegment {
        var identity: Segment.Identity
        var size: Int
        var isSealed: Bool
    }

    private let folder: PartitionFolder
    private let source: LogDirectory
    private let target: LogDirectory
    private let fileSystem: any FileSystem
    /// The name of the copy's folder until the swap.
    private let futureName: String
    private var copied: [SegmentName: CopiedSegment] = [:]
    private var generation: UInt64?
    package let progress: Progress

    private static let chunkBytes = 1 << 20

    /// Creates the copy's folder.
    package init(
        of folder: PartitionFolder, from source: LogDirectory, to target: LogDirectory,
        progress: Progress = Progress()
    ) throws(LogError) {
        self.folder = folder
        self.source = source
        self.target = target
        self.progress = progress
        fileSystem = target.fileSystem
        futureName = RenamedFolder.future.name(for: folder.name)
        let path = "\(target.path)/\(futureName)"
        try target.health.check()
        _ = try io { [fileSystem] () throws(FileError) in try fileSystem.makeDirectory(path) }
    }

    private var sourcePath: String { "\(source.path)/\(folder.name)" }
    private var futurePath: String { "\(target.path)/\(futureName)" }

    /// Returns the number of bytes left to copy.
    package func remainingBytes(of plan: Plan) -> Int {
        plan.parts.reduce(0) { $0 + $1.size - copiedBytes($1, in: plan) }
    }

    /// Returns the number of bytes of `part` already copied.
    private func copiedBytes(_ part: Plan.SegmentSnapshot, in plan: Plan) -> Int {
        guard plan.generation == generation, let copied = copied[part.name],
            copied.identity === part.identity
        else { return 0 }
        return min(copied.size, part.size)
    }

    /// Cancels the move and removes the copy.
    package func abandon() {
        do throws(LogError) {
            try target.removeFuture(futureName)
        } catch {
            // The next start removes it.
        }
    }

    // MARK: Copying

    /// Durably copies what is missing of `plan`.
    ///
    /// - Parameter throttle: called with the size of each chunk; may block, or throw to cancel.
    package func copy(
        _ plan: Plan, throttle: (Int) throws(LogError) -> Void = { _ in }
    ) throws(LogError) {
        try copy(plan, verifiesSealedSegments: true, throttle: throttle)
    }

    private func copy(
        _ plan: Plan, verifiesSealedSegments: Bool, throttle: (Int) throws(LogError) -> Void
    ) throws(LogError) {
        if generation != plan.generation {
            copied = [:]
            generation = plan.generation
        }
        try removeObsolete(plan)
        let total = plan.byteCount
        var done = total - remainingBytes(of: plan)
        progress.set(copied: done, total: total)
        for part in plan.parts {
            let start = copiedBytes(part, in: plan)
            if start == part.size, let copied = copied[part.name], copied.isSealed || part.isActive
            {
                continue
            }
            do throws(LogError) {
                try copy(part, from: start, isChecked: verifiesSealedSegments && !part.isActive) {
                    count throws(LogError) in
                    done += count
                    progress.set(copied: done, total: total)
                    try throttle(count)
                }
            } catch {
                // Retention or compaction may have removed or replaced the segment, which the next plan will show.
                switch error {
                case .io(let cause) where cause.isFileGone: break
                case .missingRecords: break
                default: throw error
                }
                copied[part.name] = nil
            }
        }
        try target.health.performIO { () throws(FileError) in
            try fileSystem.syncDirectory(futurePath)
        }
    }

    /// Removes the files of segments that are no longer in the plan.
    private func removeObsolete(_ plan: Plan) throws(LogError) {
        let names = Set(
            plan.parts.filter { copiedBytes($0, in: plan) > 0 || $0.size == 0 }.map(\.name))
        try io { () throws(FileError) in
            for file in try fileSystem.contents(of: futurePath) {
                guard let name = SegmentName(file), !names.contains(name) else { continue }
                try fileSystem.remove("\(futurePath)/\(file)")
                copied[name] = nil
            }
        }
    }

    private func copy(
        _ part: Plan.SegmentSnapshot, from start: Int, isChecked: Bool,
        throttle: (Int) throws(LogError) -> Void
    ) throws(LogError) {
        let name = part.name.log
        let old = try io { () throws(FileError) in
            try fileSystem.open("\(sourcePath)/\(name)", .readOnly)
        }
        let path = "\(futurePath)/\(name)"
        let new = try io { () throws(FileError) in
            try fileSystem.open(path, start == 0 ? .create : .readWrite)
        }
        var position = start
        let buffer = UnsafeMutableRawBufferPointer.allocate(
            byteCount: Self.chunkBytes, alignment: 4_096)
        defer { buffer.deallocate() }
        while position < part.size {
            let wanted = min(buffer.count, part.size - position)
            let count = try io { () throws(FileError) in
                try old.read(
                    into: UnsafeMutableRawBufferPointer(rebasing: buffer[..<wanted]), at: position)
            }
            guard count > 0 else {
                throw .missingRecords(from: part.name.baseOffset, to: part.name.baseOffset)
            }
            try io { () throws(FileError) in
                try new.write(UnsafeRawBufferPointer(rebasing: buffer[..<count]), at: position)
            }
            position += count
            try throttle(count)
        }
        try target.health.performIO { () throws(FileError) in try new.sync() }
        if !part.isActive {
            try copyAuxiliaryFiles { SegmentName($0) == part.name }
            // Avoid evicting pages that consumers read.
            old.dropCache()
            new.dropCache()
        }
        if isChecked {
            // Read back from the disk where possible, because the source will be deleted.
            try check(new, part)
            new.dropCache()
        }
        copied[part.name] = CopiedSegment(
            identity: part.identity, size: part.size, isSealed: !part.isActive)
    }

    /// Verifies the checksums of a copied segment.
    private func check(_ file: any File, _ part: Plan.SegmentSnapshot) throws(LogError) {
        var scanner = BatchScanner(
            file, from: BatchLocation(position: 0, expected: .baseOffset(part.name.baseOffset)),
            to: part.size, checksCRC: true, window: Self.chunkBytes)
        while true {
            switch try io({ () throws(FileError) in try scanner.next() }) {
            case .batch: continue
            case .end: return
            case .invalid(let error, let position):
                throw .corruptBatch(
                    segment: "\(futurePath)/\(part.name.log)", position: position, error)
            }
        }
    }

    /// Copies auxiliary files, which can be rebuilt from the segments if lost.
    private func copyAuxiliaryFiles(_ isIncluded: (String) -> Bool) throws(LogError) {
        try io { () throws(FileError) in
            for name in try fileSystem.contents(of: sourcePath)
            where !name.hasSuffix(".log") && !Self.isExcludedFromCopy(name) && isIncluded(name) {
                guard let bytes = try fileSystem.readFile("\(sourcePath)/\(name)") else { continue }
                let file = try fileSystem.open("\(futurePath)/\(name)", .create)
                try file.write(array: bytes, at: 0)
                try file.sync()
            }
        }
    }

    /// Whether a file is specific to its folder or a leftover, and so is not copied.
    private static func isExcludedFromCopy(_ name: String) -> Bool {
        name == PartitionMetadata.fileName || name == CorruptionMarker.fileName
            || [".tmp", ".deleted", ".cleaned", ".swap", LogRecovery.fullTruncationSuffix].contains
            {
                name.hasSuffix($0)
            }
    }

    // MARK: The swap

    /// Checks the file sizes on the target disk, because the old log is deleted next.
    private func checkFiles(of plan: Plan) throws(LogError) {
        for part in plan.parts {
            let path = "\(futurePath)/\(part.name.log)"
            let size = try io { () throws(FileError) in try fileSystem.size(of: path) }
            guard size == part.size else {
                throw .unexpectedFile(
                    path, reason: "it has \(size ?? 0) bytes, and \(part.size) were copied")
            }
        }
    }

    /// Copies the rest of an idle log, and replaces the log with the copy.
    ///
    /// - Returns: the old log's renamed folder, for `LogDirectory.removeDeleted`; `nil` if the old directory has
    ///   failed.
    /// - Throws: if the log remains in the old directory, closed cleanly if possible.
    package func finish(_ log: Log, highWatermark: Offset) throws(LogError) -> String? {
        guard let plan = log.copyPlan() else { throw .closed }
        try log.flush()
        var checkpoint = source.checkpoint(of: folder.name)
        checkpoint.recoveryPoint = log.durableOffset
        checkpoint.highWatermark = min(highWatermark, log.durableOffset)
        if log.logStartOffset > plan.parts.first?.name.baseOffset ?? 0 {
            checkpoint.logStartOffset = log.logStartOffset
        }
        guard var metadata = try source.metadata(of: folder.name) else {
            throw .unexpectedFile(
                "\(sourcePath)/\(PartitionMetadata.fileName)", reason: "can't be read")
        }
        checkpoint.hasProducers = log.hasProducers
        try source.closeLog(log)
        // Skip verifying sealed segments, because the partition is unavailable until this is done.
        try copy(plan, verifiesSealedSegments: false) { _ in }
        guard plan.parts.allSatisfy({ copied[$0.name]?.size == $0.size }) else {
            throw .unexpectedFile(sourcePath, reason: "its files changed while they were copied")
        }
        let sealed = Set(plan.parts.dropLast().map(\.name))
        try copyAuxiliaryFiles { name in SegmentName(name).map { !sealed.contains($0) } ?? true }
        try checkFiles(of: plan)
        metadata.moves += 1
        try target.health.performIO { [metadata] () throws(FileError) in
            // Syncs the folder, too.
            try fileSystem.replaceFile(
                PartitionMetadata.fileName, in: futurePath, with: metadata.encoded)
        }
        do throws(LogError) {
            try target.adopt(futureName, as: folder.name, checkpoint)
        } catch {
            // The copy may have the partition's name after a restart, so give the old log a higher move count.
            metadata.moves += 1
            let (fileSystem, bytes) = (source.fileSystem, metadata.encoded)
            let failure = error
            do throws(LogError) {
                try source.health.performIO { () throws(FileError) in
                    try fileSystem.replaceFile(
                        PartitionMetadata.fileName, in: sourcePath, with: bytes)
                }
            } catch {
                // The copy would win at the next start, without later writes. Only a start compares both copies, so the
                // directory must not be reopened before.
                source.health.fail(
                    "a failed move of \(folder) may have left a newer copy in \(target.path),"
                        + " and invalidating it failed: \(error)", needsRestart: true)
            }
            throw failure
        }
        do throws(LogError) {
            return try source.deleteLog(log)
        } catch {
            // Without a clean-shutdown marker the old log is not trusted, even if it is later found alone.
            source.health.fail("can't delete the source of a moved log: \(error)")
            return nil
        }
    }
}

extension Log {
    /// Returns the segments to copy, or `nil` while the log is unavailable.
    package func copyPlan() -> LogCopy.Plan? {
        guard unavailableReason == nil else { return nil }
        return LogCopy.Plan(
            parts: segments.map { segment in
                LogCopy.Plan.SegmentSnapshot(
                    name: segment.name, identity: segment.identity, size: segment.size,
                    isActive: segment === active)
            }, generation: generation)
    }
}
