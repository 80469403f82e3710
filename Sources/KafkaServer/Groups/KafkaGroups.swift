import BrokerServices
import Coordination
import Essentials
import Groups
import KafkaWire
import Metadata
import NodeCore

/// Handles Kafka's consumer group APIs.
///
/// One group may mix Kafka and gRPC members. Requests are not forwarded: a broker that is not the coordinator responds
/// with NOT_COORDINATOR. Membership lasts for the session, not the connection, because clients reconnect.
struct KafkaGroups: Sendable {
    let groups: GroupService
    let transactions: TransactionService
    /// For the APIs that cover groups of all types.
    let shareGroups: KafkaShareGroupAdmin

    var metadata: MetadataImage { groups.metadata.current }

    /// Submits `input` to the group's coordinator, if that is this broker.
    func perform<API: KafkaAPI>(
        _ call: KafkaCall<API>, in group: String, as operation: GroupOperation,
        _ input: @escaping @Sendable (PendingRequestID) -> GroupInput,
        completion: @escaping (Result<GroupResponse, Failure>) -> Void
    ) {
        groups.serveLocally(operation, group, call.forService(completion: completion)) {
            partition, call in
            partition.perform(call, input)
        }
    }

    // MARK: The consumer protocol (KIP-848)

    func consumerGroupHeartbeat(
        _ request: Kafka.ConsumerGroupHeartbeat.Request,
        for call: KafkaCall<Kafka.ConsumerGroupHeartbeat>
    ) {
        let timeouts = groups.timeouts(of: request.groupID)
        var heartbeat = MemberHeartbeat(request, from: ClientIdentity(call.caller))
        heartbeat.sessionTimeout = timeouts.session
        groups.heartbeat(
            heartbeat,
            call.forService {
                call.respond(
                    Kafka.ConsumerGroupHeartbeat.Response($0, interval: timeouts.heartbeat))
            })
    }
}

extension ClientIdentity {
    init(_ caller: Caller) {
        self.init(clientID: caller.clientID ?? "", host: caller.address)
    }
}

extension Failure {
    /// The error code for group APIs.
    ///
    /// Clients treat most unexpected codes as fatal, so transient errors become codes that trigger coordinator
    /// discovery.
    var groupCode: ErrorCode {
        switch kafkaCode {
        case .requestTimedOut, .notEnoughReplicas, .notEnoughReplicasAfterAppend,
            .networkException, .brokerNotAvailable, .leaderNotAvailable:
            .coordinatorNotAvailable
        case .notLeaderOrFollower, .kafkaStorageError: .notCoordinator
        case let code: code
        }
    }
}

extension ErrorCode {
    /// Whether the error concerns the coordinator rather than the request.
    var isCoordinatorError: Bool {
        switch self {
        case .coordinatorLoadInProgress, .coordinatorNotAvailable, .notCoordinator: true
        default: false
        }
    }
}

extension MemberHeartbeat {
    fileprivate init(_ request: Kafka.ConsumerGroupHeartbeat.Request, from client: ClientIdentity) {
        self.init(group: request.groupID, member: request.memberID, epoch: request.memberEpoch)
        self.client = client
        instance = request.instanceID
        rack = request.rackID
        if request.rebalanceTimeoutMilliseconds >= 0 {
            rebalanceTimeout = .milliseconds(max(1, request.rebalanceTimeoutMilliseconds))
        }
        topics = request.subscribedTopicNames
        topicPattern = request.subscribedTopicRegex
        assignor = request.serverAssignor
        owned = request.topics.map { topics in
            topics.flatMap { topic in
                topic.partitions.map { TopicPartition(topic: topic.topicID, partition: $0) }
            }
        }
    }
}

extension Kafka.ConsumerGroupHeartbeat.Response {
    fileprivate init(_ result: Result<GroupResponse, Failure>, interval: Duration?) {
        switch result {
        case .success(.heartbeat(let heartbeat)):
            self.init(
                memberID: heartbeat.member, memberEpoch: heartbeat.epoch,
                heartbeatIntervalMilliseconds: Int32(
                    clamping: (interval ?? heartbeat.heartbeatInterval).milliseconds),
                assignment: heartbeat.assignment.map { partitions in
                    Assignment(
                        topics: partitions.byTopic.map {
                            Assignment.Topic(topicID: $0.topic, partitions: $0.partitions)
                        })
                })
        case .success:
            // The coordinator has no other response to a heartbeat.
            self.init(error: .unknownServerError)
        case .failure(let failure):
            self.init(error: failure.groupCode, errorMessage: failure.message)
        }
    }
}

extension [TopicPartition] {
    /// The partition numbers grouped by topic, both sorted.
    var byTopic: [(topic: TopicID, partitions: [Int32])] {
        Dictionary(grouping: self, by: \.topic).sorted { $0.key < $1.key }
            .map { ($0.key, $0.value.map(\.partition).sorted()) }
    }
}
