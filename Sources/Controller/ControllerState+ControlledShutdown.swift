import Essentials
import HashTreeCollections
import Metadata

extension ControllerState {
    /// Advances a controlled shutdown; returns `true` once the broker may exit.
    mutating func advanceShutdown(
        _ broker: BrokerRegistration, _ builder: inout MetadataChangeBuilder
    ) -> Bool {
        if !broker.inControlledShutdown {
            builder.deactivate(
                broker.id, because: .brokerStopped,
                with: { _ in
                    .brokerChange(
                        BrokerChange(
                            id: broker.id, epoch: broker.epoch, inControlledShutdown: true))
                })
            // Overwrites the offset of an earlier attempt, whose records may not have been committed.
            sessions[broker.id]?.shutdownOffset = builder.nextOffset
        }
        // A controller that took over midway must assume that the leader moves are recent.
        let shutdownOffset = sessions[broker.id]?.shutdownOffset ?? builder.nextOffset
        sessions[broker.id]?.shutdownOffset = shutdownOffset
        let others = builder.image.activeBrokers.map { sessions[$0.id]?.appliedOffset ?? 0 }
        // C6: released only when it leads nothing and every active broker has applied the moves.
        guard builder.image.leaderCount(of: broker.id) == 0,
            (others.min() ?? .max) >= shutdownOffset
        else {
            return false
        }
        if !broker.fenced { builder.fence(broker) }
        sessions[broker.id] = nil
        return true
    }
}
