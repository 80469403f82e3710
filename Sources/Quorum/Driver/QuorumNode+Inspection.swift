package import Essentials
import Logging
import NIOCore
import Raft
import Records
import Storage

/// Status reporting and log inspection.
extension QuorumNode {
    /// The file beside the metadata log that keeps a controller's epoch and vote.
    package static var stateFileName: String { QuorumStateFile.name }

    package func view() -> QuorumView {
        eventLoop.preconditionInEventLoop()
        return QuorumView(
            state: running?.raft.role.name ?? "stopped", epoch: max(epoch, lastKnown.epoch),
            leader: leader, lastLeader: lastLeader, logEndOffset: logEndOffset,
            directory: options.directory,
            voters: voters.map { voter in
                QuorumView.KnownVoter(
                    voter: voter,
                    timeSinceContact: voter.id == options.local
                        ? .zero : addresses.contacts[voter.id].map { now - $0 })
            })
    }

    /// This controller's quorum problems, each with the operator's next step.
    package var problems: [HealthFinding] {
        eventLoop.preconditionInEventLoop()
        if case .corrupt(let corrupt) = phase { return [HealthFinding(corrupt.problem)] }
        guard let running else { return [] }
        if let reason = electionStall.reason(running.raft, now: now) {
            return [HealthFinding("no controller can be elected: \(reason)")]
        }
        if running.raft.lostAcknowledgedEnd != nil {
            return [
                HealthFinding(
                    "it is fetching metadata that it had lost, and cannot vote yet; keep the other "
                        + "controllers running, and watch `millrace quorum replication`")
            ]
        }
        return describe().leading?.problems ?? []
    }

    package func describe() -> QuorumDescription {
        var description = QuorumDescription(clusterID: options.clusterID)
        guard let running else { return description }
        description.epoch = running.raft.election.epoch
        description.leader = running.raft.leader
        if case .leader(let leader) = running.raft.role {
            description.leading = describe(leader, in: running)
        }
        return description
    }

    private func describe(
        _ leader: Leader, in running: QuorumSession
    ) -> QuorumDescription.Leading {
        let raft = running.raft
        let now = now
        let wallClock = SystemClock.unixMilliseconds
        let timestamp = { (time: MonotonicTime) in wallClock - (now - time).milliseconds }
        func replica(
            _ id: NodeID, _ directory: DirectoryID?, endOffset: Offset?, lastFetch: MonotonicTime?,
            lastCaughtUp: MonotonicTime?
        ) -> QuorumDescription.Replica {
            let voter = raft.voterSet?[id]
            return QuorumDescription.Replica(
                id: id, directory: directory ?? voter?.directory, host: voter?.host,
                port: voter?.port, logEndOffset: endOffset,
                lastFetchTimestamp: lastFetch.map(timestamp),
                lastCaughtUpTimestamp: lastCaughtUp.map(timestamp))
        }
        func replica(_ id: NodeID, _ progress: ReplicaProgress) -> QuorumDescription.Replica {
            replica(
                id, progress.directory, endOffset: progress.endOffset,
                lastFetch: progress.lastFetch,
                lastCaughtUp: progress.lastCaughtUp)
        }
        var voters = leader.voters.map { replica($0, $1) }
        if raft.isVoter {
            voters.append(
                replica(
                    options.local, options.directory, endOffset: raft.log.durableEnd,
                    lastFetch: now,
                    lastCaughtUp: now))
        }
        return QuorumDescription.Leading(
            logStartOffset: raft.log.startOffset, logEndOffset: raft.log.endOffset,
            highWatermark: leader.highWatermark ?? raft.highWatermark ?? 0,
            snapshot: running.snapshots.newest.map {
                QuorumDescription.Snapshot(id: $0, bytes: bytes(of: $0, in: running))
            },
            voters: voters.sorted { $0.id < $1.id },
            observers: leader.observers.sorted { $0.key < $1.key }.map {
                replica($0.key.id, $0.value)
            }, directoryMismatches: raft.directoryMismatches(now: now))
    }

    private func bytes(of snapshot: SnapshotID, in running: QuorumSession) -> Int? {
        if let known = running.snapshots.newestBytes { return known }
        let size = try? fileSystem.size(of: path(of: snapshot))
        running.snapshots.newestBytes = size ?? nil
        return running.snapshots.newestBytes
    }

    /// Logs why no leader can be elected, once that has persisted; called every second.
    func logElectionStall() {
        guard options.isController else { return }
        let now = now
        let isDue = electionStall.isDue(
            hasLeaderContact: running?.raft.hasLeaderContact ?? true, now: now)
        guard isDue, let running, let reason = electionStall.reason(running.raft, now: now) else {
            return
        }
        electionStall.markLogged(at: now)
        logger.error("no controller can be elected: \(reason)")
    }

    /// Reads about `maxRecords` committed records from `offset` or the log start; fewer if they are large.
    ///
    /// - Throws: `QuorumError.refused` if the offset is out of range.
    package func readLog(
        from offset: Offset?, maxRecords: Int
    ) throws(QuorumError) -> QuorumLogPage {
        eventLoop.preconditionInEventLoop()
        guard let running else { throw .stopped }
        let raft = running.raft
        let end = max(raft.log.startOffset, highWatermark)
        var page = QuorumLogPage(
            entries: [], nextOffset: offset ?? raft.log.startOffset, highWatermark: end,
            logStartOffset: raft.log.startOffset)
        guard page.nextOffset >= page.logStartOffset, page.nextOffset <= end else {
            throw .refused(
                .offsetOutOfRange,
                "offset \(page.nextOffset) is out of range: the log holds committed records from "
                    + "\(page.logStartOffset) to \(end)")
        }
        let first = page.nextOffset
        while page.nextOffset < end, page.entries.count < maxRecords {
            let bytes: ByteBuffer
            do throws(LogError) {
                bytes = try running.log.read(
                    from: page.nextOffset, below: end, maxBytes: Self.pageBytes)
            } catch {
                throw .storage(error)
            }
            do throws(QuorumRecordError) {
                for batch in try QuorumBatches.wholeBatches(in: bytes) {
                    // Read whole batches, so that the next page starts at a batch boundary.
                    page.entries += try MetadataLogEntry.all(in: batch.bytes, of: batch.header)
                        .filter { $0.offset >= first }
                    page.nextOffset = batch.header.nextOffset
                    if page.entries.count >= maxRecords { break }
                }
            } catch {
                throw corruptLogError
            }
            if bytes.readableBytes == 0 || page.byteCount >= Self.pageBytes { break }
        }
        return page
    }

    /// The approximate size limit of a page.
    private static let pageBytes = 1 << 20
}

/// A page of committed metadata records.
package struct QuorumLogPage: Sendable {
    package var entries: [MetadataLogEntry]
    /// The start of the next page; equal to `highWatermark` after the last one.
    package var nextOffset: Offset
    package var highWatermark: Offset
    package var logStartOffset: Offset

    var byteCount: Int {
        entries.reduce(0) { sum, entry in
            switch entry.content {
            case .record(let bytes): sum + bytes.count
            case .control(_, let json): sum + json.utf8.count
            }
        }
    }
}
