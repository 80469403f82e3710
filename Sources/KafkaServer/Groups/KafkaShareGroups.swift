import Access
import BrokerServices
import Configuration
import Coordination
import DataProtos
import Essentials
import FoundationEssentials
import Groups
import HashTreeCollections
import KafkaWire
import Metadata
import NIOCore
import NodeCore
import SwiftProtobuf

/// Share groups (KIP-932): `ShareGroupHeartbeat`, `ShareFetch` and `ShareAcknowledge`.
///
/// Each member is assigned all partitions of its topics. It fetches from their leaders, which forward to the
/// coordinator.
struct KafkaShareGroups: Sendable {
    struct Member: Sendable {
        var client = ClientIdentity()
        var rack: String?
        var topics: [String] = []
        var epoch: Int32 = 0
        /// The partition count of each topic in the last assignment.
        var assigned: [TopicID: Int]?
    }

    private struct Session: Sendable {
        /// The expected epoch of the next request.
        var epoch: Int32 = 0
        var partitions: Set<TopicPartition> = []
    }

    private struct Acknowledgement {
        var partition: TopicPartition
        var first: Int64
        var last: Int64
        var types: [Int8]
    }

    let service: ShareGroupService
    let groups: GroupService
    private let members = KafkaShareMembers<Member> { member in
        let names = member.client.clientID.footprint + (member.rack?.footprint ?? 0)
        return member.topics.reduce(names + 48 * (member.assigned?.count ?? 0)) {
            $0 + $1.footprint
        }
    }
    private let sessions = KafkaShareMembers<Session> { 32 * $0.partitions.capacity }

    /// The maximum number of topics per member, and of partitions per session.
    private static let maxCount = ShareGroupService.maxCount
    /// A member without a heartbeat for this long no longer counts; Kafka's default.
    private static let sessionTimeout = TimeAmount.seconds(45)

    func shareGroupHeartbeat(
        _ request: Kafka.ShareGroupHeartbeat.Request, for call: KafkaCall<Kafka.ShareGroupHeartbeat>
    ) {
        do throws(Failure) {
            call.respond(try heartbeat(request, for: call))
        } catch {
            call.respond(.init(error: error.groupCode, errorMessage: error.message))
        }
    }

    private func authorizeMember(
        _ group: String?, _ member: String?, to operation: GroupOperation = .consume,
        of caller: Caller
    ) throws(Failure) -> (String, String) {
        let (group, member) = (group ?? "", member ?? "")
        try service.authorize(GroupAccess(operation, group), of: caller)
        try checkShareGroupName(group)
        try checkMemberNames(member)
        return (group, member)
    }

    // MARK: Members

    /// Returns the members that send their heartbeats to this broker, by id.
    func activeMembers(of group: String, now: NIODeadline) -> [String: Member] {
        members.members(of: group, since: now - Self.sessionTimeout)
    }

    private func heartbeat(
        _ request: Kafka.ShareGroupHeartbeat.Request, for call: KafkaCall<Kafka.ShareGroupHeartbeat>
    ) throws(Failure) -> Kafka.ShareGroupHeartbeat.Response {
        let (group, id) = try authorizeMember(
            request.groupID, request.memberID, to: .membership, of: call.caller)
        let topics = request.subscribedTopicNames
        guard
            topics.map({ $0.count <= Self.maxCount && $0.allSatisfy { $0.utf8.count < 256 } })
                ?? true
        else {
            throw Failure(
                .invalidRequest,
                "a share consumer can subscribe to at most \(Self.maxCount) topics, with valid names"
            )
        }
        try service.authorize(
            GroupAccess(.membership, group, topics: topics ?? []), of: call.caller)
        // Admin clients expect the members at the broker that FindCoordinator names. A member may leave anywhere.
        if request.memberEpoch >= 0 { try groups.coordinators.checkNoRemoteCoordinator(group) }
        let (image, visibility) = (service.image, service.visibility(for: call.caller))
        return try members.update(.init(group: group, member: id), now: call.eventLoop.now) {
            stored throws(Failure) in
            var response = Kafka.ShareGroupHeartbeat.Response(
                memberID: id, memberEpoch: -1, heartbeatIntervalMilliseconds: 2_000)
            if request.memberEpoch <= 0 { stored = request.memberEpoch == 0 ? Member() : nil }
            guard request.memberEpoch >= 0 else { return response }
            guard var member = stored else {
                throw Failure(.unknownMemberID, "this broker does not know the member; join again")
            }
            (member.client, member.rack) = (
                ClientIdentity(call.caller), request.rackID ?? member.rack
            )
            member.topics = topics ?? member.topics
            // X7: a topic whose permission was revoked since the member subscribed leaves its assignment.
            let counts = Dictionary(
                visibility.filter(member.topics) { .topic($0) }.compactMap {
                    image.topic(named: $0)
                }.map {
                    ($0.id, $0.partitions.count)
                }
            ) { first, _ in first }
            if counts != member.assigned {
                (member.assigned, member.epoch) = (counts, max(1, member.epoch &+ 1))
            }
            // Resend the assignment until the member confirms its epoch.
            if member.epoch != request.memberEpoch {
                response.assignment = .init(
                    topics: counts.sorted { $0.key < $1.key }.map {
                        .init(topicID: $0.key, partitions: Array(0..<Int32(clamping: $0.value)))
                    })
            }
            response.memberEpoch = member.epoch
            stored = member
            return response
        }
    }

