package import Controller
package import Essentials
import Logging
import NIOCore
package import Replication
import Synchronization

/// Sends the leaders' ISR proposals to the active controller, batching them while a request is in flight.
package final class AlterPartitionManager: Sendable {
    /// `ControllerPeer.alterPartition`.
    package typealias Send =
        @Sendable (AlterPartitionRequest) async throws -> [TopicPartition: ISRProposalOutcome]

    private struct Waiting: Sendable {
        var proposal: ISRProposal
        var replica: Replica
    }

    private struct State {
        var waiting: [Waiting] = []
        var isSending = false
    }

    private let nodeID: NodeID
    private let brokerEpoch: @Sendable () -> BrokerEpoch
    private let send: Send
    private let logger: Logger
    // Locked, because replicas on any event loop propose.
    private let state = Mutex(State())

    init(
        nodeID: NodeID, brokerEpoch: @escaping @Sendable () -> BrokerEpoch, send: @escaping Send,
        logger: Logger
    ) {
        self.nodeID = nodeID
        self.brokerEpoch = brokerEpoch
        self.send = send
        self.logger = logger
    }

    func send(_ proposal: ISRProposal, of replica: Replica) {
        logger.debug(
            "proposing an ISR",
            metadata: [
                "partition": "\(replica.name)", "isr": "\(proposal.isr.map(\.id))",
                "epoch": "\(proposal.leaderEpoch)",
            ])
        let isFirst = state.withLock { state in
            state.waiting.append(Waiting(proposal: proposal, replica: replica))
            defer { state.isSending = true }
            return !state.isSending
        }
        guard isFirst else { return }
        Task { await sendAll() }
    }

    private func sendAll() async {
        while true {
            let batch = state.withLock { state -> [Waiting] in
                defer { state.waiting = [] }
                if state.waiting.isEmpty { state.isSending = false }
                return state.waiting
            }
            guard !batch.isEmpty else { return }
            await send(batch)
        }
    }

    private func send(_ batch: [Waiting]) async {
        // One log line per batch, because a broker restart causes thousands of proposals.
        logger.info(
            "proposing ISRs",
            metadata: [
                "count": "\(batch.count)", "first": "\(batch[0].replica.name)",
                "isr": "\(batch[0].proposal.isr.map(\.id))",
            ])
        let request = AlterPartitionRequest(
            broker: nodeID, epoch: brokerEpoch(),
            changes: batch.map { .init($0.proposal, of: $0.replica.id) })
        let outcomes: [TopicPartition: ISRProposalOutcome]
        var defaultOutcome = ISRProposalOutcome.unknown
        do {
            outcomes = try await send(request)
        } catch {
            logger.info("ISR proposal failed", metadata: ["error": "\(error)"])
            outcomes = [:]
            // P12: after any other failure the outcome is unknown, so the leader keeps the larger ISR.
            if let error = error as? Failure, error.isUnprocessed || error.isConnectionRefused {
                defaultOutcome = .refused
            }
        }
        for waiting in batch {
            let outcome = outcomes[waiting.replica.id] ?? defaultOutcome
            waiting.replica.eventLoop.execute {
                waiting.replica.proposalCompleted(
                    attempt: waiting.proposal.attempt, leaderEpoch: waiting.proposal.leaderEpoch,
                    outcome)
            }
        }
    }
}

extension AlterPartitionRequest.Change {
    fileprivate init(_ proposal: ISRProposal, of id: TopicPartition) {
        self.init(
            id: id, leaderEpoch: proposal.leaderEpoch, partitionEpoch: proposal.partitionEpoch,
            isr: proposal.isr.map {
                AlterPartitionRequest.Member(broker: $0.id, epoch: $0.brokerEpoch)
            })
    }
}
