import Synchronization

/// A promise for one waiting task, which is resolved by the first value.
///
/// Resolution may race with the task's cancellation; the task is still resumed exactly once.
final class OneShot<Value: Sendable>: Sendable {
    private enum State {
        case pending(CheckedContinuation<Value, Never>?)
        /// Resolved before the task started waiting.
        case resolved(Value)
        case done
    }

    // Locked, because the resolver, the waiter and the cancellation handler run on different threads.
    private let state = Mutex(State.pending(nil))

    var isPending: Bool {
        state.withLock { state in
            if case .pending = state { true } else { false }
        }
    }

    /// Resolves the promise, or returns false if it is already resolved.
    @discardableResult
    func resolve(_ value: Value) -> Bool {
        let (isFirst, waiter) = state.withLock {
            state -> (Bool, CheckedContinuation<Value, Never>?) in
            guard case .pending(let waiter) = state else { return (false, nil) }
            state = waiter == nil ? .resolved(value) : .done
            return (true, waiter)
        }
        waiter?.resume(returning: value)
        return isFirst
    }

    /// Passes a promise to `body` and waits for its value, even in a cancelled task.
    static func value(_ body: (OneShot<Value>) -> Void) async -> Value {
        let promise = OneShot<Value>()
        body(promise)
        return await promise.wait()
    }

    /// Passes a promise to `body` and waits for its value, or returns `cancelled` if the task is cancelled.
    static func value(
        whenCancelled cancelled: Value, _ body: (OneShot<Value>) -> Void
    ) async -> Value {
        let promise = OneShot<Value>()
        return await withTaskCancellationHandler {
            body(promise)
            return await promise.wait()
        } onCancel: {
            promise.resolve(cancelled)
        }
    }

    private func wait() async -> Value {
        await withCheckedContinuation { waiter in
            let resolved = state.withLock { state -> Value? in
                guard case .resolved(let value) = state else {
                    state = .pending(waiter)
                    return nil
                }
                state = .done
                return value
            }
            if let resolved { waiter.resume(returning: resolved) }
        }
    }
}
