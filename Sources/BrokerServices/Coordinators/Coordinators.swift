import Coordination
package import Essentials
import HashTreeCollections
package import Metadata
import NIOCore
package import NodeCore
import Replicas
import Synchronization

/// Who coordinates a group or a transactional id: the rule "here, or at the coordinator, or say who that is".
///
/// The coordinator is the leader of one partition of an internal topic, which the name chooses.
package final class Coordinators<State: CoordinatedState>: Sendable {
    package enum Place: Sendable {
        case here(CoordinatorPartition<State>)
        case elsewhere(BrokerRegistration)
    }

    private enum Search {
        case found(Place)
        /// Soon there will be one.
        case notYet(Failure)
    }

    let environment: CoordinatorEnvironment
    package let metadata: BrokerMetadata
    private let topic: CoordinatorTopic
    // A lock, because connections look partitions up on any loop; held for that only.
    private let partitions = Mutex<[Int32: CoordinatorPartition<State>]>([:])

    /// How long a caller waits for a coordinator, and how often it is looked for meanwhile.
    private static var patience: TimeAmount { .seconds(10) }
    private static var pause: TimeAmount { .milliseconds(50) }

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

    /// Coordinates for whatever `replicas` lead from now on; on the control loop.
    ///
    /// - Parameter make: called on a partition's event loop, each time that this broker begins to lead it.
    func follow(_ replicas: ReplicaManager, make: @escaping @Sendable (CoordinatorLog) -> State) {
        replicas.follow(topic: State.topic) { [self] replica in
            let number = replica.id.partition
            let partition = CoordinatorPartition(on: replica.eventLoop, in: environment, make: make)
            {
                [weak self] removed in self?.forget(removed, number)
            }
            partitions.withLock { $0[number] = partition }
            return partition
        }
    }

    private func forget(_ partition: CoordinatorPartition<State>, _ number: Int32) {
        partitions.withLock { partitions in
            // The partition may have come back as another replica.
            if partitions[number] === partition { partitions[number] = nil }
        }
    }

    /// Takes what `CoordinatorEnvironment.update` has found; on the control loop.
    func apply(_ changed: (topics: Set<TopicID>, settings: Bool)) {
        guard !changed.topics.isEmpty || changed.settings else { return }
        for partition in partitions.withLock({ Array($0.values) }) {
            if !changed.topics.isEmpty { partition.topicsChanged(changed.topics) }
            if changed.settings { partition.settingsChanged() }
        }
    }

    /// Answers with what `body` sees in all partitions that this broker leads, once that is committed.
    package func readLocal<Item: Sendable>(
        _ call: ServiceCall<[Item]>, _ body: @escaping @Sendable (State) -> [Item]
    ) {
        let numbers = leaders.enumerated().filter { $0.element == local }.map { Int32($0.offset) }
        call.gather(numbers) { [self] number, part in
            guard let partition = self[number] else { return part.fail(aboutToCoordinate) }
            partition.serve(part) { state in state.log.answer(part) { body(state) } }
        }
    }

    // MARK: Who coordinates

    /// Who leads each partition of the topic, by number; `nil` where nobody does.
    package var leaders: [NodeID?] {
        metadata.current.topic(named: State.topic)?.partitions.map(\.leader) ?? []
    }

    /// Has `here` serve the call, on the coordinator's event loop, where this broker is the coordinator.
    ///
    /// - Parameter elsewhere: see `route`; without it the caller hears who the coordinator is.
    package func serve<Answer>(
        _ name: String, _ call: ServiceCall<Answer>,
        here: @escaping @Sendable (State) throws(Failure) -> Void,
        elsewhere: (@Sendable (BrokerRegistration, ServiceCall<Answer>) -> Void)? = nil
    ) {
        route(name, call) { partition in
            partition.serve(call, here)
        } elsewhere: { broker, part in
            if let elsewhere {
                elsewhere(broker, part)
            } else {
                call.fail(Self.coordinated(by: broker))
            }
        }
    }

    /// Finds the coordinator, and calls one of both functions on the caller's event loop.
    ///
    /// - Parameter elsewhere: asks the coordinator, if the call may be passed on; again, for a while, if that broker is not
    ///   there or says that it is not the coordinator: one of both has not heard of the newest leader yet.
    func route<Answer>(
        _ name: String, _ call: ServiceCall<Answer>, until end: NIODeadline? = nil,
        here: @escaping @Sendable (CoordinatorPartition<State>) throws(Failure) -> Void,
        elsewhere: @escaping @Sendable (BrokerRegistration, ServiceCall<Answer>) -> Void
    ) {
        guard !call.isOver else { return }
        let end = end ?? call.eventLoop.now + Self.patience
        let found: ServiceCall<Place> = call.step { place throws(Failure) in
            switch place {
            case .here(let partition):
                try here(partition)
            case .elsewhere(let broker):
                let part: ServiceCall<Answer> = call.part { result in
                    guard case .failure(let error) = result,
                        error.code == .notCoordinator || error.isUnprocessed,
                        call.eventLoop.now < end
                    else { return call.complete(result) }
                    call.eventLoop.scheduleTask(in: Self.pause) {
                        self.route(name, call, until: end, here: here, elsewhere: elsewhere)
                    }
                }
                elsewhere(broker, part)
            }
        }
        search(for: name, until: end, found)
    }

    /// Answers with the coordinator, and waits a little if there is none.
    ///
    /// Whoever looks for coordinators itself hears who it is if this broker is not.
    func find(_ name: String, _ call: ServiceCall<Place>) {
        search(for: name, until: call.eventLoop.now + Self.patience, call)
    }

    /// The same as a registration, also if it is this broker.
    package func findBroker(_ name: String, _ call: ServiceCall<BrokerRegistration>) {
        find(
            name,
            call.converting { [self] place throws(Failure) in
                if case .elsewhere(let broker) = place { return broker }
                guard let broker = metadata.current.brokers[local] else {
                    throw Failure(
                        .coordinatorNotAvailable,
                        "broker \(local) is about to register; try again in a moment")
                }
                return broker
            })
    }

    private func search(for name: String, until end: NIODeadline, _ call: ServiceCall<Place>) {
        guard !call.isOver else { return }
        do throws(Failure) {
            switch try search(for: name, mayBeElsewhere: call.mayBePassedOn) {
            case .found(let place):
                call.succeed(place)
            case .notYet(let reason):
                guard call.eventLoop.now < end else { throw reason }
                call.eventLoop.assumeIsolated().scheduleTask(in: Self.pause) {
                    self.search(for: name, until: end, call)
                }
            }
        } catch {
            call.fail(error)
        }
    }

    private func search(for name: String, mayBeElsewhere: Bool) throws(Failure) -> Search {
        let image = metadata.current
        guard let partitions = image.topic(named: State.topic)?.partitions, !partitions.isEmpty
        else {
            let reason = topic.make().map { ": \($0.message)" } ?? "; try again in a moment"
            return .notYet(
                Failure(
                    .coordinatorNotAvailable,
                    "the topic that \(State.subject) is remembered in has yet to be made" + reason))
        }
        let number = coordinatingPartition(of: name, count: partitions.count)
        guard let state = partitions[checked: number], let leader = state.leader else {
            return .notYet(
                Failure(
                    .coordinatorNotAvailable,
                    "no replica of \(State.topic)-\(number) can coordinate \(State.subject); "
                        + "try again when one of its brokers is back"))
        }
        if leader == local {
            return self[number].map { .found(.here($0)) } ?? .notYet(aboutToCoordinate)
        }
        guard let broker = image.brokers[leader] else {
            return .notYet(
                Failure(.coordinatorNotAvailable, "broker \(leader) is not registered any more"))
        }
        guard mayBeElsewhere else { throw Self.coordinated(by: broker) }
        return .found(.elsewhere(broker))
    }

    private var aboutToCoordinate: Failure {
        Failure(
            .coordinatorLoadInProgress,
            "broker \(local) is about to coordinate \(State.subject); try again in a moment")
    }

    static func coordinated(by broker: BrokerRegistration) -> Failure {
        Failure(
            .notCoordinator,
            "broker \(broker.id) at \(broker.host):\(broker.port) coordinates \(State.subject); go there"
        )
    }
}
