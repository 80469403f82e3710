import AdminProtos
import RPC

/// Administration of the metadata quorum and inspection of the metadata log.
extension Admin {
    private static let quorum = MethodPath.quorum

    /// Returns the quorum's leader, voters and observers.
    ///
    /// - Parameter timeout: How long to retry; `metadataTimeout` if `nil`.
    /// - Throws: `CLUSTER_AUTHORIZATION_FAILED`, or a common error (see `Admin`).
    public func describeQuorum(
        timeout: Duration? = nil
    ) async throws(MillraceError) -> QuorumDescription {
        let response: WireDescribeQuorumResponse = try await core.callAnyBroker(
            Self.quorum + "DescribeQuorum", WireDescribeQuorumRequest(), timeout: timeout,
            attemptTimeout: Self.attemptTimeout(within: timeout))
        return QuorumDescription(response)
    }

    // MARK: Voters

    /// Promotes an observing controller to a voter, once it has caught up with the leader.
    ///
    /// A stopped voter with the same node id and a different directory is replaced, which is how a controller with a
    /// new disk rejoins the quorum. The call is safe to retry.
    /// - Parameters:
    ///   - address: The address at which the other controllers reach it.
    ///   - directoryID: The id of its metadata log directory, from `millrace storage info`. Optional if only one
    ///     controller is running with this node id.
    ///   - force: Applies the change even if the live, caught-up voters would not be a majority.
    ///   - validateOnly: Validates the change without applying it.
    ///   - timeout: How long to wait for the controller to catch up.
    /// - Returns: The new voter set.
    /// - Throws: `DUPLICATE_VOTER` if a running voter has this id and a different address or directory,
    ///   `VOTER_NOT_FOUND` or `REQUEST_TIMED_OUT` if the controller is not fetching or does not catch up,
    ///   `INVALID_REQUEST` if no live majority would remain, or a common error (see `Admin`).
    public func addVoter(
        _ id: Int32, at address: BrokerAddress, directoryID: String? = nil, force: Bool = false,
        validateOnly: Bool = false, timeout: Duration = .seconds(30)
    ) async throws(MillraceError) -> [QuorumReplicaDescription] {
        var request = WireAddVoterRequest()
        request.id = id
        request.directoryID = directoryID ?? ""
        request.host = address.host
        request.port = Int32(clamping: address.port)
        request.force = force
        if validateOnly { return try await validate(.add(request), timeout: timeout) }
        let response: WireAddVoterResponse = try await core.callAnyBroker(
            Self.quorum + "AddVoter", request, timeout: timeout, attemptTimeout: .seconds(10))
        return response.voters.map(QuorumReplicaDescription.init)
    }

    /// Demotes a voter to an observer, whether or not it is running.
    ///
    /// - Parameters:
    ///   - directoryID: If set, only a voter with this metadata log directory is removed.
    ///   - force: Applies the change even if the live, caught-up voters would not be a majority.
    ///   - validateOnly: Validates the change without applying it.
    /// - Returns: The new voter set.
    /// - Throws: `VOTER_NOT_FOUND`, `INVALID_REQUEST` for the last voter or if no live majority would remain, or a
    ///   common error (see `Admin`).
    public func removeVoter(
        _ id: Int32, directoryID: String? = nil, force: Bool = false, validateOnly: Bool = false,
        timeout: Duration = .seconds(30)
    ) async throws(MillraceError) -> [QuorumReplicaDescription] {
        var request = WireRemoveVoterRequest()
        request.id = id
        request.directoryID = directoryID ?? ""
        request.force = force
        if validateOnly { return try await validate(.remove(request), timeout: timeout) }
        let response: WireRemoveVoterResponse = try await core.callAnyBroker(
            Self.quorum + "RemoveVoter", request, timeout: timeout, attemptTimeout: .seconds(10)
        ) { error in
            // An earlier attempt, whose response was lost, may have removed the voter.
            guard error.code == .voterNotFound, let voters = try? await self.wireVoters(),
                !voters.contains(where: { $0.id == id })
            else { return nil }
            var response = WireRemoveVoterResponse()
            response.voters = voters
            return response
        }
        return response.voters.map(QuorumReplicaDescription.init)
    }

    private func validate(
        _ change: WireValidateVoterChangeRequest.OneOf_Change, timeout: Duration
    ) async throws(MillraceError) -> [QuorumReplicaDescription] {
        var request = WireValidateVoterChangeRequest()
        request.change = change
        let response: WireValidateVoterChangeResponse = try await core.callAnyBroker(
            Self.quorum + "ValidateVoterChange", request, timeout: timeout,
            attemptTimeout: .seconds(10))
        return response.voters.map(QuorumReplicaDescription.init)
    }

    private func wireVoters() async throws(MillraceError) -> [WireQuorumReplica] {
        let response: WireDescribeQuorumResponse = try await core.callAnyBroker(
            Self.quorum + "DescribeQuorum", WireDescribeQuorumRequest())
        return response.voters
    }

