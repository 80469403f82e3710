import AdminProtos
import Essentials
import NIOCore

/// Direct queries of each node, which work without an active controller.
extension Admin {
    /// Concurrently queries the known nodes, and the nodes that they report.
    ///
    /// - Parameters:
    ///   - limit: How long to wait before a node is considered unreachable.
    ///   - includesBrokers: Whether to also query the brokers that the nodes report.
    /// - Throws: `CLIENT_CLOSED` or `CANCELLED`. Errors of individual nodes are in `ClusterStatus.failures`.
    public func describeNodes(
        timeout limit: Duration = .seconds(1), includesBrokers: Bool = true
    ) async throws(MillraceError) -> ClusterStatus {
        let end = core.now + .init(limit)
        var waiting = try await core.wait { [core] in $0(.success(core.candidates())) }
        var queried: Set<BrokerAddress> = []
        return await withTaskGroup(
            of: (BrokerAddress, Result<NodeReport, MillraceError>).self
        ) { group in
            var status = ClusterStatus()
            while true {
                for address in waiting where queried.insert(address).inserted {
                    group.addTask { (address, await self.report(at: address, until: end)) }
                }
                guard let (address, result) = await group.next() else { return status }
                waiting = []
                switch result {
                case .failure(let error):
                    status.failures[address] = error
                case .success(let report):
                    // A node may have several addresses.
                    let isNew = !status.reports.contains {
                        $0.role == report.role && $0.id == report.id
                    }
                    if isNew { status.reports.append(report) }
                    waiting = report.voters.map(\.address)
                    if includesBrokers {
                        waiting += report.brokers.map {
                            BrokerAddress(host: $0.host, port: $0.port)
                        }
                    }
                }
            }
        }
    }

    private func report(
        at address: BrokerAddress, until end: NIODeadline
    ) async -> Result<NodeReport, MillraceError> {
        do throws(MillraceError) {
            let response: WireDescribeNodeResponse = try await core.callNode(
                address, Self.service + "DescribeNode", WireDescribeNodeRequest(),
                timeout: Duration(end - core.now))
            return .success(NodeReport(response, at: address))
        } catch {
            return .failure(error)
        }
    }
}

extension NodeReport {
    init(_ response: WireDescribeNodeResponse, at address: BrokerAddress) {
        let quorum = response.quorum
        self.init(
            id: response.id, role: NodeDescription.Role(rawValue: response.role) ?? .broker,
            address: address, clusterID: response.clusterID, version: response.version,
            quorumState: quorum.state, leaderEpoch: quorum.leaderEpoch,
            leaderID: quorum.hasLeaderID ? quorum.leaderID : nil,
            lastLeaderID: quorum.hasLastLeaderID ? quorum.lastLeaderID : nil,
            logEndOffset: quorum.logEndOffset, directoryID: quorum.directoryID,
            voters: quorum.voters.map { voter in
                Voter(
                    id: voter.id, directoryID: voter.directoryID.isEmpty ? nil : voter.directoryID,
                    address: BrokerAddress(host: voter.host, port: Int(voter.port)),
                    lastContactMs: voter.hasLastContactMs ? voter.lastContactMs : nil)
            }, brokers: response.brokers.map(NodeDescription.init),
            metadataOffset: response.metadataOffset, problems: response.problems,
            findings: .init(response.findings, problems: response.problems))
    }
}
