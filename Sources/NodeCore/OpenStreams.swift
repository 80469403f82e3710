package import Essentials
import Synchronization

/// Tracks long-lived streams, so that a broker can end them when it shuts down.
package final class OpenStreams: Sendable {
    private struct State {
        var endCallbacks: [ObjectIdentifier: @Sendable (Failure) -> Void] = [:]
        /// Set once all streams have been ended.
        var reason: Failure?
    }

    // Streams live on all event loops.
    private let state = Mutex(State())

    /// Registers a stream; `end` is called on any thread, immediately if all streams have already been ended.
    package func add(_ stream: AnyObject, end: @escaping @Sendable (Failure) -> Void) {
        let id = ObjectIdentifier(stream)
        let reason = state.withLock { state in
            if state.reason == nil { state.endCallbacks[id] = end }
            return state.reason
        }
        if let reason { end(reason) }
    }

    package func remove(_ stream: AnyObject) {
        let id = ObjectIdentifier(stream)
        state.withLock { _ = $0.endCallbacks.removeValue(forKey: id) }
    }

    /// Ends all current and future streams.
    package func end(because reason: Failure) {
        let endCallbacks = state.withLock { state in
            defer { state.endCallbacks = [:] }
            state.reason = reason
            return Array(state.endCallbacks.values)
        }
        for end in endCallbacks { end(reason) }
    }

    package init() {}
}
