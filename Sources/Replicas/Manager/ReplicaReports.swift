package import Controller
import Essentials
import Logging
import NIOCore
package import NodeCore

/// Reports replica states to the active controller, resending the newest report on each until it is acknowledged.
package final class ReplicaReports: @unchecked Sendable {
    // Sendable: mutable state is confined to `eventLoop`.

    typealias State = ReplicaReport.State
    /// `ControllerPeer.reportReplicas`.
    package typealias Send = @Sendable (ReplicaReport) async throws -> [ReplicaReportAnswer]

    /// The newest report on one replica.
    private struct Word {
        var state: State
        /// The newest epoch of the log, if that is later than the metadata's.
        var logEpoch: LeaderEpoch?
        /// Whether the replica has lost its whole log.
        var isLost: Bool
        var logEnd: LogEnd?
        /// Whether this only offers the log end for an election, and replaces no other kind of report.
        var isOffer: Bool
        /// Distinguishes this report from earlier ones on the same replica.
        var number: UInt64
    }

    private let nodeID: NodeID
    private let eventLoop: any EventLoop
    private let brokerEpoch: @Sendable () -> BrokerEpoch
    private let send: Send
    /// Called when the controller has accepted the report of a corrupt replica.
    private let onDamageKnown: @Sendable (TopicPartition) -> Void
    private let logger: Logger
    private var words: [TopicPartition: Word] = [:]
    private var lastNumber: UInt64 = 0
    private var isSending = false
    private var isClosed = false
    /// Whether the last request failed, so that an outage is logged once.
    private var isUnheard = false

    /// The limit per request.
    private static let maxReplicas = 10_000
    private static let retryPause = TimeAmount.milliseconds(200)

    init(
        nodeID: NodeID, eventLoop: any EventLoop,
        brokerEpoch: @escaping @Sendable () -> BrokerEpoch,
        send: @escaping Send,
        onDamageKnown: @escaping @Sendable (TopicPartition) -> Void = { _ in }, logger: Logger
    ) {
        self.nodeID = nodeID
        self.eventLoop = eventLoop
        self.brokerEpoch = brokerEpoch
        self.send = send
        self.onDamageKnown = onDamageKnown
        self.logger = logger
    }

    /// Whether no report is pending, ignoring offers, which are repeated until the broker serves.
    var isSettled: Bool {
        eventLoop.preconditionInEventLoop()
        return words.values.allSatisfy(\.isOffer)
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
            words[id] = Word(
                state: state, logEpoch: logEpoch ?? words[id]?.logEpoch,
                isLost: isLost || words[id]?.isLost == true, logEnd: logEnd,
                isOffer: logEnd != nil && words[id]?.isOffer != false, number: lastNumber)
            sendSoon(after: .zero)
        }
    }

    /// Drops the pending report on a removed replica; callable on any thread.
    func forget(_ id: TopicPartition) {
        eventLoop.execute { [self] in words[id] = nil }
    }

    func close() {
        eventLoop.preconditionInEventLoop()
        isClosed = true
        words = [:]
    }

    /// Schedules a request, always for a later tick, so that concurrent reports are batched.
    private func sendSoon(after pause: TimeAmount) {
        guard !isSending, !isClosed, !words.isEmpty else { return }
        isSending = true
        eventLoop.scheduleTask(in: pause) { [self] in sendNow() }
    }

    private func sendNow() {
        let epoch = brokerEpoch()
        guard !isClosed, epoch != .none, !words.isEmpty else {
            isSending = false
            if epoch == .none { sendSoon(after: Self.retryPause) }
            return
        }
        let batch = words.sorted { $0.value.number < $1.value.number }.prefix(Self.maxReplicas)
        let report = ReplicaReport(
            broker: nodeID, epoch: epoch,
            replicas: batch.map { id, word in
                ReplicaReport.Replica(
                    id: id, state: word.state, logEpoch: word.logEpoch, isLost: word.isLost,
                    logEnd: word.logEnd)
            })
        let sent = Dictionary(uniqueKeysWithValues: batch.map { ($0.key, $0.value.number) })
        let answer = eventLoop.makePromise(of: [ReplicaReportAnswer].self)
        answer.completeWithTask { [send] in try await send(report) }
        answer.futureResult.whenComplete { [self] result in
            isSending = false
            answered(sent, result)
        }
    }

    private func answered(
        _ sent: [TopicPartition: UInt64], _ result: Result<[ReplicaReportAnswer], any Error>
    ) {
        switch result {
        case .success(let answers):
            if isUnheard { logger.info("replica reports to the controller succeed again") }
            isUnheard = false
            take(answers, to: sent)
            // Sends the reports that were queued meanwhile or omitted from the response.
            let isComplete = sent.keys.allSatisfy { words[$0]?.number != sent[$0] }
            sendSoon(after: isComplete ? .zero : Self.retryPause)
        case .failure(let error):
            if !isUnheard {
                logger.warning(
                    "failed to report replica states to the controller; retrying",
                    metadata: ["replicas": "\(words.count)", "error": "\(error)"])
            }
            isUnheard = true
            sendSoon(after: Self.retryPause)
        }
    }

    private func take(_ answers: [ReplicaReportAnswer], to sent: [TopicPartition: UInt64]) {
        for answer in answers {
            guard let word = words[answer.id], word.number == sent[answer.id],
                answer.refusal != .notController
            else { continue }
            words[answer.id] = nil
            guard let refusal = answer.refusal else {
                if word.state == .damaged { onDamageKnown(answer.id) }
                continue
            }
            // Most likely the topic was deleted, which the metadata will show.
            logger.info(
                "the controller rejected a replica report",
                metadata: ["partition": "\(answer.id)", "error": "\(refusal.name)"])
        }
    }
}
