import BrokerServices
import Essentials
import Groups
import Metadata
import NIOCore
import NodeCore
import Replicas
import Synchronization

/// Measures the lag of the consumer groups that this broker coordinates.
///
/// End offsets are requested from the partition leaders when metrics are scraped, and the result is cached.
final class GroupLags: Sendable {
    struct Subject: Hashable, Sendable {
        var group: String
        var topic: String
    }

    struct Lag: Sendable {
        var records: Int64 = 0
        /// The age of the oldest unconsumed record.
        var time = Duration.zero
    }

    private struct State {
        var lags: [Subject: Lag] = [:]
        var isMeasuring = false
        var measuredAt: MonotonicTime?
    }

    private let groups: GroupService
    private let partitions: PartitionService
    private let eventLoop: any EventLoop
    private let labelLimiter: MetricLabelLimiter
    // A lock, because scrapes may be concurrent.
    private let state = Mutex(State())

    private static let cacheLifetime = Duration.seconds(10)
    private static let timeout = TimeAmount.seconds(5)
    private static let maxPartitions = 50_000

    /// - Parameter maxGroups: the number of groups with their own label; the rest are aggregated.
    init(
        _ groups: GroupService, partitions: PartitionService, on eventLoop: any EventLoop,
        maxGroups: Int
    ) {
        self.groups = groups
        self.partitions = partitions
        self.eventLoop = eventLoop
        labelLimiter = MetricLabelLimiter(limit: maxGroups)
    }

    func current() async -> [Subject: Lag] {
        let (known, isDue) = state.withLock { state in
            let isFresh =
                state.measuredAt.map { SystemClock.now - $0 < Self.cacheLifetime } ?? false
            let isDue = !isFresh && !state.isMeasuring
            if isDue { state.isMeasuring = true }
            return (state.lags, isDue)
        }
        guard isDue else { return known }
        let lags = await measure()
        state.withLock { $0 = State(lags: lags, measuredAt: SystemClock.now) }
        return lags
    }

    private func measure() async -> [Subject: Lag] {
        let all = await positions()
        var lags: [Subject: Lag] = [:]
        for start in stride(from: 0, to: all.count, by: GroupPosition.batchSize) {
            let some = all[start...].prefix(GroupPosition.batchSize)
            let requests = GroupPosition.requests(for: some.map(\.position))
            let responses = try? await perform {
                [partitions] (call: ServiceCall<[Result<OffsetOutcome, Failure>]>) in
                partitions.performAll(requests, call)
            }
            guard let responses else { continue }
            let results = GroupPosition.lags(
                of: some.map(\.position), from: responses, now: SystemClock.unixMilliseconds)
            for (item, result) in zip(some, results) {
                guard case .success(let lag?) = result else { continue }
                let subject = Subject(
                    group: labelLimiter.label(of: item.group), topic: item.position.name.topic)
                let sum = lags[subject] ?? Lag()
                lags[subject] = Lag(
                    records: sum.records + lag.records, time: max(sum.time, lag.time))
            }
        }
        return lags
    }

    private typealias Position = (group: String, position: GroupPosition)

    /// Returns the positions of all groups whose coordinator is available.
    private func positions() async -> [Position] {
        var positions: [Position] = []
        let image = groups.metadata.current
        for (number, leader) in groups.leaders.enumerated() where leader == groups.local {
            guard let partition = groups.coordinators[Int32(number)] else { continue }
            let remaining = Self.maxPartitions - positions.count
            let found = try? await perform { (call: ServiceCall<[Position]>) in
                partition.read(call) { coordinator in
                    var found: [Position] = []
                    for summary in coordinator.summaries where found.count < remaining {
                        guard let group = coordinator.describe(summary.group) else { continue }
                        found += GroupPosition.all(
                            of: group, committed: coordinator.offsets(of: summary.group), in: image
                        ).map { (summary.group, $0) }
                    }
                    return Array(found.prefix(remaining))
                }
            }
            positions += found ?? []
        }
        return positions
    }

    /// Calls a service with forwarding to partition leaders enabled.
    private func perform<Response: Sendable>(
        _ body: @escaping @Sendable (ServiceCall<Response>) -> Void
    ) async throws -> Response {
        try await withCheckedThrowingContinuation { continuation in
            eventLoop.execute { [self] in
                let call = ServiceCall<Response>(
                    from: .node(self), on: eventLoop, deadline: eventLoop.now + Self.timeout,
                    mayBeForwarded: true
                ) { continuation.resume(with: $0) }
                eventLoop.scheduleTask(in: Self.timeout) {
                    call.fail(Failure(.requestTimedOut, "the request timed out"))
                }
                body(call)
            }
        }
    }
}
