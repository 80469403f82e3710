import Controller
import Essentials
import HashTreeCollections
import Logging
import Metadata
import NIOCore

/// What brokers tell of their load, and the partitions that move because of it.
extension ActiveController {
    /// After a look at the load the next one waits for so many times as long as that took.
    private static let restFactor = 20

    /// - Returns: whether the broker has to tell everything.
    func takeLoad(_ report: LoadReport) throws(Failure) -> Bool {
        eventLoop.preconditionInEventLoop()
        guard let leadership else { throw notController() }
        return try leadership.state.takeLoad(report, now: SystemClock.now)
    }

    /// Moves partitions where the load is uneven and nothing else is going on; called every second.
    ///
    /// What to move is worked out on another thread, as there may be very many partitions.
    package func balanceLoad() {
        eventLoop.preconditionInEventLoop()
        guard let leadership, !leadership.isDeciding, !leadership.isBalancing, let log = log()
        else { return }
        let now = SystemClock.now
        leadership.state.advance(to: log.logEndOffset, epoch: leadership.epoch)
        let problem = leadership.state.balanceProblem(now: now)
        giveUpMoves(of: leadership, now: now)
        maintainInternalTopics(of: leadership, now: now)
        guard let problem, now >= leadership.nextBalance else { return }
        leadership.isBalancing = true
        let epoch = leadership.epoch
        Task.detached { [self] in
            let plan = problem.solve()
            let duration = SystemClock.now - now
            eventLoop.execute { [self] in
                // Another leadership knows nothing of this plan.
                guard let leadership = self.leadership, leadership.epoch == epoch else {
                    return
                }
                leadership.isBalancing = false
                leadership.nextBalance = SystemClock.now + duration * Self.restFactor
                begin(plan)
            }
        }
    }

    private func begin(_ plan: Balancer.Plan) {
        submit { state, now throws(Failure) in
            try state.begin(plan, now: now)
        } completion: { [logger] result in
            // A plan that is refused is worked out again in a later round.
            guard case .success(let moves) = result, !moves.isEmpty else { return }
            let bytes = moves.reduce(0) { $0 + Double($1.bytes) * Double($1.added.count) }
            let names = moves.prefix(10).map { "\($0.topic)-\($0.partition)" }
            logger.info(
                "partitions move to even out the load",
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
                "internal topics were not compacted, and are from now on",
                metadata: ["topics": "\(result.reply.joined(separator: ", "))"])
            propose(result)
        } else if let result = leadership.state.growInternalTopics(now: now) {
            logger.info(
                "internal topics get more replicas",
                metadata: ["partitions": "\(result.reply.count)"])
            propose(result)
        }
    }

    /// For a decision that is made again if it gets lost.
    private func propose(_ result: ControllerResult<some Sendable>) {
        submit { _, _ in
            result
        } completion: { _ in
        }
    }

    private func giveUpMoves(of leadership: Leadership, now: MonotonicTime) {
        guard let result = leadership.state.giveUpMoves(now: now) else { return }
        logger.info(
            "partitions stay where they were, as a broker that was to get them can't take them",
            metadata: ["count": "\(result.reply.count { $0.refusal == nil })"])
        propose(result)
    }
}