    /// Transfers the quorum leadership to another voter without waiting for an election timeout.
    ///
    /// - Parameter target: The new leader; the most up-to-date voter if `nil`.
    /// - Returns: The leader after the transfer.
    /// - Throws: `VOTER_NOT_FOUND`, `INVALID_REQUEST` if the target is down or lagging, `REQUEST_TIMED_OUT` if it does
    ///   not take over, or a common error (see `Admin`).
    public func transferLeadership(
        to target: Int32? = nil, timeout: Duration? = nil
    ) async throws(MillraceError) -> QuorumLeader {
        var request = WireTransferLeadershipRequest()
        // Choose the successor here, so that a retry after a lost response cannot transfer the leadership twice.
        var successor = target
        if successor == nil { successor = try await describeQuorum(timeout: timeout).successor }
        if let successor { request.to = successor }
        let response: WireTransferLeadershipResponse = try await core.callAnyBroker(
            Self.quorum + "TransferLeadership", request, timeout: timeout,
            isIdempotent: successor != nil, attemptTimeout: .seconds(10))
        return QuorumLeader(id: response.leaderID, epoch: response.leaderEpoch)
    }

    // MARK: Metadata

    /// Returns the entry at a path of the active controller's metadata tree.
    ///
    /// - Parameter path: An absolute path, such as `/topics/NAME/partitions/0`.
    /// - Throws: `RESOURCE_NOT_FOUND`, or a common error (see `Admin`).
    public func showMetadata(
        at path: String = "/"
    ) async throws(MillraceError) -> MetadataEntry {
        var request = WireShowMetadataRequest()
        request.path = path
        let response: WireShowMetadataResponse = try await core.callAnyBroker(
            Self.quorum + "ShowMetadata", request)
        return MetadataEntry(
            path: response.path.isEmpty ? path : response.path,
            content: response.hasValue ? .value(response.value) : .directory(response.entries),
            offset: response.offset)
    }

    /// Returns decoded committed records of the metadata log.
    ///
    /// - Parameters:
    ///   - offset: The first offset; the log start offset if `nil`.
    ///   - maxRecords: The maximum number of records; the result may have fewer.
    /// - Throws: `OFFSET_OUT_OF_RANGE` for an offset that is covered by a snapshot or not yet committed, or a common
    ///   error (see `Admin`).
    public func dumpMetadata(
        from offset: Int64? = nil, maxRecords: Int = 1_000
    ) async throws(MillraceError) -> MetadataDump {
        var request = WireDumpMetadataRequest()
        if let offset { request.fromOffset = offset }
        request.maxRecords = Int32(clamping: maxRecords)
        let response: WireDumpMetadataResponse = try await core.callAnyBroker(
            Self.quorum + "DumpMetadata", request)
        return MetadataDump(
            records: response.records.map { record in
                MetadataDump.Record(
                    offset: record.offset, epoch: record.epoch, timestamp: record.timestamp,
                    type: record.type, value: record.value)
            }, nextOffset: response.nextOffset, highWatermark: response.highWatermark,
            logStartOffset: response.logStartOffset)
    }
}

// MARK: Wire conversion

extension QuorumDescription {
    /// The most up-to-date voter other than the leader; `nil` if none has fetched from the leader.
    ///
    /// In an idle quorum a dead voter has the whole log too, so the latest fetch breaks a tie.
    fileprivate var successor: Int32? {
        func rank(_ voter: QuorumReplicaDescription) -> (Int64, Int64, Int64) {
            (voter.logEndOffset ?? -1, voter.lastFetchTimestamp ?? -1, -Int64(voter.id))
        }
        return voters.filter { $0.id != leaderID && $0.lag != nil }.max { rank($0) < rank($1) }?.id
    }

    init(_ response: WireDescribeQuorumResponse) {
        self.init(
            clusterID: response.clusterID, leaderID: response.hasLeaderID ? response.leaderID : nil,
            leaderEpoch: response.leaderEpoch, highWatermark: response.highWatermark,
            logStartOffset: response.hasLogStartOffset ? response.logStartOffset : nil,
            logEndOffset: response.hasLogEndOffset ? response.logEndOffset : nil,
            snapshot: response.hasSnapshot ? SnapshotDescription(response.snapshot) : nil,
            voters: response.voters.map(QuorumReplicaDescription.init),
            observers: response.observers.map(QuorumReplicaDescription.init))
    }
}

extension SnapshotDescription {
    init(_ snapshot: WireSnapshotDescription) {
        self.init(
            endOffset: snapshot.endOffset, epoch: snapshot.epoch,
            sizeBytes: snapshot.hasSizeBytes ? snapshot.sizeBytes : nil)
    }
}

extension QuorumReplicaDescription {
    init(_ replica: WireQuorumReplica) {
        self.init(
            id: replica.id, directoryID: replica.directoryID.isEmpty ? nil : replica.directoryID,
            logEndOffset: replica.hasLogEndOffset ? replica.logEndOffset : nil,
            lag: replica.hasLag ? replica.lag : nil,
            lastFetchTimestamp: replica.hasLastFetchTimestamp ? replica.lastFetchTimestamp : nil,
            lastCaughtUpTimestamp: replica.hasLastCaughtUpTimestamp
                ? replica.lastCaughtUpTimestamp : nil,
            host: replica.host, port: Int(replica.port))
    }
}
