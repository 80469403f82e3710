import Essentials
import Network
import Synchronization

/// Bounds the state that one request copies out of group coordinators, until its response is built (X1).
///
/// A short request can name all the groups of a broker. Those that do not fit get a retriable error.
final class GroupResponseBudget: Sendable {
    /// No further group is added to a response of this size.
    private static let maxBytes = 32 << 20

    private let account: MemoryAccount
    // A lock, because coordinators live on all event loops.
    private let state = Mutex<(bytes: Int, reservations: [MemoryBudget.Reservation])>((0, []))

    init(_ account: MemoryAccount) { self.account = account }

    /// Counts one group's part of the response.
    ///
    /// - Throws: `COORDINATOR_LOAD_IN_PROGRESS` if it does not fit.
    func admit(_ bytes: Int) throws(Failure) {
        let before = state.withLock { state in
            defer { state.bytes += bytes }
            return state.bytes
        }
        guard before + bytes > MemoryBudget.maxUnreservedBytes else { return }
        guard before < Self.maxBytes, let reservation = account.reserve(response: bytes) else {
            throw Failure(
                .coordinatorLoadInProgress,
                "the response is too large to include this group; retry with fewer groups")
        }
        state.withLock { $0.reservations.append(reservation) }
    }

    /// Returns the memory, so that the response can take it.
    func release() {
        // Releasing a reservation may run the callbacks of waiting reads, which must not happen under the lock.
        let reservations = state.withLock { state in
            defer { state.reservations = [] }
            return state.reservations
        }
        _ = consume reservations
    }
}
