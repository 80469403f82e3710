import Access
import BrokerServices
import DataProtos
import Essentials
import Groups
import HashTreeCollections
import Metadata
import NIOCore
import NodeCore
import RPC

/// `DeleteGroup`, `ListGroups` and `DescribeGroup`.
extension GroupsHandler {
    func deleteGroup(
        _ request: WireDeleteGroupRequest, _ partition: GroupPartition, _ call: ServerCall
    ) {
        partition.perform(
            call.responding(mayBeForwarded: false) { _ in WireDeleteGroupResponse() }
        ) { .deleteGroup(request.group, $0) }
    }

    // MARK: All groups

    /// Collects the groups from every broker that leads a partition of `__consumer_offsets`.
    func list(_ request: WireListGroupsRequest, _ call: ServerCall) {
        let leaders = groups.leaders
        let numbers = Dictionary(grouping: leaders.indices) { leaders[$0] }
        let isLocalOnly = request.localOnly || call.header(BrokerPeers.forwardedHeader) != nil
        let brokers = isLocalOnly ? [groups.local] : numbers.keys.compactMap(\.self).sorted()
        let collector = ResultCollector<WireListGroupsResponse>(
            count: brokers.count,
            for: call.forService { result in
                call.end(with: result) { results in
                    var response = WireListGroupsResponse()
                    for (broker, brokerResult) in zip(brokers, results) {
                        if case .success(let found) = brokerResult {
                            response.groups += found.groups
                            response.missingPartitions += found.missingPartitions
                        } else {
                            response.missingPartitions +=
                                (numbers[broker] ?? []).map { Int32($0) }
                        }
                    }
                    if !isLocalOnly {
                        response.missingPartitions += (numbers[nil] ?? []).map { Int32($0) }
                    }
                    response.groups.removeAll { !groups.isListed($0.group, for: call.caller) }
                    response.groups.sort { $0.group < $1.group }
                    response.missingPartitions.sort()
                    call.respond(response)
                }
            })
        for (index, broker) in brokers.enumerated() {
            let part = childCall(of: call) { collector.record($0, at: index) }
            if broker == groups.local {
                listLocal(call, part)
            } else if let registration = groups.metadata.current.brokers[broker] {
                var request = WireListGroupsRequest()
                request.localOnly = true
                peers.send(
                    request, to: registration, MethodPath.groups + "ListGroups",
                    timeout: .seconds(10),
                    for: part
                ) { (response: WireListGroupsResponse) in response }
            } else {
                part.fail(Failure(.brokerNotAvailable, "broker \(broker) is not registered"))
            }
        }
    }

    private func listLocal(_ call: ServerCall, _ whole: ServiceCall<WireListGroupsResponse>) {
        let local = groups.local
        groups.listLocal(
            childCall(of: call) { (result: Result<[GroupService.LocalGroups], Failure>) in
                whole.complete(
                    result.map { partitions in
                        var response = WireListGroupsResponse()
                        for partition in partitions {
                            if case .success(let summaries) = partition.summaries {
                                response.groups += summaries.map { WireGroupSummary($0, local) }
                            } else {
                                response.missingPartitions.append(partition.number)
                            }
                        }
                        return response
                    })
            })
    }

    /// Returns a subrequest of `call`, which may be forwarded even if `call` itself was.
    ///
    /// It runs as this node, because `call` is already authorized.
    func childCall<Output>(
        of call: ServerCall, completion: @escaping (Result<Output, Failure>) -> Void
    ) -> ServiceCall<Output> {
        ServiceCall(
            from: call.caller.authenticated(as: .node, by: .node), on: call.eventLoop,
            deadline: call.deadline, mayBeForwarded: true,
            completion: completion)
    }

    // MARK: One group

    func describe(
        _ request: WireDescribeGroupRequest, _ partition: GroupPartition,
        _ call: ServiceCall<WireDescribeGroupResponse>
    ) {
        let group = request.group
        partition.read(
            call.chainedCall {
                (found: (description: GroupDescription, committed: [CommittedOffset])) in
                let image = groups.metadata.current
                let positions = GroupPosition.all(
                    of: found.description, committed: found.committed, in: image)
                let response = WireDescribeGroupResponse(
                    found.description, positions, coordinator: groups.local, TopicNames(image))
                guard request.withLag else { return call.succeed(response) }
                addLag(of: positions[...], to: response, call)
            }
        ) { coordinator throws(Failure) in
            guard let description = coordinator.describe(group) else {
                throw Failure(
                    .groupIDNotFound,
                    "there is no group '\(group)'; list the groups with `millrace group list`")
            }
            return (description, coordinator.offsets(of: group))
        }
    }

