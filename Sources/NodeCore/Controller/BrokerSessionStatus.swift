import Essentials

/// The status of a broker's session with the controller, which shows clients how stale its responses may be.
package struct BrokerSessionStatus: Sendable, Equatable {
    /// Whether the broker is fenced or has lost its registration.
    package var isFenced = false
    /// The time since the last successful heartbeat; zero within the session timeout, when no leader can have been
    /// replaced.
    package var staleness = Duration.zero
    /// Whether heartbeats have failed for half a session, so that other leaders may be elected soon.
    package var mayBeStale = false

    package init() {}

    /// - Parameter timeSinceHeartbeat: the time since the last successful heartbeat was sent.
    package init(isFenced: Bool, timeSinceHeartbeat: Duration, sessionTimeout: Duration) {
        self.isFenced = isFenced
        staleness = timeSinceHeartbeat >= sessionTimeout ? timeSinceHeartbeat : .zero
        mayBeStale = timeSinceHeartbeat >= sessionTimeout / 2
    }

    package var stalenessMilliseconds: Int64 { staleness.milliseconds }
}
