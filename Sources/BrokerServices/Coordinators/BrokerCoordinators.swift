import Configuration
import Essentials
package import Logging
package import Metadata
package import NodeCore
package import Replicas

/// The group, transaction and share group coordinators of a broker.
package struct BrokerCoordinators: Sendable {
    let environment: CoordinatorEnvironment
    package let groups: Coordinators<CoordinatedGroups>
    package let transactions: Coordinators<CoordinatedTransactions>
    package let shareGroups: Coordinators<CoordinatedShareGroups>
    package let shareGroupRegistry: ShareGroupRegistry

    /// `create` asks the active controller to create the internal topic with the given name.
    package init(
        _ environment: CoordinatorEnvironment, metadata: BrokerMetadata, logger: Logger,
        create: @escaping @Sendable (String) async throws -> Void
    ) {
        func make<State>() -> Coordinators<State> {
            let topic = CoordinatorTopic(logger: logger) { [name = State.topic] in
                try await create(name)
            }
            return Coordinators(environment, metadata: metadata, topic: topic)
        }
        self.environment = environment
        groups = make()
        transactions = make()
        shareGroups = make()
        shareGroupRegistry = ShareGroupRegistry(environment)
    }

    /// Starts a coordinator for each internal partition that this broker leads from now on; on the control loop.
    package func follow(_ replicas: ReplicaManager, markers: MarkerRoute) {
        groups.follow(replicas) { CoordinatedGroups($0, in: environment) }
        transactions.follow(replicas) {
            CoordinatedTransactions($0, node: environment.node, route: markers)
        }
        shareGroups.follow(replicas) {
            CoordinatedShareGroups($0, partitions: markers.partitions, registry: shareGroupRegistry)
        }
    }

    /// Applies new metadata; on the control loop.
    package func apply(image: MetadataImage, delta: MetadataDelta) {
        let changed = environment.update(image, delta)
        groups.apply(changed)
        shareGroups.apply(changed)
    }
}
