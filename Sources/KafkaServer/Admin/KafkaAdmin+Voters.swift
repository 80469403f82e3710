import Access
import AdminProtos
import Configuration
import Essentials
import KafkaWire
import NodeCore

/// `AddRaftVoter` and `RemoveRaftVoter` (KIP-853).
extension KafkaAdmin {
    func addRaftVoter(
        _ request: Kafka.AddRaftVoter.Request, _ context: KafkaContext
    ) async -> Kafka.AddRaftVoter.Response {
        do throws(Failure) {
            try authorizeVoterChange(inCluster: request.clusterID, of: context.caller)
            let listener = try quorumListener(among: request.listeners)
            var wire = WireAddVoterRequest()
            wire.id = request.voterID
            wire.directoryID = request.voterDirectoryID.description
            wire.host = listener.host
            wire.port = Int32(listener.port)
            try await checkIsNew(wire, for: context.caller)
            let timeout = Duration.milliseconds(request.timeoutMilliseconds)
            let _: WireAddVoterResponse = try await sendToController(
                "Quorum/AddVoter", wire, for: context.caller,
                timeout: timeout > .zero ? min(timeout, .maxRequestWait) : Self.controllerTimeout)
            return .init()
        } catch {
            return .init(error: error.kafkaCode, errorMessage: error.message)
        }
    }

    func removeRaftVoter(
        _ request: Kafka.RemoveRaftVoter.Request, _ context: KafkaContext
    ) async -> Kafka.RemoveRaftVoter.Response {
        do throws(Failure) {
            try authorizeVoterChange(inCluster: request.clusterID, of: context.caller)
            var wire = WireRemoveVoterRequest()
            wire.id = request.voterID
            wire.directoryID = request.voterDirectoryID.description
            let _: WireRemoveVoterResponse = try await sendToController(
                "Quorum/RemoveVoter", wire, for: context.caller)
            return .init()
        } catch {
            return .init(error: error.kafkaCode, errorMessage: error.message)
        }
    }

    private func authorizeVoterChange(inCluster id: String?, of caller: Caller) throws(Failure) {
        try services.cluster.authorize(.alterCluster, of: caller)
        guard let id, id != services.clusterID else { return }
        throw Failure(
            .inconsistentClusterID,
            "this is cluster \(services.clusterID), not '\(id.truncated)'; check the bootstrap address"
        )
    }

    /// Reports a repeated addition as Kafka does; `Quorum/AddVoter` itself is idempotent.
    private func checkIsNew(_ voter: WireAddVoterRequest, for caller: Caller) async throws(Failure)
    {
        let quorum: WireDescribeQuorumResponse = try await sendToController(
            "Quorum/DescribeQuorum", WireDescribeQuorumRequest(), for: caller, as: .alterCluster)
        if quorum.voters.contains(where: {
            $0.id == voter.id && $0.directoryID == voter.directoryID
        }) {
            throw Failure(.duplicateVoter, "controller \(voter.id) is a voter already")
        }
    }

    /// Chooses the listener on which the other voters reach a new one; a voter has one address.
    private func quorumListener(
        among listeners: [Kafka.AddRaftVoter.Request.Listener]
    ) throws(Failure) -> Kafka.AddRaftVoter.Request.Listener {
        if listeners.count == 1 { return listeners[0] }
        // A broker does not know the name of the controllers' listener, so it tries the customary one first.
        let names =
            (configuration.role == .broker ? ["CONTROLLER"] : []) + [configuration.nodeListenerName]
        for name in names {
            if let listener = listeners.first(where: { $0.name == name }) { return listener }
        }
        throw Failure(
            .invalidRequest,
            "list exactly one listener: the one on which controllers connect to each other")
    }
}

extension Kafka.AddRaftVoter: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let addresses = request.listeners.prefix(8).map { " \($0.host.truncated):\($0.port)" }
        audit.record(
            "voter:\(request.voterID)",
            "directory \(request.voterDirectoryID) at" + addresses.joined(),
            errors: [response?.error])
    }
}

extension Kafka.RemoveRaftVoter: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        audit.record(
            "voter:\(request.voterID)", "directory \(request.voterDirectoryID)",
            errors: [response?.error])
    }
}
