import Access
import BrokerServices
import DataProtos
import Essentials
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
import RPC
import SwiftProtobuf

/// Handles `millrace.v1.Groups` on any broker, and forwards requests for a group to its coordinator.
struct GroupsHandler: Sendable {
    let groups: GroupService
    let partitions: PartitionService
    let peers: BrokerPeers

    /// How long to retry when the coordinator is unreachable or has moved, while new metadata propagates.
    private static let retryTimeout = TimeAmount.seconds(10)
    private static let retryBackoff = TimeAmount.milliseconds(50)

    func register(in router: inout Router) {
        router.serve(MethodPath.groups + "Join", streaming: true) { call throws(Failure) in
            join(try call.decode(WireJoinGroupRequest.self), call)
        }
        serve(
            "UpdateMember", in: &router, maxRequestBytes: Router.largeRequestBytes,
            access: { GroupAccess($0) }, here: update)
        serve("Leave", in: &router, access: { GroupAccess(.membership, $0.group) }, here: leave)
        serve(
            "CommitOffsets", in: &router,
            access: { GroupAccess(.consume, $0.group, topics: $0.offsets.map(\.topic)) },
            here: commit)
        serve(
            "DeleteOffsets", in: &router,
            access: { GroupAccess(.administer, $0.group, partitions: $0.partitions) },
            here: deleteOffsets)
        serve(
            "DeleteGroup", in: &router, access: { GroupAccess(.administer, $0.group) },
            here: deleteGroup)
        serveFiltered(
            "FetchOffsets", in: &router,
            access: { GroupAccess(.describe, $0.group, partitions: $0.partitions) },
            here: fetchOffsets
        ) { response, visibility in
            response.offsets = visibility.filter(response.offsets) { .topic($0.topic) }
        }
        serveFiltered(
            "DescribeGroup", in: &router, access: { GroupAccess(.describe, $0.group) },
            here: describe
        ) { response, visibility in response.filter(by: visibility) }
        router.serve(MethodPath.groups + "FindCoordinator") { call throws(Failure) in
            try findCoordinator(of: try call.decode(WireFindCoordinatorRequest.self).group, call)
        }
        router.serve(MethodPath.groups + "ListGroups") { call throws(Failure) in
            list(try call.decode(WireListGroupsRequest.self), call)
        }
    }

    /// Registers a method that `here` handles on the group's coordinator.
    private func serve<Request: Message & Sendable>(
        _ method: String, in router: inout Router, maxRequestBytes: Int = Router.smallRequestBytes,
        access: @escaping @Sendable (Request) -> GroupAccess,
        here: @escaping @Sendable (Request, GroupPartition, ServerCall) throws(Failure) -> Void
    ) {
        router.serve(MethodPath.groups + method, maxRequestBytes: maxRequestBytes) {
            call throws(Failure) in
            let request = try call.decode(Request.self)
            dispatch(call, access(request), until: call.eventLoop.now + Self.retryTimeout) {
                partition throws(Failure) in try here(request, partition, call)
            }
        }
    }

    /// Like `serve`, for a method whose response may name topics that the caller may not describe (X8).
    private func serveFiltered<Request: Message & Sendable, Response: Message & Sendable>(
        _ method: String, in router: inout Router,
        access: @escaping @Sendable (Request) -> GroupAccess,
        here:
            @escaping @Sendable (Request, GroupPartition, ServiceCall<Response>) throws(Failure) ->
            Void,
        filter: @escaping @Sendable (inout Response, Visibility) -> Void
    ) {
        CoordinatorMethod<CoordinatedGroups, Request, Response>(
            path: MethodPath.groups + method, coordinators: groups.coordinators, peers: peers,
            authorize: { request, caller throws(Failure) in
                let access = access(request)
                try groups.authorize(access, of: caller)
                return access.group
            }, ifLocal: here,
            filter: { response, caller in filter(&response, groups.visibility(for: caller)) },
            maxRequestBytes: Router.smallRequestBytes
        ).register(in: &router)
    }

    private func dispatch(
        _ call: ServerCall, _ access: GroupAccess, until end: NIODeadline,
        here: @escaping @Sendable (GroupPartition) throws(Failure) -> Void
    ) {
        findCoordinator(for: access, call) { coordinator throws(Failure) in
            switch coordinator {
            case .local(let partition):
                try here(partition)
            case .remote(let broker):
                peers.forward(call, to: broker) { error in
                    guard error.code == .notCoordinator || error.isUnprocessed,
                        call.eventLoop.now < end
                    else {
                        return call.fail(error)
                    }
                    call.eventLoop.assumeIsolated().scheduleTask(in: Self.retryBackoff) {
                        dispatch(call, access, until: end, here: here)
                    }
                }
            }
        }
    }

    /// Calls `found` with the group's coordinator; an error that it throws fails the call.
    func findCoordinator(
        for access: GroupAccess, _ call: ServerCall,
        found: @escaping (GroupService.Coordinator) throws(Failure) -> Void
    ) {
        groups.findCoordinator(
            for: access,
            call.forService(mayBeForwarded: true) { result in call.end(with: result, found) })
    }

    private func findCoordinator(of group: String, _ call: ServerCall) throws(Failure) {
        try groups.authorize(GroupAccess(.describe, group), of: call.caller)
        groups.coordinators.findBroker(
            group,
            call.responding { broker in
                WireFindCoordinatorResponse.with {
                    $0.broker = WireBrokerNode(broker.advertised(to: call.caller))
                }
            })
    }
}

extension GroupAccess {
    fileprivate init(
        _ operation: GroupOperation, _ group: String, partitions: [WireTopicPartitions]
    ) {
        self.init(operation, group)
        topics = partitions.map { TopicReference(name: $0.topic, id: TopicID($0.topicID) ?? .zero) }
    }

    fileprivate init(_ request: WireUpdateMemberRequest) {
        self.init(
            .membership, request.group, partitions: request.proposal.members.flatMap(\.partitions))
        topics += request.topics.map { TopicReference(name: $0) }
        pattern = request.topicPattern
    }
}
