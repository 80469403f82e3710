package import Coordination
package import Essentials

/// What a broker coordinates for one partition of an internal topic, during one leader epoch: a pure core, and what
/// carries out its steps.
///
/// Everything is called on the partition's event loop: `replay` for each committed record, `loaded` once, then all else.
package protocol CoordinatedState: AnyObject, SendableMetatype {
    /// The internal topic.
    static var topic: String { get }
    /// One of the things that are coordinated, for messages: "the group".
    static var subject: String { get }

    var log: CoordinatorLog { get }

    /// - Throws: if the record can't be read; it is left out.
    func replay(_ record: StoredRecord) throws(Failure)
    func loaded()

    /// When `tick` is due; `nil` while nothing runs out.
    var nextDeadline: MonotonicTime? { get }
    func tick()

    /// Somebody relies on it without calling, and has to hear soon if this broker may have been replaced.
    var hasListeners: Bool { get }
    /// These topics were made, changed or deleted.
    func topicsChanged(_ changed: Set<TopicID>)
    func settingsChanged()

    /// Tells all who wait that this broker coordinates no longer.
    func end(_ error: Failure)
}

extension CoordinatedState {
    package var hasListeners: Bool { false }
    package func topicsChanged(_ changed: Set<TopicID>) {}
    package func settingsChanged() {}
}
