package import Coordination
package import Essentials

/// The coordinator of one internal partition during one leader epoch: a pure state machine and its driver.
///
/// All calls are on the partition's event loop: `replay` for each committed record, `finishLoading` once, then the
/// rest.
package protocol CoordinatedState: AnyObject, SendableMetatype {
    static var topic: String { get }
    /// What is coordinated, for error messages, such as "the group".
    static var subject: String { get }

    var log: CoordinatorLog { get }

    /// Throws if the record is unreadable, in which case it is skipped.
    func replay(_ record: StoredRecord) throws(Failure)
    func finishLoading()

    /// When `tick` is next due, if ever.
    var nextDeadline: MonotonicTime? { get }
    func tick()

    /// Whether clients have open streams, which must end promptly if this broker may have been replaced.
    var hasOpenStreams: Bool { get }
    /// Called with the topics that were created, resized or deleted.
    func topicsChanged(_ changed: Set<TopicID>)
    func settingsChanged()

    /// Fails all pending requests because this broker is no longer the coordinator.
    func end(_ error: Failure)
}

extension CoordinatedState {
    package var hasOpenStreams: Bool { false }
    package func topicsChanged(_ changed: Set<TopicID>) {}
    package func settingsChanged() {}
}
