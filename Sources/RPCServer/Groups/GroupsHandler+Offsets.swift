import BrokerServices
import DataProtos
import Essentials
import Groups
import HashTreeCollections
import Metadata
import NodeCore
import RPC
import Replicas

/// `CommitOffsets`, `FetchOffsets` and `DeleteOffsets`.
extension GroupsHandler {
    /// X4: the maximum number of partitions per request, since each takes more space in the response.
    private static let maxPartitions = 50_000

    private func checkCount(_ count: Int) throws(Failure) {
        guard count <= Self.maxPartitions else {
            throw Failure(
                .invalidRequest,
                "a request can name at most \(Self.maxPartitions) partitions, not \(count); split it"
            )
        }
    }

    private func checkCount(_ topics: [WireTopicPartitions]) throws(Failure) {
        for topic in topics { try checkLength(ofTopicName: topic.topic) }
        try checkCount(topics.reduce(topics.count) { $0 + $1.partitions.count })
    }

    func commit(
        _ request: WireCommitOffsetsRequest, _ partition: GroupPartition, _ call: ServerCall
    ) throws(Failure) {
        try checkCount(request.offsets.count)
        let names = TopicNames(groups.metadata.current)
        let known = request.offsets.map { names.id(named: $0.topic) }
        var failures = known.indices.map { index in
            known[index] == nil
                ? PartitionService.unknownTopic(request.offsets[index].topic) : Failure?.none
        }
        guard request.memberID.isEmpty else {
            return commit(request, known, failures, partition, call)
        }
        // Members commit what they have read. Operators and tools may commit past the end, which would later reset the
        // group's position, so their offsets are checked with the leaders.
        let latest = request.offsets.map {
            OffsetRequest(
                partition: PartitionName(topic: $0.topic, partition: $0.partition), query: .latest)
        }
        partitions.performAll(
            latest,
            childCall(of: call) { result in
                call.end(with: result) { ends in
                    for (index, end) in ends.enumerated() where failures[index] == nil {
                        failures[index] = errorIfBeyondEnd(request.offsets[index], end)
                    }
                    commit(request, known, failures, partition, call)
                }
            })
    }

    /// - Parameter end: the leader's latest offset; the check is skipped if it is unavailable.
    private func errorIfBeyondEnd(
        _ commit: WireOffsetCommit, _ end: Result<OffsetOutcome, Failure>
    ) -> Failure? {
        guard case .success(let outcome) = end, let end = outcome.offset,
            commit.offset > end.rawValue
        else { return nil }
        return Failure(
            .offsetOutOfRange,
            "\(commit.topic)-\(commit.partition) ends at offset \(end), so a group can't have read to "
                + "\(commit.offset); commit \(end) at most")
    }

    /// - Parameter failures: the error of each offset that was already rejected.
    private func commit(
        _ request: WireCommitOffsetsRequest, _ topics: [TopicID?], _ failures: [Failure?],
        _ partition: GroupPartition, _ call: ServerCall
    ) {
        var entries: [OffsetCommitRequest.Entry] = []
        for (index, commit) in request.offsets.enumerated() {
            guard let topic = topics[index], failures[index] == nil else { continue }
            entries.append(OffsetCommitRequest.Entry(commit, of: topic))
        }
        let input = OffsetCommitRequest(
            group: request.group, member: request.memberID,
            epoch: request.memberID.isEmpty ? -1 : request.memberEpoch, entries: entries)
        partition.perform(
            call.responding(mayBeForwarded: false) { result in
                var others = result.failures[...]
                var response = WireCommitOffsetsResponse()
                var messages = ErrorMessageBudget()
                response.results = request.offsets.indices.map { index in
                    WireOffsetCommitResult(
                        request.offsets[index].topic, request.offsets[index].partition,
                        failures[index] ?? (others.popFirst() ?? nil), &messages)
                }
                return response
            }
        ) { .commit(input, $0) }
    }

