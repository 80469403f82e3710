import Essentials

/// What a broker knows of its place in the cluster, for those who read from it.
package struct BrokerStanding: Sendable, Equatable {
    /// The controller has said that this broker leads nothing, or this process has lost its place.
    package var isFenced = false
    /// How long no active controller has confirmed this broker; zero as long as that is less than a
    /// session, in which nobody else can have been elected for its silence.
    package var unconfirmedTime = Duration.zero
    /// No controller has been heard of for so long that somebody else may be elected soon.
    package var isInDoubt = false

    package init() {}

    /// - Parameter silence: the time since the last heartbeat that was answered was sent.
    package init(isFenced: Bool, silence: Duration, sessionTimeout: Duration) {
        self.isFenced = isFenced
        unconfirmedTime = silence >= sessionTimeout ? silence : .zero
        isInDoubt = silence >= sessionTimeout / 2
    }

    /// As it is told in answers.
    package var unconfirmedMilliseconds: Int64 { unconfirmedTime.milliseconds }
}