    // MARK: Sessions

    /// Applies a request to its share session, and returns the session's partitions.
    private func updateSession(
        _ group: String, _ member: String, epoch: Int32, adding: [TopicPartition] = [],
        removing: [TopicPartition] = [], now: NIODeadline
    ) throws(Failure) -> Set<TopicPartition> {
        try sessions.update(.init(group: group, member: member), now: now) {
            stored throws(Failure) in
            guard var session = epoch == 0 ? Session() : stored else {
                throw Failure(
                    .shareSessionNotFound, "the member has no share session here; open one")
            }
            guard epoch == session.epoch || epoch == -1 else {
                throw Failure(
                    .invalidShareSessionEpoch,
                    "expected share session epoch \(session.epoch), not \(epoch)")
            }
            session.epoch = epoch == .max ? 1 : epoch + 1
            session.partitions = session.partitions.union(adding).subtracting(removing)
            guard session.partitions.count <= Self.maxCount else {
                throw Failure(.invalidRequest, "a session has at most \(Self.maxCount) partitions")
            }
            stored = epoch == -1 ? nil : session
            return session.partitions
        }
    }

    // MARK: Acknowledging

    /// Sends acknowledgements to the coordinator, and calls `next` with the failures by partition.
    private func acknowledge(
        _ all: [Acknowledgement], _ group: String, _ member: String,
        releasing released: Set<TopicPartition>,
        for call: ServiceCall<some Sendable>,
        then next: @escaping ([TopicPartition: Failure]) -> Void
    ) {
        let image = service.image
        var request = WireAcknowledgeRequest.with { ($0.group, $0.worker) = (group, member) }
        request.releasePartitions = released.sorted().compactMap { id in
            image.topics[id.topic].map { topic in
                .with { ($0.topic, $0.partition) = (topic.name, id.partition) }
            }
        }
        var partitions: [TopicPartition] = []
        var failures: [TopicPartition: Failure] = [:]
        let wireTypes: [Int8: WireAcknowledgeType] = [
            1: .accept, 2: .release, 3: .reject, 4: .renew,
        ]
        let allowsRenewal =
            image.value(of: Settings.all.shareAllowsRenewal, for: .group(group)) ?? true
        // As in Kafka, the other acknowledgements of such a partition fail too.
        let renewing = Set(
            allowsRenewal ? [] : all.filter { $0.types.contains(4) }.map(\.partition))
        for entry in all {
            let topic: String
            switch service.topic(entry.partition.topic, in: image, for: call.caller) {
            case .success(let found): topic = found.name
            case .failure(let error):
                failures[entry.partition] = error
                continue
            }
            guard entry.first >= 0, entry.last >= entry.first, entry.last - entry.first < Int32.max,
                entry.types.count == 1 || Int64(entry.types.count) == entry.last - entry.first + 1,
                entry.types.allSatisfy({ (0...4).contains($0) }),
                partitions.count + entry.types.count <= ShareGroupService.maxCount
            else {
                failures[entry.partition] = Failure(
                    .invalidRequest, "invalid offset range, types or number of acknowledgements")
                continue
            }
            guard !renewing.contains(entry.partition) else {
                failures[entry.partition] = Failure(
                    .invalidRecordState,
                    "to renew locks, set the group's share.renew.acknowledge.enable")
                continue
            }
            // Type 0 marks a gap, where no record was acquired.
            for (index, type) in entry.types.enumerated() where type != 0 {
                partitions.append(entry.partition)
                request.acknowledgements.append(
                    .with {
                        ($0.topic, $0.partition) = (topic, entry.partition.partition)
                        $0.offset = entry.first + Int64(index)
                        $0.count = entry.types.count == 1 ? Int32(entry.last - entry.first + 1) : 1
                        $0.type = wireTypes[type] ?? .unspecified
                    })
            }
        }
        guard !partitions.isEmpty || !released.isEmpty else { return next(failures) }
        service.acknowledge(
            request,
            call.childCall(mayBeForwarded: true) { result in
                switch result {
                case .failure(let error):
                    for partition in partitions { failures[partition] = error.forShareConsumer }
                case .success(let response):
                    for rejected in response.errors {
                        guard let partition = partitions[checked: rejected.index] else { continue }
                        failures[partition] = Failure(.invalidRecordState, rejected.message)
                    }
                }
                next(failures)
            })
    }

