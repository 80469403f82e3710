import Access
import Coordination
package import Essentials
package import Groups
import HashTreeCollections
import Metadata
import NIOCore
package import NodeCore
import Replicas
package import Transactions

/// An operation on a transactional id, for authorization (X6).
package enum TransactionOperation: Sendable {
    /// Initializes a producer, adds to its transaction, or ends it.
    case write(id: String)
    /// Commits offsets in a transaction; the whole request is denied if one of `topics` is.
    case commitOffsets(id: String, group: String, topics: [String] = [])
    /// Adds or verifies the partitions of any producer's transaction, as Kafka's brokers do (KIP-890).
    case actAsBroker
    /// Describes a transaction, or finds its coordinator.
    case describe(id: String)
    /// Aborts a transaction that is identified by one of its partitions, and not by its transactional id.
    case abortInPartition
}

/// Serves transactional producers; methods must be called on the caller's event loop.
package final class TransactionService: Sendable {
    package let coordinators: Coordinators<CoordinatedTransactions>
    private let authorizer: Authorizer
    private let groups: Coordinators<CoordinatedGroups>
    private let producerIDs: ProducerIDs
    private let peers: any TransactionPeers

    package init(
        coordinators: Coordinators<CoordinatedTransactions>,
        groups: Coordinators<CoordinatedGroups>,
        producerIDs: ProducerIDs, peers: any TransactionPeers, authorizer: Authorizer
    ) {
        self.coordinators = coordinators
        self.groups = groups
        self.producerIDs = producerIDs
        self.peers = peers
        self.authorizer = authorizer
    }

    // MARK: Authorization

    package func authorize(_ operation: TransactionOperation, of caller: Caller) throws(Failure) {
        switch operation {
        case .write(let id):
            try authorizer.require(.write, .transactionalID(id), of: caller)
        case .commitOffsets(let id, let group, let topics):
            try authorize(.write(id: id), of: caller)
            try authorizer.require(
                GroupAccess(.consume, group, topics: topics), in: groups.metadata.current,
                of: caller)
        case .actAsBroker:
            try authorizer.require(.clusterAction, .cluster, of: caller)
        case .describe(let id):
            try authorizer.require(.describe, .transactionalID(id), of: caller)
        case .abortInPartition:
            // As in Kafka, either permission is enough.
            let hasClusterAction =
                !authorizer.allows(.alter, .cluster, to: caller)
                && authorizer.allows(.clusterAction, .cluster, to: caller)
            try authorizer.require(hasClusterAction ? .clusterAction : .alter, .cluster, of: caller)
        }
    }

    /// Returns the error that `authorize` would throw.
    func denial(_ operation: TransactionOperation, of caller: Caller) -> Failure? {
        do throws(Failure) {
            try authorize(operation, of: caller)
            return nil
        } catch {
            return error
        }
    }

    package func visibility(for caller: Caller) -> Visibility {
        Visibility(authorizer, for: caller)
    }

    // MARK: For clients

    /// Returns the id for a new idempotent producer without transactions; on any thread.
    package func newProducerID(for caller: Caller) async throws -> Int64 {
        try authorizer.requireProducerID(of: caller)
        return try await producerIDs.next()
    }

    /// Responds with the state of a transactional id, if this broker coordinates it.
    package func describe(_ id: String, _ call: ServiceCall<Transaction>) {
        if let denial = denial(.describe(id: id), of: call.caller) { return call.fail(denial) }
        coordinators.serve(id, call) { state in
            state.log.respond(call) { () throws(Failure) in
                guard let transaction = state.coordinator.transactions[id] else {
                    throw Failure(.transactionalIDNotFound, "there is no transactional id '\(id)'")
                }
                return transaction
            }
        }
    }

    /// Adds a group to the transaction, so that the producer can commit offsets for it.
    package func add(
        group: String, by producer: ProducerEpoch, for id: String,
        _ call: ServiceCall<TransactionResponse>
    ) {
        do throws(Failure) {
            try authorize(.commitOffsets(id: id, group: group), of: call.caller)
            try checkGroupName(group)
            perform(.add([.group(group)], by: producer), for: id, call)
        } catch {
            call.fail(error)
        }
    }

    /// Serves the request if this broker is the coordinator, and otherwise fails it with `NOT_COORDINATOR`.
    package func perform(
        _ request: TransactionRequest, for id: String, asBroker: Bool = false,
        _ call: ServiceCall<TransactionResponse>
    ) {
        if let denial = denial(asBroker ? .actAsBroker : .write(id: id), of: call.caller) {
            return call.fail(denial)
        }
        coordinators.serve(id, call) { state throws(Failure) in
            try state.perform(request, for: id, call)
        }
    }

    package func initialize(
        _ id: String, timeout: Duration, resuming producer: ProducerEpoch?,
        _ call: ServiceCall<TransactionResponse>
    ) {
        withSpareProducerID(for: id, call) { [self] spare in
            perform(
                .initialize(timeout: timeout, resuming: producer, spareProducerID: spare), for: id,
                call)
        }
    }

    /// Commits or aborts, and responds with the producer's next epoch.
    package func end(
        _ id: String, commits: Bool, by producer: ProducerEpoch,
        _ call: ServiceCall<TransactionResponse>
    ) {
        guard producer.isExhausted else {
            return perform(
                .end(commits: commits, by: producer, spareProducerID: nil), for: id, call)
        }
        withSpareProducerID(for: id, call) { [self] spare in
            perform(.end(commits: commits, by: producer, spareProducerID: spare), for: id, call)
        }
    }

    private func withSpareProducerID(
        for id: String, _ call: ServiceCall<TransactionResponse>, _ next: @escaping (Int64) -> Void
    ) {
        if let denial = denial(.write(id: id), of: call.caller) { return call.fail(denial) }
        let spare: ServiceCall<Int64> = call.chainedCall { next($0) }
        Task {
            do {
                spare.succeed(try await producerIDs.next())
            } catch {
                spare.fail(Failure(error))
            }
        }
    }

    // MARK: For participants

    /// Asks the coordinator for the number of the open transaction that includes the entry's participant.
    ///
    /// - Parameter adds: whether to add the participant, starting a transaction if necessary.
    package func addOrVerifyParticipant(
        _ entry: TransactionVerificationCache.Entry, adds: Bool, _ call: ServiceCall<Int64>
    ) {
        let request: TransactionRequest =
            adds
            ? .add([entry.participant], by: entry.producer)
            : .verify(entry.participant, by: entry.producer)
        coordinators.serve(entry.transactionalID, call) { state throws(Failure) in
            try state.perform(request, for: entry.transactionalID, call.converting { $0.number })
        } ifRemote: { [peers] broker, call in
            peers.addOrVerifyParticipant(entry, adds: adds, at: broker, call)
        }
    }

    /// Performs `TransactionRequest.fence` for a producer whose transactional id is unknown.
    ///
    /// Every coordinator must respond. Each is addressed by its partition, so a leader change cannot hide one.
    func fence(_ producer: ProducerEpoch, abortsOngoing: Bool, _ call: ServiceCall<Void>) {
        let leaders = coordinators.leaders
        let brokers = coordinators.metadata.current.brokers
        let all: ServiceCall<[Result<Void, Failure>]> = call.converting { results throws(Failure) in
            for result in results { try result.get() }
        }
        all.performParts(count: leaders.count) { [self] index, part in
            let number = Int32(index)
            guard let leader = leaders[index], let broker = brokers[leader] else {
                return part.fail(
                    Failure(
                        .coordinatorNotAvailable,
                        "\(CoordinatedTransactions.topic)-\(number) has no leader; retry when one of its replicas is online"
                    ))
            }
            if leader == coordinators.local {
                fence(producer, abortsOngoing: abortsOngoing, in: number, part)
            } else {
                peers.fence(producer, abortsOngoing: abortsOngoing, in: number, at: broker, part)
            }
        }
    }

    /// Fences a producer in one partition of `__transaction_state`, which this broker must lead.
    package func fence(
        _ producer: ProducerEpoch, abortsOngoing: Bool, in partition: Int32,
        _ call: ServiceCall<Void>
    ) {
        guard let coordinator = coordinators[partition] else {
            return call.fail(
                Failure(.notCoordinator, "a transaction coordinator has moved; retry shortly"))
        }
        coordinator.serve(call) { state throws(Failure) in
            try state.fence(producer, abortsOngoing: abortsOngoing, call)
        }
    }

    /// Commits offsets in a transaction; fails with `NOT_COORDINATOR` unless this broker coordinates their group.
    package func commit(
        _ request: OffsetCommitRequest, by producer: ProducerEpoch, of id: String, adds: Bool,
        _ call: ServiceCall<GroupResponse>
    ) {
        if let denial = denial(.commitOffsets(id: id, group: request.group), of: call.caller) {
            return call.fail(denial)
        }
        let entry = TransactionVerificationCache.Entry(
            transactionalID: id, producer: producer, participant: .group(request.group))
        groups.serve(request.group, call) { [self] groups throws(Failure) in
            try checkGroupName(request.group)
            let log = groups.log
            groups.verificationQueue.admit(entry) { completion in
                self.addOrVerifyParticipant(
                    entry, adds: adds,
                    ServiceCall(node: self, on: log.replica.eventLoop, completion))
            } then: { result in
                do throws(Failure) {
                    let number = try result.mapError(\.forGroupClient).get()
                    guard !log.hasEnded else {
                        throw Failure(
                            .notCoordinator, "the group's coordinator has changed; retry")
                    }
                    try groups.perform(call) {
                        .commitInTransaction(request, producerID: producer.id, number: number, $0)
                    }
                    log.afterStep?()
                } catch {
                    call.fail(error)
                }
            }
        }
    }
}

extension Failure {
    /// Translates a transaction coordinator's error for a client that called a group coordinator.
    fileprivate var forGroupClient: Failure {
        guard isRetriable || code == nil else { return self }
        return Failure(
            .coordinatorLoadInProgress, "the transaction cannot be verified now: \(message)")
    }
}
