package import Essentials
import Synchronization

/// Streams that last for as long as both sides want, so that a broker that stops has to end them.
package final class OpenStreams: Sendable {
    private struct State {
        var ends: [ObjectIdentifier: @Sendable (Failure) -> Void] = [:]
        /// Why no stream may begin any more.
        var reason: Failure?
    }

    // A lock, because streams live on all loops; held for a look-up only.
    private let state = Mutex(State())

    /// - Parameter end: ends the stream, on any thread; called at once if all streams have been ended.
    package func add(_ stream: AnyObject, end: @escaping @Sendable (Failure) -> Void) {
        let id = ObjectIdentifier(stream)
        let reason = state.withLock { state in
            if state.reason == nil { state.ends[id] = end }
            return state.reason
        }
        if let reason { end(reason) }
    }

    package func remove(_ stream: AnyObject) {
        let id = ObjectIdentifier(stream)
        state.withLock { _ = $0.ends.removeValue(forKey: id) }
    }

    /// Ends all streams, and those that begin later.
    package func end(because reason: Failure) {
        let ends = state.withLock { state in
            defer { state.ends = [:] }
            state.reason = reason
            return Array(state.ends.values)
        }
        for end in ends { end(reason) }
    }

    package init() {}
}
