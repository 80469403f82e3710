import BrokerServices
import DataProtos
import Essentials
import Groups
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
import RPC
import Replicas

/// How far groups have read.
extension GroupsDoor {
    /// The most partitions of one call: the answer has more to say of each than the question.
    private static let maxPartitions = 50_000

    private func checkCount(_ count: Int) throws(Failure) {
        guard count <= Self.maxPartitions else {
            throw Failure(
                .invalidRequest,
                "a call names at most \(Self.maxPartitions) partitions, and this one \(count); make several"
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
        var refusals = known.indices.map { index in
            known[index] == nil
                ? PartitionService.unknownTopic(request.offsets[index].topic) : Failure?.none
        }
        guard request.memberID.isEmpty else {
            return commit(request, known, refusals, partition, call)
        }
        // Members have read what they commit. People and tools may be wrong, and then a group would begin again
        // where it was not meant to: so the leaders are asked.
        let latest = request.offsets.map {
            OffsetRequest(
                partition: PartitionName(topic: $0.topic, partition: $0.partition), query: .latest)
        }
        partitions.performAll(
            latest,
            part(of: call) { result in
                call.end(with: result) { ends in
                    for (index, end) in ends.enumerated() where refusals[index] == nil {
                        refusals[index] = beyondEnd(request.offsets[index], end)
                    }
                    commit(request, known, refusals, partition, call)
                }
            })
    }

    /// - Parameter end: what the leader says, if it can be reached.
    private func beyondEnd(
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

    /// - Parameter refusals: of each offset that is not worth asking for.
    private func commit(
        _ request: WireCommitOffsetsRequest, _ topics: [TopicID?], _ refusals: [Failure?],
        _ partition: GroupPartition, _ call: ServerCall
    ) {
        var entries: [OffsetCommitRequest.Entry] = []
        for (index, commit) in request.offsets.enumerated() {
            guard let topic = topics[index], refusals[index] == nil else { continue }
            entries.append(OffsetCommitRequest.Entry(commit, of: topic))
        }
        let input = OffsetCommitRequest(
            group: request.group, member: request.memberID,
            epoch: request.memberID.isEmpty ? -1 : request.memberEpoch, entries: entries)
        partition.perform(
            call.answering(mayBePassedOn: false) { answer in
                var others = answer.refusals[...]
                var response = WireCommitOffsetsResponse()
                var messages = ErrorMessageBudget()
                response.results = request.offsets.indices.map { index in
                    WireOffsetCommitResult(
                        request.offsets[index].topic, request.offsets[index].partition,
                        refusals[index] ?? (others.popFirst() ?? nil), &messages)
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
                    : choose(request.partitions, from: committed)
                return response
            }
        ) { $0.offsets(of: request.group) }
    }

    private func choose(
        _ topics: [WireTopicPartitions], from committed: [CommittedOffset]
    ) -> [WireCommittedOffset] {
        let names = TopicNames(groups.metadata.current)
        let known = Dictionary(
            committed.map { ($0.partition, $0) }, uniquingKeysWith: { $1 })
        var told: Set<TopicPartition> = []
        return topics.flatMap { topic in
            let id = names.id(named: topic.topic, id: topic.topicID)
            return topic.partitions.compactMap { number -> WireCommittedOffset? in
                if let id, let found = known[TopicPartition(topic: id, partition: number)] {
                    // A partition that is named repeatedly gets one result, because its metadata may be long.
                    return told.insert(found.partition).inserted ? WireCommittedOffset(found) : nil
                }
                var nothing = WireCommittedOffset()
                nothing.topic = id.flatMap { names.image.topics[$0]?.name } ?? topic.topic
                nothing.partition = number
                return nothing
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
            call.answering(mayBePassedOn: false) { answer in
                var response = WireDeleteOffsetsResponse()
                var messages = ErrorMessageBudget()
                response.results = zip(deleted, answer.refusals).map { partition, refusal in
                    WireOffsetCommitResult(
                        names.image.topics[partition.topic]?.name ?? "", partition.partition,
                        refusal, &messages)
                }
                for topic in request.partitions
                where names.id(named: topic.topic, id: topic.topicID) == nil {
                    let refusal = PartitionService.unknownTopic(topic.topic)
                    response.results += topic.partitions.map {
                        WireOffsetCommitResult(topic.topic, $0, refusal, &messages)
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

extension GroupAnswer {
    /// For each partition of the request, why it was refused.
    var refusals: [Failure?] {
        if case .committed(let refusals) = self { refusals } else { [] }
    }
}

extension WireOffsetCommitResult {
    fileprivate init(
        _ topic: String, _ partition: Int32, _ refusal: Failure?,
        _ messages: inout ErrorMessageBudget
    ) {
        self.init()
        self.topic = topic
        self.partition = partition
        if let refusal {
            error = (refusal.code ?? .unknownServerError).name
            message = messages.limit(refusal.message)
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
