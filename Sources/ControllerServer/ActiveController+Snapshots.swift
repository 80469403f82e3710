package import Controller
import Essentials
import Metadata
import NIOCore
package import Quorum
package import Raft

/// Snapshots of the committed image, and changes of the voter set.
extension ActiveController {
    package func votersChanged(_ voters: [Voter]) {
        // No broker may take a controller's id.
        options.controllers = Set(voters.map(\.id))
        leadership?.state.options.controllers = options.controllers
    }

    package func snapshot() -> QuorumSnapshotSource? {
        eventLoop.preconditionInEventLoop()
        guard !hasFailed, committed.nextOffset > 0 else { return nil }
        return QuorumSnapshotSource(
            endOffset: committed.nextOffset, appendTimestamp: committedTimestamp
        ) { [image = committed] write in
            for record in image.snapshotRecords() { try write(record.encoded()) }
        }
    }

    package func load(_ id: SnapshotID) -> QuorumSnapshotLoader {
        { [self] reader in
            var builder = MetadataImageBuilder()
            while let bytes = try reader.next() {
                try builder.add(try MetadataRecord(decoding: bytes))
            }
            let image = builder.finish(endOffset: id.endOffset, epoch: id.epoch)
            let timestamp = reader.lastContainedTimestamp
            return { [self] in install(image, timestamp: timestamp) }
        }
    }

    /// Replaces the committed image with a snapshot's.
    private func install(_ image: MetadataImage, timestamp: Int64) {
        eventLoop.preconditionInEventLoop()
        invariant(!isActive, "an active controller loads a snapshot of offset \(image.nextOffset)")
        guard !hasFailed, image.nextOffset > committed.nextOffset else { return }
        committed = image
        committedTimestamp = timestamp
        onConfigsChanged?(committed)
    }

    /// The metadata level of a new cluster, from this controller's bootstrap records.
    var initialMetadataLevel: Int32 {
        for bytes in bootstrapRecords() {
            guard case .featureLevel(let name, let level)? = try? MetadataRecord(decoding: bytes),
                name == MetadataFeatures.metadataVersion
            else { continue }
            // A new cluster has no data yet, so it can skip a level that is no longer supported.
            return max(level, MetadataFeatures.supported.lowerBound)
        }
        return MetadataFeatures.supported.lowerBound
    }
}

extension QuorumNode {
    /// The metadata levels that each replica of the metadata log reported as supported in its fetches from this leader.
    package var reportedLevels: ReportedLevels {
        var reported = ReportedLevels()
        let voters = voters
        for voter in voters { reported.voters[voter.id] = .some(metadataLevels(of: voter.key)) }
        let ids = Set(voters.map(\.id))
        for (replica, levels) in observerLevels where !ids.contains(replica.id) {
            // If several replicas share a node id, keep the levels that all of them support.
            reported.observers[replica.id] =
                reported.observers[replica.id].map { known in
                    let lowest = max(known.lowerBound, levels.lowerBound)
                    return lowest...max(lowest, min(known.upperBound, levels.upperBound))
                } ?? levels
        }
        return reported
    }
}
