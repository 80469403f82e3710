import Essentials

/// Taking, fetching and serving snapshots (KIP-630).
extension RaftNode {
    /// The highest allowed snapshot end offset (R20: at or below the high watermark).
    private var snapshotLimit: Offset {
        breaks(.snapshotAboveHighWatermark) ? log.endOffset : highWatermark ?? 0
    }

    /// The snapshot of all committed records; `nil` if the newest snapshot already covers them.
    package var nextSnapshot: SnapshotID? {
        let end = snapshotLimit
        guard end > snapshot?.endOffset ?? 0 else { return nil }
        return SnapshotID(endOffset: end, epoch: log.epoch(before: end))
    }

    /// Starts from the newest snapshot on disk.
    mutating func resume(from id: SnapshotID) {
        invariant(id.endOffset >= log.startOffset, "snapshot \(id) below \(log.startOffset)")
        log.restoreEpochBeforeStart(id)
        if !log.containsEnd(of: id) {
            // The process stopped after installing the snapshot and before replacing the log.
            voters.truncate(to: id.endOffset)
            resetLog(to: id)
        }
        effects.append(.loadSnapshot(id))
        advanceHighWatermark(to: id.endOffset)
    }

    mutating func snapshotTaken(_ id: SnapshotID) {
        // A newer snapshot may have been installed in the meantime, replacing the log.
        guard id.endOffset > snapshot?.endOffset ?? 0, id.endOffset <= snapshotLimit,
            log.containsEnd(of: id)
        else { return }
        olderSnapshot = snapshot
        snapshot = id
        // R21: the log start moves only to a snapshot's end. Two snapshots are kept, with the log from the older one
        // on, so that a slightly lagging replica can still fetch records.
        guard let older = olderSnapshot, older.endOffset > log.startOffset,
            log.containsEnd(of: older)
        else { return }
        log.advanceStart(to: older.endOffset)
        voters.trim(before: older.endOffset)
        effects.append(.advanceLogStart(to: older))
    }

    // MARK: - Installing

    /// Starts to fetch a snapshot, because the leader no longer has the needed records.
    mutating func startDownload(
        of id: SnapshotID, _ follower: Follower, _ now: MonotonicTime
    ) {
        // A snapshot that ends at or below the high watermark holds nothing new.
        guard id.endOffset > highWatermark ?? 0, id.endOffset < .max, id.epoch >= 0,
            id.epoch <= election.epoch
        else { return }
        recordLeaderContact(follower, now)
        if let download {
            if download.isComplete {
                awaitInstallation(now)
                return
            }
            guard download.snapshot != id else { return }
            discardDownload()
        }
        download = SnapshotDownload(
            snapshot: id, leader: follower.leader, epoch: election.epoch)
    }

    /// Keeps fetching at a low rate while a snapshot is installed, to stay in contact with the leader.
    private mutating func awaitInstallation(_ now: MonotonicTime) {
        guard case .follower(var follower) = role else { return }
        follower.fetch = .due(now + config.fetchTimeout / 4)
        role = .follower(follower)
    }

    /// Discards a partial snapshot from another leader or epoch, because it cannot be completed.
    ///
    /// A complete download is kept until the driver reports the result.
    mutating func discardStaleDownload(_ follower: Follower) {
        guard let download, !download.isComplete,
            download.leader != follower.leader || download.epoch != election.epoch
        else { return }
        discardDownload()
    }

    private mutating func discardDownload() {
        download = nil
        effects.append(.discardSnapshotDownload)
    }

    /// Returns the request for the next chunk; `nil` if none is needed.
    func downloadRequest() -> RaftRequest? {
        guard let download, !download.isComplete else { return nil }
        return .fetchSnapshot(
            FetchSnapshotRequest(
                replica: local, epoch: election.epoch, snapshot: download.snapshot,
                position: download.position))
    }

