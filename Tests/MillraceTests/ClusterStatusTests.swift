import Testing

@testable internal import Millrace

/// How the cluster's status is derived from the responses of individual nodes.
@Suite struct ClusterStatusTests {
    private func voter(_ id: Int32, lastContactMs: Int64? = nil) -> NodeReport.Voter {
        NodeReport.Voter(
            id: id, directoryID: "d\(id)",
            address: BrokerAddress(host: "c\(id)", port: 9093), lastContactMs: lastContactMs)
    }

    private func report(
        _ id: Int32, _ role: NodeDescription.Role = .controller, directory: String? = nil,
        epoch: Int32 = 3, lastLeader: Int32? = 1, end: Int64 = 10, voters: [NodeReport.Voter]
    ) -> NodeReport {
        NodeReport(
            id: id, role: role, address: BrokerAddress(host: "n\(id)", port: 1), clusterID: "c",
            version: "1", quorumState: "unattached", leaderEpoch: epoch, leaderID: nil,
            lastLeaderID: lastLeader, logEndOffset: end, directoryID: directory ?? "d\(id)",
            voters: voters, brokers: [], metadataOffset: end, problems: [])
    }

    private func status(_ reports: NodeReport...) -> ClusterStatus {
        var status = ClusterStatus()
        status.reports = reports
        return status
    }

    @Test func anElectionNeedsTwoOfThreeVoters() {
        let voters = [voter(1), voter(2), voter(3)]
        let lost = status(report(3, voters: voters), report(9, .broker, voters: voters))
        #expect(lost.liveVoters.map(\.id) == [3])
        #expect(lost.majority == 2 && !lost.canElectLeader)
        #expect(status(report(3, voters: voters), report(2, voters: voters)).canElectLeader)
    }

    @Test func anUnreachableVoterIsUpWhileOthersHaveContactWithIt() {
        let now = [voter(1, lastContactMs: 300), voter(2, lastContactMs: 900), voter(3)]
        #expect(status(report(9, .broker, voters: now)).canElectLeader)
        let before = [voter(1, lastContactMs: 30_000), voter(2, lastContactMs: 900), voter(3)]
        let lost = status(report(9, .broker, voters: before))
        #expect(!lost.canElectLeader)
        #expect(lost.lastContact(with: 1)?.milliseconds == 30_000)
        #expect(lost.lastContact(with: 1)?.reportedBy.id == 9)
        #expect(lost.lastContact(with: 3) == nil)
    }

    @Test func aControllerWithAnotherDirectoryIDIsNotTheSameVoter() {
        let voters = [voter(1, lastContactMs: 100)]
        let status = status(
            report(1, directory: "new", voters: voters), report(9, .broker, voters: voters))
        #expect(status.liveVoters.isEmpty && !status.canElectLeader)
    }

    @Test func theNewestStateWins() {
        let old = report(1, epoch: 2, lastLeader: 1, end: 5, voters: [voter(1)])
        let new = report(
            2, epoch: 4, lastLeader: 3, end: 9, voters: [voter(1), voter(2), voter(3)])
        let status = status(old, new)
        #expect(status.voters.count == 3)
        #expect(status.lastLeader == 3 && status.leaderEpoch == 4)
    }

    @Test func noElectionIsPossibleWithUnknownVoters() {
        #expect(!status(report(9, .broker, voters: [])).canElectLeader)
        #expect(!status().canElectLeader)
    }
}
