import Essentials
import Storage

/// Holds back writes that cannot be appended yet, and keeps them in order.
///
/// A write waits for the active segment to load after a restart, and behind earlier writes of its connection that
/// worker threads are validating.
struct AppendQueue: ReplicaComponent {
    struct State {
        /// The writes that wait for the active segment; `nil` while it is not being loaded.
        fileprivate var waiters: [() -> Void]?
        /// The number of writes on worker threads, by connection.
        fileprivate var validating: [ObjectIdentifier: Int] = [:]
    }

    let replica: Replica

    /// Whether an append to `log` would not block; otherwise starts to load the log's tail, and calls `body` after that.
    func isReady(_ log: Log, otherwise body: (() -> Void)? = nil) -> Bool {
        guard !log.isAppendable else { return true }
        let isFirst = replica.appendState.waiters == nil
        if isFirst { replica.appendState.waiters = [] }
        if let body { replica.appendState.waiters?.append(body) }
        if isFirst { TailLoader(replica: replica, log: log).restartRead() }
        return false
    }

    /// Calls `body` once a leader append would either not block or be rejected.
    func whenReady(_ body: @escaping () -> Void) {
        if let log, leader != nil, !isReady(log, otherwise: body) { return }
        body()
    }

    /// Whether the connection's next write must go to the worker threads, so that it overtakes no earlier one.
    func isValidating(for connection: ObjectIdentifier) -> Bool {
        !replica.appendState.validating.isEmpty && replica.appendState.validating[connection] != nil
    }

    func validationStarted(for connection: ObjectIdentifier) {
        replica.appendState.validating[connection, default: 0] += 1
    }

    func validationEnded(for connection: ObjectIdentifier) {
        let count = replica.appendState.validating[connection, default: 1] - 1
        replica.appendState.validating[connection] = count > 0 ? count : nil
    }
}

/// Loads the tail of a log, and then releases the waiting writes, whatever the outcome.
private final class TailLoader: LogReader, @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    let replica: Replica
    var suspendedRead: SuspendedRead<Bool>?
    private let log: Log

    init(replica: Replica, log: Log) {
        self.replica = replica
        self.log = log
    }

    func restartRead() {
        guard replica.log === log else { return releaseWaiters() }
        read(log) { () throws(LogError) in try log.prepareAppend() }
    }

    func readCompleted(_ value: Bool?, in log: Log) { releaseWaiters() }
    func readFailed(_ failure: Failure) { releaseWaiters() }

    private func releaseWaiters() {
        let waiters = replica.appendState.waiters.take() ?? []
        for waiter in waiters { waiter() }
    }
}
