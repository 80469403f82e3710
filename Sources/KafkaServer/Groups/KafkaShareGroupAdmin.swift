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
import SwiftProtobuf

/// Describes, lists and deletes share groups for Kafka's admin clients (KIP-932).
///
/// Clients call the broker that FindCoordinator names. That broker knows the Kafka members from their heartbeats, and
/// asks the share group's coordinator for everything else.
struct KafkaShareGroupAdmin: Sendable {
    private typealias Described = Kafka.ShareGroupDescribe.Response.Group

    let consumers: KafkaShareGroups
    let partitions: PartitionService

    /// X1: how many descriptions a request fetches at once, before they count against its budget.
    static let groupsPerBatch = 16

    var service: ShareGroupService { consumers.service }
    var groups: GroupService { consumers.groups }

    /// Authorizes the caller, and passes the group's state to `next`, or `nil` if it has none.
    func fetchState(
        of group: String, for call: ServiceCall<some Sendable>,
        then next: @escaping (WireQueueDescription?) throws(Failure) -> Void
    ) {
        let found: ServiceCall<WireQueueDescription?> = call.chainedCall(next)
        do throws(Failure) {
            try service.authorize(GroupAccess(.describe, group), of: call.caller)
        } catch {
            return found.fail(error)
        }
        guard service.coordinators.hasTopic else { return found.succeed(nil) }
        service.describe(
            WireDescribeQueueRequest.with { $0.group = group },
            found.childCall(mayBeForwarded: true) { result in
                switch result {
                case .success(let state): found.succeed(state)
                case .failure(let error) where error.code == .groupIDNotFound: found.succeed(nil)
                case .failure(let error): found.fail(error)
                }
            })
    }

    /// Authorizes a change that needs a group without members.
    ///
    /// The group's coordinator also checks for consumers that hold or wait for records.
    func authorizeEmptyGroupChange(
        _ operation: GroupOperation, of group: String, _ call: ServiceCall<some Sendable>
    ) throws(Failure) {
        try service.authorize(GroupAccess(operation, group), of: call.caller)
        try groups.coordinators.checkNoRemoteCoordinator(group)
        let count = consumers.activeMembers(of: group, now: call.eventLoop.now).count
        guard count == 0 else {
            throw Failure(.nonEmptyGroup, "group '\(group)' has \(count) members; stop them first")
        }
    }

    func shareGroupDescribe(
        _ request: Kafka.ShareGroupDescribe.Request, for call: KafkaCall<Kafka.ShareGroupDescribe>
    ) {
        let names = request.groupIDs.withoutRepetition { $0 }
        let budget = GroupResponseBudget(call.exchange.memory)
        let parts: ServiceCall<[Result<Described, Failure>]> = call.forService { result in
            budget.release()
            let described = zip(names, (try? result.get()) ?? []).map { name, result -> Described in
                switch result {
                case .success(let group): group
                case .failure(let error):
                    Described(error: error.groupCode, errorMessage: error.message, groupID: name)
                }
            }
            call.respond(.init(groups: described))
        }
        parts.performParts(count: names.count, batchSize: Self.groupsPerBatch) { index, part in
            fetchState(of: names[index], for: part) { state throws(Failure) in
                var group = try describe(names[index], state, within: budget, for: part)
                if request.includeAuthorizedOperations {
                    group.authorizedOperations = service.visibility(for: call.caller).operations(
                        on: .group(group.groupID))
                }
                part.succeed(group)
            }
        }
    }

    private func describe(
        _ name: String, _ state: WireQueueDescription?, within budget: GroupResponseBudget,
        for call: ServiceCall<Described>
    ) throws(Failure) -> Described {
        try groups.coordinators.checkNoRemoteCoordinator(name)
        var members = consumers.activeMembers(of: name, now: call.eventLoop.now)
        guard state != nil || !members.isEmpty else { throw Self.notFound(name) }
        try groups.authorize(disclosureOf: members.values.flatMap(\.topics), to: call.caller)
        // Consumers of `millrace.v1.Queues` have no subscription or assignment.
        for worker in state?.workers ?? [] where members[worker] == nil {
            members[worker] = .init()
        }
        var bytes = 0
        for (id, member) in members {
            bytes += id.utf8.count + (member.rack?.utf8.count ?? 0)
            bytes += 512 * (2 + member.topics.count)
            bytes += 8 * (member.assigned?.values.reduce(0, +) ?? 0)
        }
        try budget.admit(bytes)
        let (image, epoch) = (service.image, members.values.map(\.epoch).max() ?? 0)
        return Described(
            groupID: name, groupState: members.isEmpty ? "Empty" : "Stable", groupEpoch: epoch,
            assignmentEpoch: epoch, assignorName: "simple",
            members: members.sorted { $0.key < $1.key }.map {
                Described.Member($0.key, $0.value, in: image)
            })
    }

    /// Responds with the share groups that this broker coordinates, without authorization.
    func listLocal(_ call: ServiceCall<[Kafka.ListGroups.Response.Group]>) {
        service.listLocal(
            call.converting { (states: [WireQueueDescription]) in
                states.map { state in
                    let members = consumers.activeMembers(of: state.group, now: call.eventLoop.now)
                    return Kafka.ListGroups.Response.Group(
                        groupID: state.group, protocolType: "share",
                        groupState: state.workers.isEmpty && members.isEmpty ? "Empty" : "Stable",
                        groupType: "share")
                }
            })
    }

    func delete(_ group: String, _ call: ServiceCall<Void>) {
        do throws(Failure) {
            try authorizeEmptyGroupChange(.administer, of: group, call)
            guard service.coordinators.hasTopic else { throw Self.notFound(group) }
            service.delete(
                WireDeleteQueueRequest.with { $0.group = group },
                call.childCall(mayBeForwarded: true) { result in call.complete(result.map { _ in })
                })
        } catch {
            call.fail(error)
        }
    }

    private static func notFound(_ group: String) -> Failure {
        Failure(.groupIDNotFound, "there is no share group '\(group)'")
    }
}

extension Kafka.ShareGroupDescribe.Response.Group.Member {
    fileprivate init(_ id: String, _ member: KafkaShareGroups.Member, in image: MetadataImage) {
        let topics = (member.assigned ?? [:]).sorted { $0.key < $1.key }.map { id, count in
            Assignment.Topic(
                topicID: id, name: image.topics[id]?.name ?? "",
                partitions: Array(0..<Int32(clamping: count)))
        }
        self.init(
            memberID: id, rackID: member.rack, memberEpoch: member.epoch,
            clientID: member.client.clientID,
            clientHost: member.client.kafkaHost, subscribedTopicNames: member.topics,
            assignment: Assignment(topics: topics))
    }
}
