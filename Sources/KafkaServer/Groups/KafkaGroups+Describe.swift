import Access
import BrokerServices
import DataProtos
import Essentials
import Groups
import HashTreeCollections
import KafkaWire
import Metadata
import NIOCore
import NodeCore

/// `DescribeGroups`, `ConsumerGroupDescribe`, `ListGroups` and `DeleteGroups`.
extension KafkaGroups {
    func describeGroups(
        _ request: Kafka.DescribeGroups.Request, for call: KafkaCall<Kafka.DescribeGroups>
    ) {
        let names = request.groupIDs.withoutRepetition { $0 }
        describe(names, for: call) { descriptions in
            let reportsNotFound = call.version >= 6
            let groups = zip(names, descriptions).map { name, description in
                Kafka.DescribeGroups.Response.Group(
                    name, description,
                    operations: request.includeAuthorizedOperations
                        ? self.groups.visibility(for: call.caller).operations(on: .group(name))
                        : .min,
                    reportsNotFound: reportsNotFound)
            }
            return Kafka.DescribeGroups.Response(groups: groups)
        }
    }

    func consumerGroupDescribe(
        _ request: Kafka.ConsumerGroupDescribe.Request,
        for call: KafkaCall<Kafka.ConsumerGroupDescribe>
    ) {
        let names = request.groupIDs.withoutRepetition { $0 }
        describe(names, for: call) { descriptions in
            let groups = zip(names, descriptions).map { name, description in
                Kafka.ConsumerGroupDescribe.Response.Group(
                    name, description,
                    operations: request.includeAuthorizedOperations
                        ? self.groups.visibility(for: call.caller).operations(on: .group(name))
                        : .min,
                    in: metadata)
            }
            return Kafka.ConsumerGroupDescribe.Response(groups: groups)
        }
    }

    /// A group's description, or `nil` if the group does not exist.
    fileprivate typealias Description = Result<GroupDescription?, Failure>

    private func describe<API: KafkaAPI>(
        _ names: [String], for call: KafkaCall<API>,
        _ makeResponse: @escaping ([Description]) -> API.Response
    ) {
        let budget = GroupResponseBudget(call.exchange.memory)
        let parts: ServiceCall<[Description]> = call.forService { result in
            budget.release()
            call.respond(makeResponse((try? result.get()) ?? []))
        }
        groups.serveAllLocally(.describe, names, parts) { index, partition, part in
            let name = names[index]
            partition.read(part) { coordinator throws(Failure) in
                let group = try groups.describe(name, at: coordinator, for: part.caller)
                if let group {
                    try budget.admit(group.members.reduce(0) { $0 + $1.describedBytes })
                }
                return group
            }
        }
    }

    /// Lists the groups that this broker coordinates; clients query every broker.
    func listGroups(_ request: Kafka.ListGroups.Request, for call: KafkaCall<Kafka.ListGroups>) {
        let states = Set(request.statesFilter.map { $0.lowercased() })
        let types = Set(request.typesFilter.map { $0.lowercased() })
        typealias Listed = Kafka.ListGroups.Response.Group
        let whole: ServiceCall<[Listed]> = call.forService { result in
            switch result {
            case .success(let all):
                let wanted = all.filter { group in
                    (states.isEmpty || states.contains(group.groupState.lowercased()))
                        && (types.isEmpty || types.contains(group.groupType))
                        && groups.isListed(group.groupID, for: call.caller)
                }
                call.respond(Kafka.ListGroups.Response(groups: wanted))
            case .failure(let error):
                call.respond(Kafka.ListGroups.Response(error: error.groupCode))
            }
        }
        groups.listLocal(
            whole.chainedCall { (partitions: [GroupService.LocalGroups]) throws(Failure) in
                var all: [Listed] = []
                for partition in partitions {
                    all += try partition.summaries.get().map { Listed($0) }
                }
                shareGroups.listLocal(whole.converting { [all] (shared: [Listed]) in all + shared })
            })
    }

    func deleteGroups(
        _ request: Kafka.DeleteGroups.Request, for call: KafkaCall<Kafka.DeleteGroups>
    ) {
        let names = request.groupIDs.withoutRepetition { $0 }
        let parts: ServiceCall<[Result<GroupResponse, Failure>]> = call.forService { result in
            call.respond(
                Kafka.DeleteGroups.Response(
                    results: zip(names, (try? result.get()) ?? []).map {
                        Kafka.DeleteGroups.Response.Result(groupID: $0, error: $1.groupError)
                    }))
        }
        groups.serveAllLocally(.administer, names, parts) { index, partition, part in
            let name = names[index]
            let found: ServiceCall<Bool> = part.chainedCall { (isConsumerGroup: Bool) in
                guard isConsumerGroup else {
                    return shareGroups.delete(name, part.converting { (_: Void) in .done })
                }
                // The client's own view omits the topics that it may not describe, and so could look empty.
                let node = part.caller.authenticated(as: .node, by: .node)
                let isShareGroup: ServiceCall<Bool> = part.childCall(as: node) { result in
                    // As in Kafka, the deletion does not need the share coordinator.
                    guard case .success(true) = result else {
                        return partition.perform(part) { .deleteGroup(name, $0) }
                    }
                    // The request does not say which one it means, and its retry would delete the other.
                    part.fail(
                        Failure(
                            .policyViolation,
                            "'\(name)' is both a consumer group and a share group; use `millrace group delete`"
                        ))
                }
                shareGroups.fetchState(of: name, for: isShareGroup) { state in
                    // Setting a share.* config on any group creates a share group that has nothing else.
                    isShareGroup.succeed(
                        state.map { !$0.partitions.isEmpty || !$0.workers.isEmpty } ?? false)
                }
            }
            partition.read(found) { $0.exists(name) }
        }
    }
}

