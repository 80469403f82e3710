import Coordination
package import Essentials
import HashTreeCollections
package import Metadata
import NIOCore
package import NodeCore
import Replicas
import Synchronization

/// Routes requests for a group or transactional id: serves them locally, forwards them, or names the coordinator.
///
/// The coordinator is the leader of the internal partition that the name hashes to.
package final class Coordinators<State: CoordinatedState>: Sendable {
    package enum Location: Sendable {
        case local(CoordinatorPartition<State>)
        case remote(BrokerRegistration)
    }

    private enum LookupResult {
        case found(Location)
        /// A coordinator is expected soon.
        case unavailable(Failure)
    }

    let environment: CoordinatorEnvironment
    package let metadata: BrokerMetadata
    private let topic: CoordinatorTopic
    // Connections look up partitions from all event loops.
    private let partitions = Mutex<[Int32: CoordinatorPartition<State>]>([:])

    private static var lookupTimeout: TimeAmount { .seconds(10) }
    private static var retryBackoff: TimeAmount { .milliseconds(50) }

    init(
        _ environment: CoordinatorEnvironment, metadata: BrokerMetadata, topic: CoordinatorTopic
    ) {
        self.environment = environment
        self.metadata = metadata
        self.topic = topic
    }

    package var local: NodeID { environment.nodeID }

    // MARK: This broker's partitions

    package subscript(partition: Int32) -> CoordinatorPartition<State>? {
        partitions.withLock { $0[partition] }
    }

    /// Starts a coordinator for each partition of the topic that this broker leads from now on; on the control loop.
    ///
    /// `make` is called on a partition's event loop each time this broker becomes its leader.
    func follow(_ replicas: ReplicaManager, make: @escaping @Sendable (CoordinatorLog) -> State) {
        replicas.follow(topic: State.topic) { [self] replica in
            let number = replica.id.partition
            let partition = CoordinatorPartition(on: replica.eventLoop, in: environment, make: make)
            {
                [weak self] removed in self?.unregister(removed, number)
            }
            partitions.withLock { $0[number] = partition }
            return partition
        }
    }

    private func unregister(_ partition: CoordinatorPartition<State>, _ number: Int32) {
        partitions.withLock { partitions in
            // A new replica of the partition may have replaced this one.
            if partitions[number] === partition { partitions[number] = nil }
        }
    }

    /// Applies the result of `CoordinatorEnvironment.update`; on the control loop.
    func apply(_ changed: (topics: Set<TopicID>, settings: Bool)) {
        guard !changed.topics.isEmpty || changed.settings else { return }
        for partition in partitions.withLock({ Array($0.values) }) {
            if !changed.topics.isEmpty { partition.topicsChanged(changed.topics) }
            if changed.settings { partition.settingsChanged() }
        }
    }

    /// Responds with the items of all local coordinators, once the state that `body` saw is committed.
    package func readLocal<Item: Sendable>(
        _ call: ServiceCall<[Item]>, _ body: @escaping @Sendable (State) -> [Item]
    ) {
        let numbers = leaders.enumerated().filter { $0.element == local }.map { Int32($0.offset) }
        call.gather(numbers) { [self] number, part in
            guard let partition = self[number] else { return part.fail(loadInProgress) }
            partition.serve(part) { state in state.log.respond(part) { body(state) } }
        }
    }

    // MARK: Routing

    /// The leader of each partition of the topic, or `nil` if it has none.
    package var leaders: [NodeID?] {
        metadata.current.topic(named: State.topic)?.partitions.map(\.leader) ?? []
    }

    /// Whether the topic exists; the first request that is routed creates it.
    package var hasTopic: Bool { metadata.current.topic(named: State.topic) != nil }

    /// - Throws: `NOT_COORDINATOR` if another broker is known to be the coordinator.
    package func checkNoRemoteCoordinator(_ name: String) throws(Failure) {
        if hasTopic { _ = try search(for: name, allowsRemote: false) }
    }

    /// Calls `ifLocal` on the coordinator's event loop if this broker is the coordinator.
    ///
    /// Otherwise it calls `ifRemote` as `route` does or, without that, fails the call with `NOT_COORDINATOR`.
    package func serve<Response>(
        _ name: String, _ call: ServiceCall<Response>,
        ifLocal: @escaping @Sendable (State) throws(Failure) -> Void,
        ifRemote: (@Sendable (BrokerRegistration, ServiceCall<Response>) -> Void)? = nil
    ) {
        route(name, call) { partition in
            partition.serve(call, ifLocal)
        } ifRemote: { broker, part in
            if let ifRemote {
                ifRemote(broker, part)
            } else {
                call.fail(Self.coordinated(by: broker))
            }
        }
    }

    /// Finds the coordinator, and calls `ifLocal` or `ifRemote` on the caller's event loop.
    ///
    /// `ifRemote` forwards the call. It is retried until the timeout if that broker is unreachable or is not the
    /// coordinator, since either broker's metadata may be stale.
    func route<Response>(
        _ name: String, _ call: ServiceCall<Response>, until end: NIODeadline? = nil,
        ifLocal: @escaping @Sendable (CoordinatorPartition<State>) throws(Failure) -> Void,
        ifRemote: @escaping @Sendable (BrokerRegistration, ServiceCall<Response>) -> Void
    ) {
        guard !call.isFinished else { return }
        let end = end ?? call.eventLoop.now + Self.lookupTimeout
        let found: ServiceCall<Location> = call.chainedCall { location throws(Failure) in
            switch location {
            case .local(let partition):
                try ifLocal(partition)
            case .remote(let broker):
                let part: ServiceCall<Response> = call.childCall { result in
                    guard case .failure(let error) = result,
                        error.code == .notCoordinator || error.isUnprocessed,
                        call.eventLoop.now < end
                    else { return call.complete(result) }
                    call.eventLoop.scheduleTask(in: Self.retryBackoff) {
                        self.route(name, call, until: end, ifLocal: ifLocal, ifRemote: ifRemote)
                    }
                }
                ifRemote(broker, part)
            }
        }
        search(for: name, until: end, found)
    }

    /// Responds with the coordinator, waiting briefly if there is none.
    ///
    /// A call that may not be forwarded fails with `NOT_COORDINATOR` if the coordinator is another broker.
    func find(_ name: String, _ call: ServiceCall<Location>) {
        search(for: name, until: call.eventLoop.now + Self.lookupTimeout, call)
    }

    /// Like `find`, but responds with the broker's registration, even if it is this broker.
    package func findBroker(_ name: String, _ call: ServiceCall<BrokerRegistration>) {
        find(
            name,
            call.converting { [self] location throws(Failure) in
                if case .remote(let broker) = location { return broker }
                guard let broker = metadata.current.brokers[local] else {
                    throw Failure(
                        .coordinatorNotAvailable,
                        "broker \(local) is not registered yet; retry shortly")
                }
                return broker
            })
    }

    private func search(for name: String, until end: NIODeadline, _ call: ServiceCall<Location>) {
        guard !call.isFinished else { return }
        do throws(Failure) {
            switch try search(for: name, allowsRemote: call.mayBeForwarded) {
            case .found(let location):
                call.succeed(location)
            case .unavailable(let reason):
                guard call.eventLoop.now < end else { throw reason }
                call.eventLoop.assumeIsolated().scheduleTask(in: Self.retryBackoff) {
                    self.search(for: name, until: end, call)
                }
            }
        } catch {
            call.fail(error)
        }
    }

    private func search(for name: String, allowsRemote: Bool) throws(Failure) -> LookupResult {
        let image = metadata.current
        guard let partitions = image.topic(named: State.topic)?.partitions, !partitions.isEmpty
        else {
            let reason = topic.startCreating().map { ": \($0.message)" } ?? "; retry shortly"
            return .unavailable(
                Failure(
                    .coordinatorNotAvailable,
                    "the internal topic \(State.topic) has not been created yet" + reason))
        }
        let number = coordinatingPartition(of: name, count: partitions.count)
        guard let state = partitions[checked: number], let leader = state.leader else {
            return .unavailable(
                Failure(
                    .coordinatorNotAvailable,
                    "no replica of \(State.topic)-\(number) can coordinate \(State.subject); "
                        + "retry when one of its replicas is online"))
        }
        if leader == local {
            return self[number].map { .found(.local($0)) } ?? .unavailable(loadInProgress)
        }
        guard let broker = image.brokers[leader] else {
            return .unavailable(
                Failure(.coordinatorNotAvailable, "broker \(leader) is no longer registered"))
        }
        guard allowsRemote else { throw Self.coordinated(by: broker) }
        return .found(.remote(broker))
    }

    private var loadInProgress: Failure {
        Failure(
            .coordinatorLoadInProgress,
            "broker \(local) is loading the coordinator of \(State.subject); retry shortly")
    }

    static func coordinated(by broker: BrokerRegistration) -> Failure {
        Failure(
            .notCoordinator,
            "broker \(broker.id) at \(broker.host):\(broker.port) coordinates \(State.subject); retry there"
        )
    }
}
