import Synchronization

/// A handle for the result of a record that a producer has buffered.
///
/// The handle can be discarded if the result is not needed.
public final class PendingRecord: Sendable {
    typealias Outcome = Result<RecordMetadata, MillraceError>

    private enum State {
        case pending([OneShot<Outcome>])
        case completed(Outcome)
    }

    // Locked, because the event loop sets the result while any number of tasks wait for it.
    private let state = Mutex(State.pending([]))

    /// The record's partition and offset, available once it is acknowledged.
    ///
    /// - Throws: `REQUEST_TIMED_OUT` after `deliveryTimeout`; a broker's permanent error, such as `MESSAGE_TOO_LARGE`,
    ///   `INVALID_RECORD`, `UNKNOWN_TOPIC_OR_PARTITION` or `TOPIC_AUTHORIZATION_FAILED`; `CLIENT_CLOSED`; or
    ///   `CANCELLED`, which does not withdraw the record. `isOutcomeUnknown` is set if it may have been written.
    public var metadata: RecordMetadata {
        get async throws(MillraceError) {
            try await OneShot<Outcome>.value(
                whenCancelled: .failure(.cancelled.withUnknownOutcome)
            ) { waiting in
                let outcome = state.withLock { state -> Outcome? in
                    switch state {
                    case .pending(let others):
                        state = .pending(others + [waiting])
                        return nil
                    case .completed(let outcome):
                        return outcome
                    }
                }
                if let outcome { waiting.resolve(outcome) }
            }.get()
        }
    }

    func complete(with outcome: Outcome) {
        let waiting = state.withLock { state -> [OneShot<Outcome>] in
            guard case .pending(let waiting) = state else { return [] }
            state = .completed(outcome)
            return waiting
        }
        for waiting in waiting { waiting.resolve(outcome) }
    }
}
