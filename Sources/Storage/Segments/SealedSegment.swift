package import Essentials
import Records

/// A snapshot of a sealed segment, for scrubbing on any thread.
package struct SealedSegment: Sendable {
    package let baseOffset: Offset
    fileprivate let endOffset: Offset
    fileprivate let identity: Segment.Identity
    fileprivate let generation: UInt64
    fileprivate let epochs: EpochCache
    fileprivate let path: String
    fileprivate let size: Int
    fileprivate let fileSystem: any FileSystem

    /// Verifies every batch and returns the first problem, which is meaningful only while `Log.contains` is true.
    ///
    /// Drops the segment from the page cache afterwards, unless it was cached before.
    /// - Parameter throttle: called with the size of each batch; may block, or throw to cancel.
    package func check(
        throttle: (Int) throws(LogError) -> Void
    ) throws(LogError) -> (at: Offset, LogError)? {
        var next = baseOffset
        let file: any File
        do throws(FileError) {
            file = try fileSystem.open(path, .readOnly)
        } catch {
            return (next, .io(error))
        }
        let wasInMemory = isInMemory(file)
        defer { if !wasInMemory { file.dropCache() } }
        var scanner = BatchScanner(
            file, from: BatchLocation(position: 0, expected: .baseOffset(baseOffset)), to: size,
            epochs: epochs, checksCRC: true, window: 1 << 20)
        while true {
            let step: BatchScanner.Step
            do throws(FileError) {
                step = try scanner.next()
            } catch {
                return (next, .io(error))
            }
            switch step {
            case .end:
                guard next == endOffset else {
                    return (next, .missingRecords(from: next, to: endOffset))
                }
                return nil
            case .invalid(let error, let position):
                return (next, .corruptBatch(segment: path, position: position, error))
            case .batch(let header, _):
                next = header.nextOffset
                try throttle(header.totalSize)
            }
        }
    }

    /// Whether the segment is in the page cache, judging by its middle byte.
    private func isInMemory(_ file: any File) -> Bool {
        var byte: UInt8 = 0
        let count = withUnsafeMutableBytes(of: &byte) { byte in
            (try? file.readCached(into: byte, at: size / 2)) ?? nil
        }
        return count != nil
    }
}

extension Log {
    /// Returns all segments but the active one, or none while the log is unavailable.
    package func sealedSegments() -> [SealedSegment] {
        guard unavailableReason == nil else { return [] }
        return zip(segments, segments.dropFirst()).map { segment, next in
            SealedSegment(
                baseOffset: segment.baseOffset, endOffset: next.baseOffset,
                identity: segment.identity, generation: generation, epochs: epochs,
                path: segment.path, size: segment.size, fileSystem: fileSystem)
        }
    }

    /// Whether `segment` is still part of this log, unchanged.
    package func contains(_ segment: SealedSegment) -> Bool {
        unavailableReason == nil && segment.generation == generation
            && segments.contains { $0.identity === segment.identity }
    }
}