    /// Queries the leaders of the remaining positions in batches, and then responds.
    private func addLag(
        of remaining: ArraySlice<GroupPosition>, to response: WireDescribeGroupResponse,
        _ call: ServiceCall<WireDescribeGroupResponse>
    ) {
        let some = remaining.prefix(GroupPosition.batchSize)
        guard !some.isEmpty else { return call.succeed(response) }
        partitions.performAll(
            GroupPosition.requests(for: some),
            call.childCall(
                as: call.caller.authenticated(as: .node, by: .node), mayBeForwarded: true
            ) {
                result in
                switch result {
                case .failure(let error): call.fail(error)
                case .success(let responses):
                    var response = response
                    let lags = GroupPosition.lags(
                        of: some, from: responses, now: SystemClock.unixMilliseconds)
                    for (index, lag) in zip(some.indices, lags) {
                        response.partitions[index].add(lag)
                    }
                    addLag(of: remaining[some.endIndex...], to: response, call)
                }
            })
    }
}

extension WireGroupPartition {
    fileprivate init(_ position: GroupPosition) {
        self.init()
        topic = position.name.topic
        partition = position.name.partition
        if let member = position.member { memberID = member }
        guard let committed = position.committed else { return }
        committedOffset = committed.offset.rawValue
        metadata = committed.metadata
        committedAt = committed.committedAt
    }

    fileprivate mutating func add(_ result: Result<GroupPosition.Lag?, Failure>) {
        switch result {
        case .success(let found?):
            logStartOffset = found.logStartOffset.rawValue
            highWatermark = found.highWatermark.rawValue
            lag = found.records
            lagMs = found.time.milliseconds
            if let timestamp = found.nextTimestamp { nextTimestamp = timestamp }
        case .success(nil): break
        case .failure(let failure): error = failure.message
        }
    }
}

extension WireGroupSummary {
    fileprivate init(_ summary: GroupSummary, _ coordinator: NodeID) {
        self.init()
        group = summary.group
        state =
            switch summary.state {
            case .empty: .empty
            case .joining, .assigning: .assigning
            case .reconciling: .reconciling
            case .stable: .stable
            }
        `protocol` =
            switch summary.protocol {
            case .consumer: "consumer"
            case .classic: "classic"
            case .none: ""
            }
        members = Int32(clamping: summary.memberCount)
        self.coordinator = coordinator.rawValue
    }
}

extension WireDescribeGroupResponse {
    /// X8: removes the topics that the caller may not describe.
    mutating func filter(by visibility: Visibility) {
        partitions = visibility.filter(partitions) { .topic($0.topic) }
        members = members.map { member in
            var visible = member
            visible.topics = visibility.filter(member.topics) { .topic($0) }
            visible.assigned = visibility.filter(member.assigned) { .topic($0.topic) }
            visible.target = visibility.filter(member.target) { .topic($0.topic) }
            return visible
        }
    }

    fileprivate init(
        _ description: GroupDescription, _ positions: [GroupPosition], coordinator: NodeID,
        _ names: TopicNames
    ) {
        self.init()
        summary = WireGroupSummary(description.summary, coordinator)
        epoch = description.epoch
        assignor = description.assignor
        members = description.members.map { member in
            var wire = WireGroupMember()
            wire.memberID = member.id
            wire.instanceID = member.instance ?? ""
            wire.clientID = member.client.clientID
            wire.host = member.client.host
            wire.rack = member.rack ?? ""
            wire.memberEpoch = member.epoch
            wire.topics = member.topics
            wire.topicPattern = member.topicPattern
            wire.assigned = names.wire(member.assigned)
            wire.target = names.wire(member.target)
            return wire
        }
        partitions = positions.map(WireGroupPartition.init)
    }
}
