import Synchronization

/// The health of a log directory, shared by its logs and its flusher.
///
/// S6: a failed sync takes the directory offline for good, because the kernel may have dropped the unwritten pages and
/// a later successful sync proves nothing. A reopened directory has a new instance.
package final class StorageHealth: Sendable {
    private let isFailed = Atomic<Bool>(false)
    private let isRestartRequired = Atomic<Bool>(false)
    private let state = Mutex<(failure: LogError?, observers: [@Sendable (LogError) -> Void])>(
        (nil, []))

    package init() {}

    /// The first failure; `nil` while the directory is healthy.
    package var failure: LogError? {
        guard isFailed.load(ordering: .acquiring) else { return nil }
        return state.withLock { $0.failure }
    }

    /// Throws once the directory has failed.
    package func check() throws(LogError) {
        if let failure { throw failure }
    }

    /// Whether this process must not open the directory again.
    package var needsRestart: Bool { isRestartRequired.load(ordering: .acquiring) }

    /// Takes the directory offline; only the first reason is kept.
    package func fail(_ reason: String, needsRestart: Bool = false) {
        if needsRestart { isRestartRequired.store(true, ordering: .releasing) }
        let observers = state.withLock { state -> [@Sendable (LogError) -> Void] in
            guard state.failure == nil else { return [] }
            state.failure = .offline(reason)
            isFailed.store(true, ordering: .releasing)
            defer { state.observers = [] }
            return state.observers
        }
        for observer in observers { observer(.offline(reason)) }
    }

    /// Takes the directory offline if `error` is a failed sync, and returns the error to throw.
    func escalate(_ error: LogError) -> LogError {
        guard case .io(let cause) = error, cause.isFailedSync else { return error }
        fail("\(cause)")
        return failure ?? error
    }

    /// Runs `body`, wrapping its error in `LogError` and taking the directory offline after a failed sync.
    func performIO<T>(_ body: () throws(FileError) -> T) throws(LogError) -> T {
        do throws(FileError) {
            return try body()
        } catch {
            throw escalate(.io(error))
        }
    }

    /// Calls `body` once when the directory fails, on the thread that detects the failure.
    package func onFailure(_ body: @escaping @Sendable (LogError) -> Void) {
        let failure = state.withLock { state -> LogError? in
            if state.failure == nil { state.observers.append(body) }
            return state.failure
        }
        if let failure { body(failure) }
    }
}
