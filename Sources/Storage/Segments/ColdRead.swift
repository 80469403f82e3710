import Essentials

/// The result of a read that must not block on the disk.
package enum LogRead<Output: Sendable>: Sendable {
    /// `nil` if nothing matches.
    case found(Output?)
    /// Perform the read on a thread that may block, and pass its outcome to `Log.resume`.
    case needsDisk(ColdRead<Output>)
}

/// A read of data that is not in memory: a snapshot of segments, and the search to run on them.
///
/// It may be performed on any thread, even after the log was closed or truncated, which `Log.resume` detects.
package struct ColdRead<Output: Sendable>: Sendable {
    struct SegmentSnapshot: Sendable {
        let identity: Segment.Identity
        let baseOffset: Offset
        let directory: String
        let size: Int
        let indexInterval: Int
        /// If `nil`, the read opens the file and the log adopts it.
        var file: (any File)?
        /// The start location, if it was cached or the index was in memory.
        var start: BatchLocation?
        var maxTimestamp: Int64?
        /// The timestamp of the first batch, if it was read.
        var firstTimestamp: Int64?
        /// The index that the read loaded or rebuilt; the log adopts it.
        var index: (SegmentIndex, isNew: Bool)?
    }

    let search: any LogSearch<Output>
    let fileSystem: any FileSystem
    let generation: UInt64
    var parts: [SegmentSnapshot]

    /// The result of a performed read.
    package struct Outcome: Sendable {
        let read: ColdRead
        /// `nil` if no segment has a match.
        let result: Result<Output?, LogError>
    }

    /// Performs the read, blocking.
    package consuming func perform() -> Outcome {
        var result: Result<Output?, LogError> = .success(nil)
        for number in parts.indices {
            var part = parts[number]
            result = perform(&part)
            parts[number] = part
            if case .success(nil) = result { continue }
            break
        }
        return Outcome(read: self, result: result)
    }

    private func perform(_ part: inout SegmentSnapshot) -> Result<Output?, LogError> {
        // `Segment` is not thread-safe, so this thread uses a copy.
        let segment = Segment(
            baseOffset: part.baseOffset, directory: part.directory, size: part.size,
            durableSize: part.size, file: part.file, fileSystem: fileSystem,
            indexInterval: part.indexInterval, copyOf: part.identity)
        if let known = part.maxTimestamp { segment.cache(maxTimestamp: known) }
        guard search.mayHaveResult(segment) else { return .success(nil) }
        defer {
            (part.file, part.index) = segment.loadedFileAndIndex()
            part.maxTimestamp = segment.maxTimestamp
            part.firstTimestamp = segment.cachedFirstTimestamp
        }
        do throws(LogError) {
            do throws(LogError) {
                return .success(
                    try search.scan(in: SegmentReader(segment, mayBlock: true, start: part.start)))
            } catch {
                guard error.isCorruption else { throw error }
                // S1: the index may be wrong. Retry with a rebuilt one; real corruption fails the same way again.
                try segment.rebuildIndex()
                return .success(try search.scan(in: SegmentReader(segment, mayBlock: true)))
            }
        } catch {
            return .failure(error)
        }
    }
}
