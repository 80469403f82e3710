package import Essentials
import HashTreeCollections
import Metadata

extension ControllerState {
    /// Whether the broker has an unexpired session in its current epoch.
    package func hasValidSession(_ broker: NodeID, at now: MonotonicTime) -> Bool {
        guard let session = sessions[broker], session.epoch == image.brokers[broker]?.epoch else {
            return false
        }
        return session.deadline > now
    }

    /// Fences one broker whose session has expired, and elects new leaders; returns `nil` if there is none.
    ///
    /// Call it until it returns `nil`, and at least every `maxCheckGap`.
    package mutating func expireSessions(now: MonotonicTime) -> ControllerResult<NodeID>? {
        let gap = now - lastSessionCheck
        lastSessionCheck = now
        if gap > options.maxCheckGap {
            // Extends sessions by the pause only. If they were renewed in full, a controller that pauses often would
            // never detect a dead broker.
            for (broker, session) in sessions {
                sessions[broker]?.deadline = session.deadline + (gap - options.maxCheckGap)
            }
        }
        sessions = sessions.filter { broker, session in
            session.epoch == image.brokers[broker]?.epoch && session.deadline > now
        }
        let expired = image.brokers.values.filter { !$0.fenced && sessions[$0.id] == nil }
        guard let broker = expired.min(by: { $0.id < $1.id }) else { return nil }
        return fence(broker)
    }

    /// Fences a broker whose process is known to be dead, without waiting for its session to expire.
    ///
    /// Returns `nil` if that registration is already fenced or replaced.
    package mutating func fenceDeadBroker(
        _ id: NodeID, epoch: BrokerEpoch
    ) -> ControllerResult<NodeID>? {
        guard let broker = image.brokers[id], broker.epoch == epoch else { return nil }
        sessions[id] = nil
        return broker.fenced ? nil : fence(broker)
    }

    private func fence(_ broker: BrokerRegistration) -> ControllerResult<NodeID> {
        var builder = MetadataChangeBuilder(image: image, options: options, readiness: readiness)
        builder.fence(broker)
        return builder.result(broker.id)
    }
}
