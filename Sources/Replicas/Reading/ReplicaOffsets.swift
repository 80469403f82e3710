package import Essentials
package import Storage

/// One offset lookup on a partition's leader, which may wait for the disk.
package final class ReplicaOffsets: LogReader, @unchecked Sendable {
    // Sendable: used on the replica's event loop only.

    package let replica: Replica
    private let query: OffsetQuery
    private let currentLeaderEpoch: LeaderEpoch?
    private let isolation: ReadIsolation
    private var completion: ((Result<OffsetOutcome, Failure>) -> Void)?
    package var suspendedRead: SuspendedRead<TimedOffset>?
    private var maxTimestampSearch = MaxTimestampSearch()
    private var newest: TimedOffset?

    /// - Parameter completion: called once, unless the lookup is cancelled.
    package init(
        of replica: Replica, _ query: OffsetQuery, currentLeaderEpoch: LeaderEpoch?,
        isolation: ReadIsolation = .uncommitted,
        completion: @escaping (Result<OffsetOutcome, Failure>) -> Void
    ) {
        self.replica = replica
        self.query = query
        self.currentLeaderEpoch = currentLeaderEpoch
        self.isolation = isolation
        self.completion = completion
    }

    package func start() {
        maxTimestampSearch = MaxTimestampSearch()
        newest = nil
        step()
    }

    /// Drops the request; the completion is not called.
    package func cancel() {
        completion = nil
        suspendedRead?.cancel()
    }

    private func step() {
        do throws(Failure) {
            guard let log = replica.log, let leaderEpoch = replica.leader?.leaderEpoch else {
                throw replica.unavailable()
            }
            try replica.check(currentLeaderEpoch, against: leaderEpoch)
            switch query {
            case .earliest: succeed(log.logStartOffset)
            case .latest: succeed(try latestOffset())
            case .timestamp(let timestamp): find(timestamp, below: try latestOffset(), in: log)
            case .record(let offset): find(.min, from: offset, below: try latestOffset(), in: log)
            case .maxTimestamp:
                let end = try latestOffset()
                guard let lookup = maxTimestampSearch.nextLookup else {
                    return succeed(newest?.offset, timestamp: newest?.timestamp)
                }
                switch lookup {
                case .last: find(.min, from: end + -1, below: end, in: log)
                case .since(let timestamp): find(timestamp, below: end, in: log)
                }
            }
        } catch {
            readFailed(error)
        }
    }

    private func latestOffset() throws(Failure) -> Offset {
        let latest = try replica.latestOffset()
        return isolation == .committed ? min(latest, replica.readableEnd(.committed)) : latest
    }

    private func find(_ timestamp: Int64, from start: Offset = 0, below end: Offset, in log: Log) {
        read(log) { () throws(LogError) in
            try log.findCached(timestamp: timestamp, from: start, below: end)
        }
    }

    package func restartRead() { start() }

    package func readFailed(_ failure: Failure) { complete(.failure(failure)) }

    package func readCompleted(_ found: TimedOffset?, in log: Log) {
        guard case .maxTimestamp = query else {
            return succeed(found?.offset, timestamp: found?.timestamp)
        }
        if maxTimestampSearch.nextLookup != .last { newest = found ?? newest }
        maxTimestampSearch.record(found?.timestamp)
        step()
    }

    private func succeed(_ offset: Offset?, timestamp: Int64? = nil) {
        guard let epoch = replica.leader?.leaderEpoch else {
            return readFailed(replica.unavailable())
        }
        complete(.success(OffsetOutcome(offset: offset, timestamp: timestamp, leaderEpoch: epoch)))
    }

    private func complete(_ result: Result<OffsetOutcome, Failure>) {
        let completion = completion.take()
        completion?(result)
    }
}