    func shareAcknowledge(
        _ request: Kafka.ShareAcknowledge.Request, for call: KafkaCall<Kafka.ShareAcknowledge>
    ) {
        typealias Response = Kafka.ShareAcknowledge.Response
        let serviceCall: ServiceCall<Response> = call.forService { result in
            switch result {
            case .success(let response): call.respond(response)
            case .failure(let error):
                call.respond(.init(error: error.kafkaCode, errorMessage: error.message))
            }
        }
        do throws(Failure) {
            let (group, member) = try authorizeMember(
                request.groupID, request.memberID, of: call.caller)
            let sessionPartitions = try updateSession(
                group, member, epoch: request.sessionEpoch, now: call.eventLoop.now)
            let all = request.topics.flatMap { topic in
                topic.partitions.flatMap { partition in
                    partition.acknowledgements.map {
                        Acknowledgement(
                            partition: TopicPartition(
                                topic: topic.topicID, partition: partition.partition),
                            first: $0.firstOffset, last: $0.lastOffset, types: $0.types)
                    }
                }
            }
            acknowledge(
                all, group, member, releasing: request.sessionEpoch == -1 ? sessionPartitions : [],
                for: serviceCall
            ) { failures in
                let topics = request.topics.map { topic in
                    Response.Topic(
                        topicID: topic.topicID,
                        partitions: topic.partitions.map {
                            let failure = failures[
                                TopicPartition(topic: topic.topicID, partition: $0.partition)]
                            return .init(
                                partition: $0.partition, error: failure?.kafkaCode,
                                errorMessage: failure?.message)
                        })
                }
                serviceCall.succeed(Response(topics: topics))
            }
        } catch {
            serviceCall.fail(error)
        }
    }

    // MARK: Fetching

    func shareFetch(_ request: Kafka.ShareFetch.Request, for call: KafkaCall<Kafka.ShareFetch>) {
        let serviceCall: ServiceCall<ShareFetchResponseBuilder> = call.forWaitingService { result in
            switch result {
            case .success(let builder): call.respond(builder.response)
            case .failure(let error):
                call.respond(.init(error: error.kafkaCode, errorMessage: error.message))
            }
        }
        var named: [TopicPartition] = []
        var all: [Acknowledgement] = []
        for topic in request.topics {
            for partition in topic.partitions {
                let id = TopicPartition(topic: topic.topicID, partition: partition.partition)
                named.append(id)
                all += partition.acknowledgements.map {
                    Acknowledgement(
                        partition: id, first: $0.firstOffset, last: $0.lastOffset, types: $0.types)
                }
            }
        }
        do throws(Failure) {
            let (group, member) = try authorizeMember(
                request.groupID, request.memberID, of: call.caller)
            let sessionPartitions = try updateSession(
                group, member, epoch: request.sessionEpoch, adding: named,
                removing: request.forgottenTopics.flatMap { topic in
                    topic.partitions.map { TopicPartition(topic: topic.topicID, partition: $0) }
                }, now: call.eventLoop.now)
            acknowledge(
                all, group, member, releasing: request.sessionEpoch == -1 ? sessionPartitions : [],
                for: serviceCall
            ) { failures in
                var builder = ShareFetchResponseBuilder()
                for id in named {
                    (builder[id].acknowledgeError, builder[id].acknowledgeErrorMessage) =
                        failures[id]?.kafkaError ?? (nil, nil)
                }
                guard request.sessionEpoch >= 0, !request.isRenewal, request.maxRecords > 0 else {
                    return serviceCall.succeed(builder)
                }
                var acquire = WireAcquireRequest.with { ($0.group, $0.worker) = (group, member) }
                acquire.maxRecords = request.maxRecords
                acquire.maxWaitMs = request.maxWaitMilliseconds
                // Kafka's default; the group's settings override it.
                acquire.start = .latest
                self.acquire(acquire, from: sessionPartitions, into: builder, serviceCall)
            }
        } catch {
            serviceCall.fail(error)
        }
    }

    private func acquire(
        _ request: WireAcquireRequest, from sessionPartitions: Set<TopicPartition>,
        into initial: ShareFetchResponseBuilder,
        _ call: ServiceCall<ShareFetchResponseBuilder>
    ) {
        let image = service.image
        var (request, builder, requested) = (request, initial, [TopicPartition]())
        for id in sessionPartitions.sorted() {
            let topic: TopicImage
            switch service.topic(id.topic, in: image, for: call.caller) {
            case .success(let found): topic = found
            case .failure(let error):
                (builder[id].error, builder[id].errorMessage) = error.kafkaError
                continue
            }
            guard image.partition(id) != nil else {
                builder[id].error = .unknownTopicID
                continue
            }
            requested.append(id)
            request.partitions.append(
                .with { ($0.topic, $0.partition) = (topic.name, id.partition) })
        }
        guard !requested.isEmpty else { return call.succeed(builder) }
        service.acquire(
            request,
            call.childCall(mayBeForwarded: true) { result in
                switch result {
                case .success(let acquired):
                    builder.add(acquired, in: image)
                case .failure(let error):
                    for id in requested {
                        (builder[id].error, builder[id].errorMessage) =
                            error.forShareConsumer.kafkaError
                    }
                }
                call.succeed(builder)
            })
    }
}

extension Failure {
    /// Maps transient coordinator errors to one that share consumers retry, since they only know the leader.
    fileprivate var forShareConsumer: Failure {
        isRetriable || code == nil ? Failure(.notLeaderOrFollower, message) : self
    }
}
