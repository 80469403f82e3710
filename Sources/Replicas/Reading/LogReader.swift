package import Essentials
import NIOCore
package import Storage

/// Reads a replica's log without blocking the replica's event loop.
///
/// Each `read` ends with exactly one call of `readCompleted`, `readFailed` or `restartRead`, unless `suspendedRead` is
/// cancelled or the broker stops. For cached data that call comes before `read` returns, and nothing is allocated.
/// Failed reads are not retried. Disk reads need no limit: each one advances through the segments or follows a change
/// to the log.
package protocol LogReader: AnyObject, Sendable {
    associatedtype Value: Sendable

    var replica: Replica { get }
    /// The part of the read that is waiting for the disk, if any.
    var suspendedRead: SuspendedRead<Value>? { get set }
    /// The disk queue that the read joins; queues are served round-robin.
    var diskQueue: ObjectIdentifier { get }

    /// Receives the result, which is `nil` if `log` has no match; `log` is in service.
    func readCompleted(_ value: Value?, in log: Log)
    /// Receives the error for the client, after the replica has handled the storage error.
    func readFailed(_ failure: Failure)
    /// Starts over, because the replica changed its log or role during the read.
    func restartRead()
}

extension LogReader {
    package var diskQueue: ObjectIdentifier { ObjectIdentifier(replica) }

    /// Runs `attempt`, one of the non-blocking reads of `log`, and continues it on the disk if necessary.
    ///
    /// - Parameters:
    ///   - offset: where the read starts, if known; used to locate corrupt records.
    ///   - attempt: returns `nil` to start over.
    package func read(
        _ log: Log, at offset: Offset? = nil, _ attempt: () throws(LogError) -> LogRead<Value>?
    ) {
        let step: LogRead<Value>?
        do throws(LogError) {
            step = try attempt()
        } catch {
            return readFailed(replica.readFailed(error, at: offset))
        }
        guard let step else { return restartRead() }
        if case .found(let value) = step { return readCompleted(value, in: log) }
        guard let opened = replica.inService else { return readFailed(replica.unavailable()) }
        suspendedRead = SuspendedRead(step, from: opened, of: replica, queue: diskQueue) { ready in
            self.suspendedRead = nil
            self.read(log, at: offset) { () throws(LogError) in try ready.resume(on: self.replica) }
        }
    }
}

/// A read that missed the cache and continues on another thread.
///
/// Only this type knows where uncached data comes from. Reads for followers use it without `LogReader`, because they
/// resume only when the follower can take more data.
package final class SuspendedRead<Value: Sendable>: @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    private let log: Log
    private let leaderEpoch: LeaderEpoch?
    private let wasLeader: Bool
    private var ticket: DiskReads.Ticket?
    private var outcome: ColdRead<Value>.Outcome?
    private var isCancelled = false

    /// Starts to load what `step` is missing, and calls `whenReady` in a later turn of the event loop.
    init(
        _ step: LogRead<Value>, from opened: OpenedLog, of replica: Replica,
        queue: ObjectIdentifier, whenReady: @escaping @Sendable (SuspendedRead<Value>) -> Void
    ) {
        log = opened.log
        leaderEpoch = replica.servingEpoch(byFollower: true)
        wasLeader = replica.leader != nil
        switch step {
        case .found:
            invariant(false, "a completed read of \(replica.name) was suspended")
        case .needsDisk(let cold):
            ticket = opened.disk.reads.perform(cold, of: queue, on: replica.eventLoop) { outcome in
                guard !self.isCancelled else { return }
                self.outcome = outcome
                whenReady(self)
            }
        }
    }

    var isReady: Bool { outcome != nil }

    /// Prevents the call of `whenReady`, and skips the disk read if it has not started.
    package func cancel() {
        isCancelled = true
        ticket?.cancel()
    }

    /// Continues a read that is ready; returns `nil` if the read is stale and must start over.
    func resume(on replica: Replica) throws(LogError) -> LogRead<Value>? {
        // P13: with another log or in another role, what was read may not be what is committed now.
        // `Log.resume` detects that the same log was truncated, compacted or closed.
        guard let outcome, replica.log === log, (replica.leader != nil) == wasLeader,
            replica.servingEpoch(byFollower: true) == leaderEpoch
        else { return nil }
        return try log.resume(outcome)
    }
}
