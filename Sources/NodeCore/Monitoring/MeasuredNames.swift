import Synchronization

/// Which topics, or groups, have metrics of their own: the first ones that are used, up to a limit.
///
/// All others are added up. Whoever counts with them goes on doing so, because a counter must not fall.
package final class MeasuredNames: Sendable {
    /// The label of what is added up; no topic can have this name.
    static let others = "(others)"

    private let limit: Int
    // A lock, because partitions of a topic are on all event loops; taken when one of them begins to be used.
    private let names = Mutex<Set<String>>([])

    package init(limit: Int) {
        self.limit = limit
    }

    package func label(of name: String) -> String {
        names.withLock { names in
            if names.contains(name) { return name }
            guard names.count < limit else { return Self.others }
            names.insert(name)
            return name
        }
    }

    /// There is no such topic any more, and another one gets its place.
    package func forget(_ name: String) { names.withLock { _ = $0.remove(name) } }
}
