import Essentials
import Metadata
import NIOCore
import NodeCore
import Quorum

/// A page of cluster changes, newest first.
struct ChangesPage: Sendable {
    var changes: [ClusterChange]
    /// The offset below which there are older changes, if any.
    var nextBefore: Offset?
}

/// Recent cluster changes, read from the end of the metadata log.
extension AdminService {
    private static let defaultChanges = 50
    private static let maxChanges = 1_000
    /// Records read per iteration of the control loop; they are decoded on another thread.
    private static let recordsPerRead = 500
    /// The limit on records that one call scans.
    private static let maxScannedRecords: Int64 = 30_000

    /// - Parameter maxChanges: 0 for the default.
    func describeChanges(before: Offset, maxChanges: Int, _ call: ServiceCall<ChangesPage>) {
        let limit = maxChanges > 0 ? min(maxChanges, Self.maxChanges) : Self.defaultChanges
        controller.read { [self] result in
            do throws(Failure) {
                let image = try result.get()
                let timeline = Timeline(image: image, deletedNames: controller.deletedNames.byID)
                let start = try readPage(from: nil, maxRecords: 0).logStartOffset
                let offsets = start..<max(start, min(before, image.nextOffset))
                if let last = cachedChanges, last.offsets == offsets, last.limit == limit {
                    return call.succeed(last.page)
                }
                runSerially(call) { () async throws(Failure) in
                    let page = try await self.buildPage(timeline, from: offsets, limit: limit)
                    // A cancelled scan is incomplete, and must not be cached.
                    guard !Task.isCancelled else { return page }
                    self.controller.eventLoop.execute {
                        self.cachedChanges = (offsets, limit, page)
                    }
                    return page
                }
            } catch {
                call.fail(error)
            }
        }
    }

    private func buildPage(
        _ timeline: Timeline, from offsets: Range<Offset>, limit: Int
    ) async throws(Failure) -> ChangesPage {
        var timeline = timeline
        var end = offsets.upperBound
        // One change beyond the limit proves that the last returned one is complete.
        while end > offsets.lowerBound, timeline.count <= limit,
            offsets.upperBound - end < Self.maxScannedRecords, !Task.isCancelled
        {
            var start = max(offsets.lowerBound, end + Int64(-Self.recordsPerRead))
            var entries = try await readEntries(start..<end)
            if let first = entries.first, first.batchOffset < start {
                let beginning = max(offsets.lowerBound, first.batchOffset)
                entries = try await readEntries(beginning..<start) + entries
                start = beginning
            }
            timeline.prepend(entries)
            end = start
        }
        let changes = timeline.changes(limit: limit)
        let next = timeline.count > limit ? changes.last?.offset ?? end : end
        return ChangesPage(changes: changes, nextBefore: next > offsets.lowerBound ? next : nil)
    }

    private func readEntries(_ offsets: Range<Offset>) async throws(Failure) -> [MetadataLogEntry] {
        var entries: [MetadataLogEntry] = []
        var next = offsets.lowerBound
        while next < offsets.upperBound {
            let (from, count) = (next, Int(offsets.upperBound - next))
            let result: Result<QuorumLogPage, Failure> = await withCheckedContinuation { done in
                controller.eventLoop.execute {
                    done.resume(
                        returning: Result { () throws(Failure) in
                            try self.readPage(from: from, maxRecords: count)
                        })
                }
            }
            let page = try result.get()
            guard page.nextOffset > next else { break }
            entries += page.entries.filter { $0.offset < offsets.upperBound }
            next = page.nextOffset
        }
        return entries
    }
}
