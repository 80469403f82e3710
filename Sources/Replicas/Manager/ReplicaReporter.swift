package import Controller
import Essentials
import Logging
import NIOCore
package import NodeCore

/// Reports replica states to the active controller, resending the newest report on each until it is acknowledged.
package final class ReplicaReporter: @unchecked Sendable {
    // Sendable: mutable state is confined to `eventLoop`.

    typealias State = ReplicaReport.State
    /// `ControllerPeer.reportReplicas`.
    package typealias Send = @Sendable (ReplicaReport) async throws -> [ReplicaReportResult]

    /// The newest report on one replica.
    private struct PendingReport {
        var state: State
        /// The newest epoch of the log, if that is later than the metadata's.
        var logEpoch: LeaderEpoch?
        /// Whether the replica has lost its whole log.
        var isLost: Bool
        var logEnd: LogEnd?
        /// Whether this only offers the log end for an election, and replaces no other kind of report.
        var isCandidacyOnly: Bool
        /// Distinguishes this report from earlier ones on the same replica.
        var number: UInt64
    }

    private let nodeID: NodeID
    private let eventLoop: any EventLoop
    private let brokerEpoch: @Sendable () -> BrokerEpoch
    private let send: Send
    /// Called when the controller has accepted the report of a corrupt replica.
    private let onCorruptionAcknowledged: @Sendable (TopicPartition) -> Void
    private let logger: Logger
    private var pending: [TopicPartition: PendingReport] = [:]
    private var lastNumber: UInt64 = 0
    private var isSending = false
    private var isClosed = false
    /// Whether the last request failed, so that an outage is logged once.
    private var isFailing = false

    /// The limit per request.
    private static let maxReplicas = 10_000
    private static let retryBackoff = TimeAmount.milliseconds(200)

    init(
        nodeID: NodeID, eventLoop: any EventLoop,
        brokerEpoch: @escaping @Sendable () -> BrokerEpoch,
        send: @escaping Send,
        onCorruptionAcknowledged: @escaping @Sendable (TopicPartition) -> Void = { _ in },
        logger: Logger
    ) {
        self.nodeID = nodeID
        self.eventLoop = eventLoop
        self.brokerEpoch = brokerEpoch
        self.send = send
        self.onCorruptionAcknowledged = onCorruptionAcknowledged
        self.logger = logger
    }

    /// Whether no report is pending, ignoring candidacy reports, which are repeated until the broker serves.
    var hasNoPendingReports: Bool {
        eventLoop.preconditionInEventLoop()
        return pending.values.allSatisfy(\.isCandidacyOnly)
    }

    /// Queues a report on a replica, replacing the pending one; callable on any thread.
    ///
    /// - Parameters:
    ///   - logEpoch: the log's newest epoch, if later than the metadata's; carried over to a replacing report.
    ///   - isLost: whether the replica has lost its whole log; carried over likewise.
    ///   - logEnd: the end of the log, if the controller needs it.
    func report(
        _ id: TopicPartition, _ state: State, logEpoch: LeaderEpoch? = nil, isLost: Bool = false,
        logEnd: LogEnd? = nil
    ) {
        eventLoop.execute { [self] in
            guard !isClosed else { return }
            lastNumber += 1
            pending[id] = PendingReport(
                state: state, logEpoch: logEpoch ?? pending[id]?.logEpoch,
                isLost: isLost || pending[id]?.isLost == true, logEnd: logEnd,
                isCandidacyOnly: logEnd != nil && pending[id]?.isCandidacyOnly != false,
                number: lastNumber)
            sendSoon(after: .zero)
        }
    }

    /// Drops the pending report on a removed replica; callable on any thread.
    func forget(_ id: TopicPartition) {
        eventLoop.execute { [self] in pending[id] = nil }
    }

    func close() {
        eventLoop.preconditionInEventLoop()
        isClosed = true
        pending = [:]
    }

    /// Schedules a request, always for a later tick, so that concurrent reports are batched.
    private func sendSoon(after delay: TimeAmount) {
        guard !isSending, !isClosed, !pending.isEmpty else { return }
        isSending = true
        eventLoop.scheduleTask(in: delay) { [self] in sendNow() }
    }

    private func sendNow() {
        let epoch = brokerEpoch()
        guard !isClosed, epoch != .none, !pending.isEmpty else {
            isSending = false
            if epoch == .none { sendSoon(after: Self.retryBackoff) }
            return
        }
        let batch = pending.sorted { $0.value.number < $1.value.number }.prefix(Self.maxReplicas)
        let report = ReplicaReport(
            broker: nodeID, epoch: epoch,
            replicas: batch.map { id, entry in
                ReplicaReport.Replica(
                    id: id, state: entry.state, logEpoch: entry.logEpoch, isLost: entry.isLost,
                    logEnd: entry.logEnd)
            })
        let sent = Dictionary(uniqueKeysWithValues: batch.map { ($0.key, $0.value.number) })
        let response = eventLoop.makePromise(of: [ReplicaReportResult].self)
        response.completeWithTask { [send] in try await send(report) }
        response.futureResult.whenComplete { [self] result in
            isSending = false
            handleResponse(sent, result)
        }
    }

    private func handleResponse(
        _ sent: [TopicPartition: UInt64], _ result: Result<[ReplicaReportResult], any Error>
    ) {
        switch result {
        case .success(let results):
            if isFailing { logger.info("replica reports to the controller succeed again") }
            isFailing = false
            apply(results, to: sent)
            // Sends the reports that were queued meanwhile or omitted from the response.
            let isComplete = sent.keys.allSatisfy { pending[$0]?.number != sent[$0] }
            sendSoon(after: isComplete ? .zero : Self.retryBackoff)
        case .failure(let error):
            if !isFailing {
                logger.warning(
                    "failed to report replica states to the controller; retrying",
                    metadata: ["replicas": "\(pending.count)", "error": "\(error)"])
            }
            isFailing = true
            sendSoon(after: Self.retryBackoff)
        }
    }

    private func apply(_ results: [ReplicaReportResult], to sent: [TopicPartition: UInt64]) {
        for response in results {
            guard let entry = pending[response.id], entry.number == sent[response.id],
                response.error != .notController
            else { continue }
            pending[response.id] = nil
            guard let refusal = response.error else {
                if entry.state == .corrupt { onCorruptionAcknowledged(response.id) }
                continue
            }
            // Most likely the topic was deleted, which the metadata will show.
            logger.info(
                "the controller rejected a replica report",
                metadata: ["partition": "\(response.id)", "error": "\(refusal.name)"])
        }
    }
}
