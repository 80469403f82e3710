import Controller
import Essentials
import HashTreeCollections
import Logging
import NIOCore

/// Load reports and automatic partition balancing.
extension ActiveController {
    /// The pause after planning, as a multiple of the time that planning took.
    private static let backoffFactor = 20

    /// - Returns: whether the broker must send a full report.
    func recordLoad(_ report: LoadReport) throws(Failure) -> Bool {
        eventLoop.preconditionInEventLoop()
        guard let leadership else { throw notController() }
        return try leadership.state.recordLoad(report, now: SystemClock.now)
    }

    /// Reassigns partitions if the load is uneven and no change is pending; called every second.
    ///
    /// Planning runs on another thread, since there may be very many partitions.
    package func balanceLoad() {
        eventLoop.preconditionInEventLoop()
        guard let leadership, !leadership.hasPendingChanges, !leadership.isBalancing,
            let log = log()
        else { return }
        let now = SystemClock.now
        leadership.state.advance(to: log.logEndOffset, epoch: leadership.epoch)
        let problem = leadership.state.balanceProblem(now: now)
        cancelStuckMoves(of: leadership, now: now)
        maintainInternalTopics(of: leadership, now: now)
        guard let problem, now >= leadership.nextBalance else { return }
        leadership.isBalancing = true
        let epoch = leadership.epoch
        Task.detached { [self] in
            let plan = problem.solve()
            let duration = SystemClock.now - now
            eventLoop.execute { [self] in
                // The plan is void if the leadership has changed meanwhile.
                guard let leadership = self.leadership, leadership.epoch == epoch else {
                    return
                }
                leadership.isBalancing = false
                leadership.nextBalance = SystemClock.now + duration * Self.backoffFactor
                start(plan)
            }
        }
    }

    private func start(_ plan: Balancer.Plan) {
        submit { state, now throws(Failure) in
            try state.startPlan(plan, now: now)
        } completion: { [logger] result in
            // A rejected plan is recomputed in a later round.
            guard case .success(let moves) = result, !moves.isEmpty else { return }
            let bytes = moves.reduce(0) { $0 + Double($1.bytes) * Double($1.added.count) }
            let names = moves.prefix(10).map { "\($0.topic)-\($0.partition)" }
            logger.info(
                "reassigning partitions to balance the load",
                metadata: [
                    "reason": "\(plan.reason.map { "\($0)" } ?? "")", "count": "\(moves.count)",
                    "bytes": "\(Int64(min(bytes, 1e18)))",
                    "partitions":
                        "\(names.joined(separator: ", "))\(moves.count > 10 ? " ..." : "")",
                ])
        }
    }

    private func maintainInternalTopics(of leadership: Leadership, now: MonotonicTime) {
        if let result = leadership.state.repairInternalConfigs() {
            logger.warning(
                "internal topics were not compacted; enabling compaction",
                metadata: ["topics": "\(result.reply.joined(separator: ", "))"])
            propose(result)
        } else if let result = leadership.state.growInternalTopics(now: now) {
            logger.info(
                "increasing the replication factor of internal topics",
                metadata: ["partitions": "\(result.reply.count)"])
            propose(result)
        }
    }

    /// Proposes a change without waiting for it; the periodic check repeats it if it is lost.
    private func propose(_ result: ControllerResult<some Sendable>) {
        submit { _, _ in
            result
        } completion: { _ in
        }
    }

    private func cancelStuckMoves(of leadership: Leadership, now: MonotonicTime) {
        guard let result = leadership.state.cancelStuckMoves(now: now) else { return }
        logger.info(
            "cancelling automatic reassignments because a target broker cannot take the replicas",
            metadata: ["count": "\(result.reply.count { $0.failure == nil })"])
        propose(result)
    }
}
