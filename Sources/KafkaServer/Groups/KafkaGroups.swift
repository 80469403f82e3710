import BrokerServices
import Coordination
import Essentials
import Groups
import KafkaWire
import Metadata
import NIOCore
import NodeCore

/// Consumer groups: members, and how far groups have read.
///
/// A group's coordinator serves its members whatever protocol they speak, so one group may have members of this door
/// and of the gRPC one. Clients of this protocol find the coordinator by `FindCoordinator`; any other broker answers
/// NOT_COORDINATOR. A member lives as long as its session, and not as its connection: clients connect again.
struct KafkaGroups: Sendable {
    let groups: GroupService
    let transactions: TransactionService

    var metadata: MetadataImage { groups.metadata.current }

    /// Has the group's coordinator answer `input`, if that is this broker.
    func perform<API: KafkaAPI>(
        _ call: KafkaCall<API>, in group: String, as operation: GroupOperation,
        _ input: @escaping @Sendable (CallNumber) -> GroupInput,
        completion: @escaping (Result<GroupAnswer, Failure>) -> Void
    ) {
        groups.serveHere(operation, group, call.forService(completion: completion)) {
            partition, call in
            partition.perform(call, input)
        }
    }

    // MARK: Members that the coordinator gives partitions (KIP-848)

    func consumerGroupHeartbeat(
        _ request: Kafka.ConsumerGroupHeartbeat.Request,
        for call: KafkaCall<Kafka.ConsumerGroupHeartbeat>
    ) {
        groups.heartbeat(
            MemberHeartbeat(request, from: ClientIdentity(call.caller)),
            call.forService { call.respond(Kafka.ConsumerGroupHeartbeat.Response($0)) })
    }
}

extension ClientIdentity {
    init(_ caller: Caller) {
        self.init(clientID: caller.clientID ?? "", host: caller.address)
    }
}

extension Failure {
    /// The code by which a client of a group decides what to do.
    ///
    /// Clients take most codes that they don't expect for the end. For what passes they look for the coordinator again.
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
    /// Whether it is not about what was asked for, but about the broker that was asked.
    var isAboutCoordinator: Bool {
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
            rebalanceTimeout = .milliseconds(request.rebalanceTimeoutMilliseconds)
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
    fileprivate init(_ result: Result<GroupAnswer, Failure>) {
        switch result {
        case .success(.heartbeat(let answer)):
            self.init(
                memberID: answer.member, memberEpoch: answer.epoch,
                heartbeatIntervalMilliseconds: Int32(
                    clamping: answer.heartbeatInterval.milliseconds),
                assignment: answer.assignment.map { partitions in
                    Assignment(
                        topics: partitions.byTopic.map {
                            Assignment.Topic(topicID: $0.topic, partitions: $0.partitions)
                        })
                })
        case .success:
            // A coordinator answers a heartbeat with nothing else.
            self.init(error: .unknownServerError)
        case .failure(let failure):
            self.init(error: failure.groupCode, errorMessage: failure.message)
        }
    }
}

extension [TopicPartition] {
    /// The numbers of each topic's partitions, in order.
    var byTopic: [(topic: TopicID, partitions: [Int32])] {
        Dictionary(grouping: self, by: \.topic).sorted { $0.key < $1.key }
            .map { ($0.key, $0.value.map(\.partition).sorted()) }
    }
}
