package import Controller
import Essentials
import Logging
import NIOCore
package import NodeCore

/// Tells the active controller which replicas can't be used, and which can again.
///
/// The newest report on each replica is kept and sent again, to whichever controller is active, until one has
/// answered.
package final class ReplicaReports: @unchecked Sendable {
    // Sendable: the constants are, and all else is touched on `eventLoop` only.

    typealias State = ReplicaReport.State
    /// `ControllerPeer.reportReplicas`.
    package typealias Send = @Sendable (ReplicaReport) async throws -> [ReplicaReportAnswer]

    /// The newest report on one replica.
    private struct Word {
        var state: State
        /// The newest epoch of the log, if that is later than the metadata's.
        var logEpoch: LeaderEpoch?
        /// Everything that the replica had is gone.
        var isLost: Bool
        var logEnd: LogEnd?
        /// Whether it only tells where the log ends, and takes the place of no other kind of report.
        var isOffer: Bool
        /// Tells this report from an earlier one of the same replica.
        var number: UInt64
    }

    private let nodeID: NodeID
    private let eventLoop: any EventLoop
    private let brokerEpoch: @Sendable () -> BrokerEpoch
    private let send: Send
    /// Called when a controller has taken the report that a replica is damaged.
    private let onDamageKnown: @Sendable (TopicPartition) -> Void
    private let logger: Logger
    private var words: [TopicPartition: Word] = [:]
    private var lastNumber: UInt64 = 0
    private var isSending = false
    private var isClosed = false
    /// The last request failed; kept so that this is logged once.
    private var isUnheard = false

    /// The most in one request.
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

    /// Whether a controller has answered everything, or never will.
    ///
    /// Offers to lead do not count: they are repeated until this broker serves, so that there may always be one.
    var isSettled: Bool {
        eventLoop.preconditionInEventLoop()
        return words.values.allSatisfy(\.isOffer)
    }

    /// Has the controller told of the replica's state, in place of what was to be told before; any thread.
    ///
    /// - Parameters:
    ///   - logEpoch: the newest epoch of the log, if that is later than the metadata's; told whatever else is
    ///     reported later.
    ///   - isLost: everything that the replica had is gone; told whatever else is reported later.
    ///   - logEnd: where its log ends, if the controller has to know.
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

    /// The replica is not this broker's any more; any thread.
    func forget(_ id: TopicPartition) {
        eventLoop.execute { [self] in words[id] = nil }
    }

    func close() {
        eventLoop.preconditionInEventLoop()
        isClosed = true
        words = [:]
    }

    /// Sends in a later turn of the loop even without a pause, so that what is reported at the same time goes in
    /// one request.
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
            if isUnheard { logger.info("the active controller knows which replicas are offline") }
            isUnheard = false
            take(answers, to: sent)
            // Sends what was reported meanwhile, and what the controller left unanswered.
            let isComplete = sent.keys.allSatisfy { words[$0]?.number != sent[$0] }
            sendSoon(after: isComplete ? .zero : Self.retryPause)
        case .failure(let error):
            if !isUnheard {
                logger.warning(
                    "can't tell the controller which replicas are offline, trying again",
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
            // The topic was deleted, most likely, and this broker will hear of it.
            logger.info(
                "the controller does not take a replica's report",
                metadata: ["partition": "\(answer.id)", "error": "\(refusal.name)"])
        }
    }
}
