package import Essentials
import Records

/// The size, last epoch and end offset of a log that is not open.
package struct LogExtent: Hashable, Sendable {
    /// The bytes of all segments.
    package var size = 0
    /// The newest leader epoch.
    package var lastEpoch = LeaderEpoch.none
    package var logEndOffset: Offset = 0
}

extension LogDirectory {
    /// Returns the extent of the log in `folder`, as far as it is readable.
    package func extent(of folder: String) -> LogExtent {
        let directory = "\(path)/\(folder)"
        var extent = LogExtent()
        guard let names = try? fileSystem.contents(of: directory) else { return extent }
        let epochs = (try? fileSystem.readFile("\(directory)/\(EpochCache.fileName)")) ?? nil
        extent.lastEpoch = epochs.flatMap { EpochCache(decoding: $0) }?.latest ?? .none
        let segments = names.filter { $0.hasSuffix(".log") }.compactMap { SegmentName($0) }
            .sorted { $0.baseOffset < $1.baseOffset }
        for segment in segments {
            extent.size += ((try? fileSystem.size(of: "\(directory)/\(segment.log)")) ?? nil) ?? 0
        }
        guard let last = segments.last else { return extent }
        extent.logEndOffset = last.baseOffset
        // The last segment may be empty, and then the newest epoch is in one before it.
        for segment in segments.reversed() {
            // The index points near the end; if it is missing or wrong, scan the whole segment.
            let index = try? IndexFile.entries(
                of: "\(directory)/\(segment.offsetIndex)", fileSystem: fileSystem)
            let start = Int(index?.last?.value ?? 0)
            let path = "\(directory)/\(segment.log)"
            if start > 0, extent.extend(in: path, from: start, fileSystem) { break }
            if extent.extend(in: path, from: 0, fileSystem) { break }
        }
        return extent
    }
}

extension LogExtent {
    /// Includes the valid batches from `start` on; returns false if there is none.
    fileprivate mutating func extend(
        in path: String, from start: Int, _ fileSystem: any FileSystem
    ) -> Bool {
        guard let file = try? fileSystem.open(path, .readOnly), let size = try? file.size(),
            start < size
        else { return false }
        var scanner = BatchScanner(
            file, from: start, to: size, checksCRC: true, window: 1 << 20)
        var hasBatches = false
        while case .batch(let header, _)? = try? scanner.next() {
            hasBatches = true
            logEndOffset = max(logEndOffset, header.nextOffset)
            // The epoch file may lack the newest epoch after an unclean shutdown.
            lastEpoch = max(lastEpoch, header.leaderEpoch)
        }
        return hasBatches
    }
}
