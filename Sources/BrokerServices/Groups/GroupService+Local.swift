package import Coordination
package import Essentials
package import Groups
import NIOCore
package import NodeCore

/// Operations for clients that locate coordinators themselves; nothing is forwarded.
extension GroupService {
    /// The groups of one partition of `__consumer_offsets`.
    package struct LocalGroups: Sendable {
        package var number: Int32
        package var summaries: Result<[GroupSummary], Failure>
    }

    /// Serves the call if this broker coordinates the group, and otherwise fails it with `NOT_COORDINATOR`.
    package func serveLocally<Response>(
        _ operation: GroupOperation, _ group: String, _ call: ServiceCall<Response>,
        _ serve: @escaping (GroupPartition, ServiceCall<Response>) -> Void
    ) {
        let search = ServiceCall<Coordinator>(
            from: call.caller, on: call.eventLoop, deadline: call.deadline
        ) { result in
            switch result {
            case .success(.local(let partition)): serve(partition, call)
            case .success(.remote(let broker)):
                call.fail(Coordinators<CoordinatedGroups>.coordinated(by: broker))
            case .failure(let error): call.fail(error)
            }
        }
        call.whenCancelled { search.cancel() }
        findCoordinator(for: GroupAccess(operation, group), search)
    }

    /// Like `serveLocally` for several groups; `serve` gets each group's index, and the results keep that order.
    package func serveAllLocally<Response>(
        _ operation: GroupOperation, _ groups: [String],
        _ call: ServiceCall<[Result<Response, Failure>]>,
        _ serve: @escaping (Int, GroupPartition, ServiceCall<Response>) -> Void
    ) {
        call.performParts(count: groups.count) { index, part in
            self.serveLocally(operation, groups[index], part) { partition, part in
                serve(index, partition, part)
            }
        }
    }

    /// Serves a JoinGroup or SyncGroup request, which waits for the other members.
    ///
    /// Clients choose the rebalance timeout, which may be weeks. The request times out earlier (X7: no unbounded wait),
    /// and the member rejoins.
    package func awaitRebalance(
        of group: String, naming topics: @autoclosure () -> [String],
        _ call: ServiceCall<GroupResponse>,
        _ input: @escaping @Sendable (PendingRequestID) -> GroupInput
    ) {
        do throws(Failure) {
            try authorize(classicTopics: topics(), in: group, of: call.caller)
        } catch {
            return call.fail(error)
        }
        // Longer than the default of max.poll.interval.ms, which is the rebalance timeout of most clients.
        let timer = call.eventLoop.scheduleTask(in: TimeAmount(Duration.maxRequestWait * 2)) {
            call.abort(
                Failure(.rebalanceInProgress, "the group is still rebalancing; join again"))
        }
        let part: ServiceCall<GroupResponse> = call.childCall { result in
            timer.cancel()
            call.complete(result)
        }
        call.whenCancelled {
            timer.cancel()
            part.cancel()
        }
        serveLocally(.membership, group, part) { partition, part in partition.perform(part, input)
        }
    }

    /// Serves a ConsumerGroupHeartbeat request (KIP-848).
    package func heartbeat(_ member: MemberHeartbeat, _ call: ServiceCall<GroupResponse>) {
        serveLocally(.membership, member.group, call) { [self] partition, call in
            partition.serve(call) { [self] groups throws(Failure) in
                try authorize(member, at: groups.coordinator, of: call.caller)
                try groups.perform(call) { .heartbeat(member, $0) }
            }
        }
    }

    /// Responds with the groups that this broker coordinates.
    package func listLocal(_ call: ServiceCall<[LocalGroups]>) {
        let numbers = leaders.enumerated().filter { $0.element == local }.map { Int32($0.offset) }
        let parts = ServiceCall<[Result<[GroupSummary], Failure>]>(
            from: call.caller, on: call.eventLoop, deadline: call.deadline
        ) { result in
            call.complete(
                result.map { responses in
                    zip(numbers, responses).map { LocalGroups(number: $0, summaries: $1) }
                })
        }
        let collector = ResultCollector(count: numbers.count, for: parts)
        for (index, number) in numbers.enumerated() {
            let part = ServiceCall<[GroupSummary]>(
                from: call.caller, on: call.eventLoop, deadline: call.deadline
            ) { collector.record($0, at: index) }
            if let partition = coordinators[number] {
                partition.read(part) { $0.summaries }
            } else {
                part.fail(
                    Failure(
                        .coordinatorLoadInProgress,
                        "the group coordinator is loading; retry shortly"))
            }
        }
    }
}
