import Essentials

/// The status of a broker's session with the controller, which shows clients how stale its responses may be.
package struct BrokerStanding: Sendable, Equatable {
    /// Whether the broker is fenced or has lost its registration.
    package var isFenced = false
    /// The time since the last successful heartbeat; zero within the session timeout, when no leader can have been
    /// replaced.
    package var unconfirmedTime = Duration.zero
    /// Whether heartbeats have failed for half a session, so that other leaders may be elected soon.
    package var isInDoubt = false

    package init() {}

    /// - Parameter silence: the time since the last successful heartbeat was sent.
    package init(isFenced: Bool, silence: Duration, sessionTimeout: Duration) {
        self.isFenced = isFenced
        unconfirmedTime = silence >= sessionTimeout ? silence : .zero
        isInDoubt = silence >= sessionTimeout / 2
    }

    package var unconfirmedMilliseconds: Int64 { unconfirmedTime.milliseconds }
}