    mutating func handleFetchSnapshotResponse(
        _ response: FetchSnapshotResponse, to id: RequestID, _ now: MonotonicTime
    ) {
        observe(epoch: response.epoch, leader: response.leader, now)
        // Any other response is stale: it belongs to another leader or an earlier chunk.
        guard case .follower(var follower) = role, follower.fetch.outstanding == id else { return }
        guard response.epoch == election.epoch else {
            requestFailed(id, now)
            return
        }
        follower.fetch = .due(now + randomBackoff())
        role = .follower(follower)
        guard let download, !download.isComplete else { return }
        switch response.outcome {
        case .chunk(let position, let count, let size):
            guard response.leader == follower.leader else { return }
            receive(count, at: position, of: size, download, follower, now)
        case .notFound, .positionOutOfRange:
            // The next fetch response names the current snapshot.
            discardDownload()
        case .notLeader:
            handleNotLeader(response.leader, now)
        case .fencedEpoch, .unknownEpoch, .unavailable:
            // Retry after the backoff, until the fetch timeout expires.
            break
        }
    }

    private mutating func receive(
        _ count: Int64, at position: Int64, of size: Int64, _ download: SnapshotDownload,
        _ follower: Follower, _ now: MonotonicTime
    ) {
        guard position == download.position, position <= size, count >= 0,
            count <= size - position, download.size ?? size == size
        else {
            // The chunk does not continue the partial snapshot.
            discardDownload()
            return
        }
        guard count > 0 else { return }
        var download = download
        download.position += count
        download.size = size
        self.download = download
        recordLeaderContact(follower, now)
        effects.append(
            .appendSnapshotChunk(
                download.snapshot, position: position, isLast: download.isComplete))
        if download.isComplete { awaitInstallation(now) }
    }

    mutating func snapshotFailed(_ id: SnapshotID, _ now: MonotonicTime) {
        guard download?.snapshot == id else { return }
        discardDownload()
        guard case .follower(var follower) = role else { return }
        follower.fetch = .due(now + randomBackoff())
        role = .follower(follower)
    }

    mutating func snapshotInstalled(
        _ id: SnapshotID, _ voterSet: VoterSet?, _ now: MonotonicTime
    ) {
        if download?.snapshot == id { download = nil }
        // In the meantime another leader may have sent the records, or this replica may have been elected.
        guard id.endOffset > highWatermark ?? 0, id.epoch <= election.epoch else { return }
        if case .leader = role { return }
        if log.containsEnd(of: id) {
            snapshot = id
            olderSnapshot = nil
            advanceHighWatermark(to: id.endOffset)
            return
        }
        let oldVoters = self.voterSet
        voters.reset(to: voterSet, at: id)
        resetLog(to: id)
        effects.append(.loadSnapshot(id))
        advanceHighWatermark(to: id.endOffset)
        if self.voterSet != oldVoters { applyVoterSetChange(now) }
        guard case .follower(var follower) = role else { return }
        // An in-flight fetch refers to the replaced log.
        follower.fetch = .due(now)
        role = .follower(follower)
    }

    private mutating func resetLog(to id: SnapshotID) {
        snapshot = id
        olderSnapshot = nil
        log.reset(
            to: id.endOffset, epochBefore: breaks(.snapshotWithoutEpoch) ? .none : id.epoch)
        effects.append(.resetLog(to: id))
    }

    // MARK: - Serving

    mutating func handleFetchSnapshot(
        _ request: FetchSnapshotRequest, _ token: RequestToken, _ now: MonotonicTime
    ) {
        guard request.position >= 0, request.replica.id >= 0, request.replica.id != local.id
        else {
            effects.append(.refuse(token))
            return
        }
        guard case .leader(var leader) = role else {
            respondToFetchSnapshot(token, .notLeader)
            return
        }
        guard request.epoch == leader.epoch else {
            respondToFetchSnapshot(
                token, request.epoch < leader.epoch ? .fencedEpoch : .unknownEpoch)
            return
        }
        // Counts as contact: the replica cannot fetch records during the download.
        recordContact(of: request.replica, in: &leader, now)
        role = .leader(leader)
        guard request.snapshot == snapshot || request.snapshot == olderSnapshot else {
            respondToFetchSnapshot(token, .notFound)
            return
        }
        effects.append(
            .respondToFetchSnapshot(
                token, request.snapshot, position: request.position,
                maxBytes: config.maxSnapshotChunkBytes))
    }

    private mutating func respondToFetchSnapshot(
        _ token: RequestToken, _ outcome: FetchSnapshotResponse.Outcome
    ) {
        respond(
            token,
            .fetchSnapshot(
                FetchSnapshotResponse(epoch: election.epoch, leader: leader, outcome: outcome)))
    }
}
