import Synchronization

/// A promise for one waiting task, which is resolved by the first value.
///
/// Resolution may race with the task's cancellation; the task is still resumed exactly once.
final class OneShot<Value: Sendable>: Sendable {
    private enum State {
        case open(CheckedContinuation<Value, Never>?)
        /// Resolved before the task started waiting.
        case given(Value)
        case done
    }

    // Locked, because the resolver, the waiter and the cancellation handler run on different threads.
    private let state = Mutex(State.open(nil))

    var isOpen: Bool {
        state.withLock { state in
            if case .open = state { true } else { false }
        }
    }

    /// Resolves the promise, or returns false if it is already resolved.
    @discardableResult
    func give(_ value: Value) -> Bool {
        let (isFirst, waiter) = state.withLock {
            state -> (Bool, CheckedContinuation<Value, Never>?) in
            guard case .open(let waiter) = state else { return (false, nil) }
            state = waiter == nil ? .given(value) : .done
            return (true, waiter)
        }
        waiter?.resume(returning: value)
        return isFirst
    }

    /// Passes a promise to `body` and waits for its value, even in a cancelled task.
    static func value(_ body: (OneShot<Value>) -> Void) async -> Value {
        let shot = OneShot<Value>()
        body(shot)
        return await shot.wait()
    }

    /// Passes a promise to `body` and waits for its value, or returns `cancelled` if the task is cancelled.
    static func value(
        whenCancelled cancelled: Value, _ body: (OneShot<Value>) -> Void
    ) async -> Value {
        let shot = OneShot<Value>()
        return await withTaskCancellationHandler {
            body(shot)
            return await shot.wait()
        } onCancel: {
            shot.give(cancelled)
        }
    }

    private func wait() async -> Value {
        await withCheckedContinuation { waiter in
            let given = state.withLock { state -> Value? in
                guard case .given(let value) = state else {
                    state = .open(waiter)
                    return nil
                }
                state = .done
                return value
            }
            if let given { waiter.resume(returning: given) }
        }
    }
}