    func fetchOffsets(
        _ request: WireFetchOffsetsRequest, _ partition: GroupPartition,
        _ call: ServiceCall<WireFetchOffsetsResponse>
    ) throws(Failure) {
        try checkCount(request.partitions)
        partition.read(
            call.converting { (committed: [CommittedOffset]) in
                var response = WireFetchOffsetsResponse()
                response.offsets =
                    request.partitions.isEmpty
                    ? committed.map { WireCommittedOffset($0) }
                    : selectOffsets(request.partitions, from: committed)
                return response
            }
        ) { $0.offsets(of: request.group) }
    }

    private func selectOffsets(
        _ topics: [WireTopicPartitions], from committed: [CommittedOffset]
    ) -> [WireCommittedOffset] {
        let names = TopicNames(groups.metadata.current)
        let known = Dictionary(
            committed.map { ($0.partition, $0) }, uniquingKeysWith: { $1 })
        var reported: Set<TopicPartition> = []
        return topics.flatMap { topic in
            let id = names.id(named: topic.topic, id: topic.topicID)
            return topic.partitions.compactMap { number -> WireCommittedOffset? in
                if let id, let found = known[TopicPartition(topic: id, partition: number)] {
                    // X4: a repeated partition gets one result, because its metadata may be long.
                    return reported.insert(found.partition).inserted
                        ? WireCommittedOffset(found) : nil
                }
                var uncommitted = WireCommittedOffset()
                uncommitted.topic = id.flatMap { names.image.topics[$0]?.name } ?? topic.topic
                uncommitted.partition = number
                return uncommitted
            }
        }
    }

    func deleteOffsets(
        _ request: WireDeleteOffsetsRequest, _ partition: GroupPartition, _ call: ServerCall
    ) throws(Failure) {
        try checkCount(request.partitions)
        let names = TopicNames(groups.metadata.current)
        let deleted = names.partitions(request.partitions)
        partition.perform(
            call.responding(mayBeForwarded: false) { result in
                var response = WireDeleteOffsetsResponse()
                var messages = ErrorMessageBudget()
                response.results = zip(deleted, result.failures).map { partition, failure in
                    WireOffsetCommitResult(
                        names.image.topics[partition.topic]?.name ?? "", partition.partition,
                        failure, &messages)
                }
                for topic in request.partitions
                where names.id(named: topic.topic, id: topic.topicID) == nil {
                    let failure = PartitionService.unknownTopic(topic.topic)
                    response.results += topic.partitions.map {
                        WireOffsetCommitResult(topic.topic, $0, failure, &messages)
                    }
                }
                return response
            }
        ) { .deleteOffsets(group: request.group, deleted, $0) }
    }
}

extension OffsetCommitRequest.Entry {
    init(_ commit: WireOffsetCommit, of topic: TopicID) {
        self.init(
            partition: TopicPartition(topic: topic, partition: commit.partition),
            offset: Offset(commit.offset),
            leaderEpoch: commit.hasLeaderEpoch ? LeaderEpoch(commit.leaderEpoch) : nil,
            metadata: commit.metadata)
    }
}

extension GroupResponse {
    /// The error of each partition in the request, if any.
    var failures: [Failure?] {
        if case .committed(let failures) = self { failures } else { [] }
    }
}

extension WireOffsetCommitResult {
    fileprivate init(
        _ topic: String, _ partition: Int32, _ failure: Failure?,
        _ messages: inout ErrorMessageBudget
    ) {
        self.init()
        self.topic = topic
        self.partition = partition
        if let failure {
            error = (failure.code ?? .unknownServerError).name
            message = messages.limit(failure.message)
        }
    }
}

extension WireCommittedOffset {
    fileprivate init(_ committed: CommittedOffset) {
        self.init()
        topic = committed.topicName
        partition = committed.partition.partition
        offset = committed.offset.rawValue
        if let epoch = committed.leaderEpoch { leaderEpoch = epoch.rawValue }
        metadata = committed.metadata
        committedAt = committed.committedAt
    }
}
