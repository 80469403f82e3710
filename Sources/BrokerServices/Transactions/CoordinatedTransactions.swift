import Configuration
package import Coordination
package import Essentials
import Logging
import Metadata
import NodeCore
import Replicas
package import Transactions

/// Drives the transaction coordinator of one partition of `__transaction_state` during one leader epoch.
package final class CoordinatedTransactions: CoordinatedState {
    package static let topic = InternalTopics.transactionState
    package static let subject = "the transactional id"

    package let log: CoordinatorLog
    package private(set) var coordinator: TransactionCoordinator
    private let route: MarkerRoute
    private let calls = CoordinatorCalls<TransactionResponse>()

    init(_ log: CoordinatorLog, node: NodeConfiguration, route: MarkerRoute) {
        self.log = log
        self.route = route
        var settings = TransactionSettings()
        settings.maxTimeout = node.transactionMaxTimeout
        settings.expiration = node.transactionalIDExpiration
        coordinator = TransactionCoordinator(
            settings: settings, quota: log.limits.transactionalIDs,
            transactionQuota: log.limits.openTransactions)
    }

    package func replay(_ record: StoredRecord) throws(Failure) { try coordinator.replay(record) }
    package func finishLoading() { apply(coordinator.finishLoading(at: log.time)) }
    package var nextDeadline: MonotonicTime? { coordinator.nextDeadline }
    package func tick() { apply(coordinator.tick(at: log.time)) }

    package func end(_ error: Failure) {
        coordinator.close()
        calls.end(error)
    }

    /// Throws if the log is not writable or too many calls are pending.
    func perform(
        _ request: TransactionRequest, for id: String, _ call: ServiceCall<TransactionResponse>
    ) throws(Failure) {
        try log.checkWritable()
        let number = try calls.add(call)
        // T9: no record enters a partition outside its transaction. Within one producer epoch, only this check stops a
        // coordinator that has just been replaced from verifying a write.
        if case .verify = request { log.confirmLeadership() }
        apply(
            coordinator.perform(request, for: id, by: call.caller.principal, number, at: log.time))
    }

    /// Performs `TransactionRequest.fence` if one of this coordinator's transactional ids has the producer.
    func fence(
        _ producer: ProducerEpoch, abortsOngoing: Bool, _ call: ServiceCall<Void>
    ) throws(Failure) {
        try log.checkWritable()
        // T7: a coordinator that has just been replaced does not know the transactions of its successor.
        log.confirmLeadership()
        guard let id = coordinator.transactionalID(ofProducer: producer.id) else {
            return log.respond(call) { () throws(Failure) in }
        }
        try perform(
            .fence(producer, abortsOngoing: abortsOngoing), for: id, call.converting { _ in })
    }

    private func apply(_ output: TransactionOutput) {
        log.add(output.records)
        calls.respond(output.responses, after: log)
        guard !output.markers.isEmpty else { return }
        // T6: no marker before the decision is committed.
        log.afterCommit { [self, all = output.markers] in
            for markers in all { write(markers) }
        } onFailure: { _ in
        }
    }

    private func write(_ markers: Markers) {
        var missing = markers.participants.count + 1
        let written = { [self] in
            missing -= 1
            guard missing == 0 else { return }
            apply(
                coordinator.markersWritten(
                    of: markers.transactionalID, number: markers.number, at: log.time))
        }
        for participant in markers.participants {
            let marker = Marker(
                participant: participant, decision: markers.decision, number: markers.number,
                coordinatorEpoch: log.epoch.rawValue)
            write(marker, of: markers.transactionalID, failures: 0, then: written)
        }
        // This runs asynchronously, and also completes a transaction that has no participants.
        log.schedule(after: .zero, written)
    }

    /// Retries for as long as this broker is the coordinator (T7: every participant gets the outcome).
    private func write(
        _ marker: Marker, of id: String, failures: Int, then done: @escaping () -> Void
    ) {
        route.write(
            marker,
            log.makeCall { [self] result in
                guard case .failure(let error) = result else { return done() }
                if failures == 20 {
                    log.replica.environment.logger.warning(
                        "failed to write a transaction marker; retrying",
                        metadata: ["transactionalID": "\(id)", "error": "\(error)"])
                }
                let backoff = Backoff(initial: .milliseconds(5), limit: .milliseconds(640))
                log.schedule(after: backoff.delay(after: failures + 1)) { [self] in
                    write(marker, of: id, failures: failures + 1, then: done)
                }
            })
    }
}