extension GroupDescription.Member {
    /// The approximate size of the member in a response.
    fileprivate var describedBytes: Int {
        var count = classicMetadata.count + classicAssignment.count
        for topic in topics { count += topic.utf8.count }
        return count + 64 * (assigned.count + target.count)
    }
}

extension GroupSummary {
    /// Whether the coordinator assigns the partitions (KIP-848).
    fileprivate var usesConsumerProtocol: Bool { `protocol` == .consumer }

    fileprivate var protocolType: String {
        switch `protocol` {
        case .consumer: "consumer"
        case .classic(let type): type
        case .none: ""
        }
    }

    /// The name of the state in the classic protocol.
    fileprivate var classicState: String {
        switch state {
        case .empty: "Empty"
        case .joining: "PreparingRebalance"
        // KIP-848 groups in these states also wait for the members' assignments.
        case .assigning, .reconciling: "CompletingRebalance"
        case .stable: "Stable"
        }
    }

    fileprivate var consumerState: String {
        switch state {
        case .empty: "Empty"
        case .joining, .assigning: "Assigning"
        case .reconciling: "Reconciling"
        case .stable: "Stable"
        }
    }
}

extension Kafka.ListGroups.Response.Group {
    fileprivate init(_ summary: GroupSummary) {
        self.init(
            groupID: summary.group, protocolType: summary.protocolType,
            groupState: summary.usesConsumerProtocol ? summary.consumerState : summary.classicState,
            groupType: summary.usesConsumerProtocol ? "consumer" : "classic")
    }
}

extension Kafka.DescribeGroups.Response.Group {
    /// Describes any group, including KIP-848 groups for older tools.
    ///
    /// - Parameter reportsNotFound: whether an unknown group is an error instead of a dead group.
    fileprivate init(
        _ name: String, _ result: KafkaGroups.Description, operations: Int32, reportsNotFound: Bool
    ) {
        self.init(groupID: name)
        switch result {
        case .failure(let failure):
            error = failure.groupCode
            errorMessage = failure.message
        case .success(nil):
            groupState = "Dead"
            guard reportsNotFound else { return }
            error = .groupIDNotFound
            errorMessage = "there is no group '\(name)'"
        case .success(let group?):
            groupState = group.summary.classicState
            protocolType = group.summary.protocolType
            protocolData = group.assignor
            authorizedOperations = operations
            members = group.members.map { member in
                Member(
                    memberID: member.id, groupInstanceID: member.instance,
                    clientID: member.client.clientID, clientHost: member.client.kafkaHost,
                    memberMetadata: ByteBuffer(bytes: member.classicMetadata),
                    memberAssignment: ByteBuffer(bytes: member.classicAssignment))
            }
        }
    }
}

extension Kafka.ConsumerGroupDescribe.Response.Group {
    /// Reports a classic group as not found, so that clients fall back to `DescribeGroups`.
    fileprivate init(
        _ name: String, _ result: KafkaGroups.Description, operations: Int32,
        in image: MetadataImage
    ) {
        self.init(groupID: name)
        switch result {
        case .failure(let failure):
            error = failure.groupCode
            errorMessage = failure.message
        case .success(let group?) where group.summary.usesConsumerProtocol:
            groupState = group.summary.consumerState
            groupEpoch = group.epoch
            assignmentEpoch = group.assignmentEpoch
            assignorName = group.assignor
            authorizedOperations = operations
            members = group.members.map { Member($0, in: image) }
        case .success:
            error = .groupIDNotFound
            errorMessage = "'\(name)' is not a group of the consumer protocol (KIP-848)"
        }
    }
}

extension Kafka.ConsumerGroupDescribe.Response.Group.Member {
    fileprivate init(_ member: GroupDescription.Member, in image: MetadataImage) {
        self.init(
            memberID: member.id, instanceID: member.instance, rackID: member.rack,
            memberEpoch: member.epoch, clientID: member.client.clientID,
            clientHost: member.client.kafkaHost, subscribedTopicNames: member.topics,
            subscribedTopicRegex: member.topicPattern.isEmpty ? nil : member.topicPattern,
            assignment: Assignment(member.assigned, in: image),
            targetAssignment: Assignment(member.target, in: image),
            memberType: member.isClassic ? 0 : 1)
    }
}

extension Kafka.ConsumerGroupDescribe.Response.Group.Member.Assignment {
    fileprivate init(_ partitions: [TopicPartition], in image: MetadataImage) {
        self.init(
            topics: partitions.byTopic.map {
                Topic(
                    topicID: $0.topic, name: image.topics[$0.topic]?.name ?? "",
                    partitions: $0.partitions)
            })
    }
}
