import Essentials
import Records

/// The swap that replaces segments with a compacted one (S9: a crash leaves old or new).
///
/// 1. The new segment is written to `<first>.log.cleaned` and synced with its directory entry. After a crash, the next
///    start removes it.
/// 2. The empty marker `<first>-<end>.swap` is created durably. This is the commit point: after a crash, the next start
///    completes the swap from the marker's name.
/// 3. On the log owner's thread, the first old segment's indexes are removed and the new file takes its name. The other
///    old segments are retired: renamed now, and removed later.
/// 4. Once those renames are durable, the marker is removed durably.
///
/// Steps 3 and 4 are idempotent. Renames between two syncs may become durable in any order, so every step ends with a
/// sync; within step 3 the order is irrelevant, because the marker names the files to remove.
///
/// While the marker exists, the next start would remove any new segment between `first` and `end`. Truncation therefore
/// calls `resolveSwap` first.
extension LogFolder {
    struct Swap: Equatable {
        var first: SegmentName
        var end: Offset
        /// Whether step 3 is done.
        var isInstalled: Bool
    }

    /// Step 2: commits the swap; returns false if `swapGeneration` is stale.
    ///
    /// If this throws, the marker may or may not exist. The new file then belongs to the swap, which this call or a
    /// later one cancels, or the next start completes.
    func commitSwap(_ first: SegmentName, end: Offset, swapGeneration: UInt64) throws(FileError)
        -> Bool
    {
        try withLockedState { state, fileSystem throws(FileError) in
            guard let path = state.path, self.swapGeneration == swapGeneration, state.swap == nil
            else {
                return false
            }
            // From here on only the swap may remove the new file, because the marker must not exist without it.
            state.swap = Swap(first: first, end: end, isInstalled: false)
            do throws(FileError) {
                // The new file's entry must be durable before the marker that refers to it.
                try fileSystem.syncDirectory(path)
                _ = try fileSystem.open("\(path)/\(first.swap(to: end))", .create)
                try fileSystem.syncDirectory(path)
            } catch {
                // After a failed sync the state of the disk is unknown, so keep all files.
                guard !error.isFailedSync else { throw error }
                // The marker, if it was created, must be gone before a retry.
                try Self.endSwap(&state, fileSystem)
                throw error
            }
            return true
        }
    }

    /// Step 3: renames the files; returns false, without blocking, if the swap was cancelled or the folder is locked.
    func installSwap(_ first: SegmentName) throws(FileError) -> Bool {
        try withLockedStateIfAvailable { state, fileSystem throws(FileError) in
            guard let path = state.path, let swap = state.swap, swap.first == first,
                !swap.isInstalled
            else { return false }
            // The old indexes would be accepted for a new segment of the same size.
            try fileSystem.remove("\(path)/\(first.offsetIndex)")
            try fileSystem.remove("\(path)/\(first.timeIndex)")
            try fileSystem.rename("\(path)/\(first.cleaned)", to: "\(path)/\(first.log)")
            state.swap?.isInstalled = true
            return true
        } ?? false
    }

    /// Step 4, after the old segments are retired; cancels the swap if step 3 was not done.
    ///
    /// - Parameter beforeEnd: called only if the swap is installed, before the marker is removed.
    func finalizeSwap(beforeEnd: () -> Void = {}) throws(FileError) {
        _ = try renameRetired()
        try withLockedState { state, fileSystem throws(FileError) in
            if state.swap?.isInstalled == true { beforeEnd() }
            try Self.endSwap(&state, fileSystem)
        }
    }

    /// Concludes a swap that failed earlier, before another is prepared with `swapGeneration`.
    func endFailedSwap(swapGeneration: UInt64) throws(FileError) {
        let isUnfinished = try withLockedState { state, _ in
            self.swapGeneration == swapGeneration && state.swap != nil
        }
        if isUnfinished { try finalizeSwap() }
    }

    /// Completes or cancels any swap, and invalidates one that a compaction is preparing.
    func resolveSwap() throws(FileError) {
        if advanceSwapGeneration() { try finalizeSwap() }
    }

    /// Invalidates a swap that is being prepared, and leaves everything else to the next start.
    func cancelSwaps() {
        advanceSwapGeneration()
    }

    private static func endSwap(
        _ state: inout State, _ fileSystem: any FileSystem
    ) throws(FileError) {
        guard let path = state.path, let swap = state.swap else { return }
        if swap.isInstalled { try fileSystem.syncDirectory(path) }
        try fileSystem.remove("\(path)/\(swap.first.swap(to: swap.end))")
        try fileSystem.syncDirectory(path)
        state.swap = nil
        if !swap.isInstalled { try fileSystem.remove("\(path)/\(swap.first.cleaned)") }
    }

    // MARK: After a crash

    /// Completes the swaps that a crash interrupted, and returns the removed files.
    static func finishSwaps(
        in directory: String, _ fileSystem: any FileSystem
    ) throws(FileError) -> [String] {
        var removed: [String] = []
        let names = try fileSystem.contents(of: directory)
        for name in names {
            guard let (first, end) = SegmentName.parseSwap(name) else { continue }
            let hasNew = names.contains(first.cleaned)
            // Never remove old segments without their replacement.
            let isComplete =
                if hasNew { true } else {
                    try segmentEnds(first, in: directory, at: end, fileSystem)
                }
            for file in names where isComplete && file.hasSuffix(".log") {
                guard let old = SegmentName(file), old.log == file,
                    old.baseOffset > first.baseOffset, old.baseOffset < end
                else { continue }
                try fileSystem.remove("\(directory)/\(old.offsetIndex)")
                try fileSystem.remove("\(directory)/\(old.timeIndex)")
                try fileSystem.remove("\(directory)/\(file)")
                removed.append(file)
            }
            try fileSystem.remove("\(directory)/\(first.offsetIndex)")
            try fileSystem.remove("\(directory)/\(first.timeIndex)")
            if hasNew {
                try fileSystem.rename(
                    "\(directory)/\(first.cleaned)", to: "\(directory)/\(first.log)")
            }
            try fileSystem.syncDirectory(directory)
            try fileSystem.remove("\(directory)/\(name)")
            try fileSystem.syncDirectory(directory)
            removed.append(name)
        }
        return removed
    }

    /// Whether the segment's batches end at `end`, as the replacement's do.
    private static func segmentEnds(
        _ segment: SegmentName, in directory: String, at end: Offset, _ fileSystem: any FileSystem
    ) throws(FileError) -> Bool {
        let path = "\(directory)/\(segment.log)"
        guard let size = try fileSystem.size(of: path) else { return false }
        let file = try fileSystem.open(path, .readWrite)
        var scanner = BatchScanner(
            file, from: BatchLocation(position: 0, expected: .baseOffset(segment.baseOffset)),
            to: size,
            checksCRC: false, window: 64 << 10)
        var last: RecordBatchHeader?
        while case .batch(let header, _) = try scanner.next() { last = header }
        return last?.nextOffset == end
    }
}
