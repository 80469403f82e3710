import Foundation
import Testing

extension ClusterTests {
    /// What an operator sees when the quorum has no leader.
    @Suite struct LostQuorumTests {
        private struct Status: Decodable {
            struct Voter: Decodable {
                var id: Int
                var state: String?
            }

            var clusterId: String
            var leaderId: Int?
            var lastLeaderId: Int?
            var votersUp: Int?
            var votersNeeded: Int?
            var voters: [Voter]
        }

        @Test func withoutAMajorityTheStatusShowsLastKnownStateAndNextSteps() async throws {
            try await Cluster.with(controllers: 3, brokers: 2) { cluster in
                try await cluster.millrace("topic", "create", "t")
                let healthy = try await cluster.quorum()
                let dead = [
                    healthy.leaderId, healthy.voters.map(\.id).first { $0 != healthy.leaderId },
                ]
                .compactMap { $0 }.sorted()
                let living = try #require(healthy.voters.map(\.id).first { !dead.contains($0) })
                try await cluster.kill(dead[0])
                try await cluster.kill(dead[1])

                let status = try await cluster.attempt("quorum", "status")
                #expect(status.exitCode == 1)
                #expect(status.output.contains("Leader id:        none"), "\(status.output)")
                for id in dead {
                    #expect(status.errors.contains("\(id) at 127.0.0.1"), "\(status.errors)")
                }
                #expect(status.errors.contains("1 of 3 voters"), "\(status.errors)")
                #expect(!status.errors.contains("no broker is reachable"), "\(status.errors)")

                let json = try await cluster.attempt("quorum", "status", "--output", "json")
                #expect(json.exitCode == 1)
                let known = try JSONDecoder().decode(Status.self, from: Data(json.output.utf8))
                #expect(known.clusterId == healthy.clusterId && known.leaderId == nil)
                #expect(known.votersUp == 1 && known.votersNeeded == 2)
                for voter in known.voters {
                    #expect((voter.state == "unreachable") == (voter.id != living), "\(voter)")
                }

                let nodes = try await cluster.attempt("cluster")
                #expect(nodes.exitCode == 1)
                let lines = nodes.output.split(separator: "\n").map(String.init)
                for id in dead {
                    #expect(
                        lines.contains { $0.contains("\(id)") && $0.contains("unreachable") },
                        "\(nodes.output)")
                }
                #expect(
                    lines.filter { $0.contains(" serving ") && $0.contains(" broker  ") }.count == 2
                )

                // One restarted voter restores the majority; the other is still reported as down.
                try cluster.restart(dead[0])
                try await cluster.awaitRestarted(dead[0])
                try await eventually("the quorum is back") {
                    try await cluster.attempt("quorum", "status").exitCode == 0
                }
                let after = try await cluster.millrace("cluster")
                #expect(
                    after.split(separator: "\n").contains {
                        $0.contains("\(dead[1])") && $0.contains("unreachable")
                    }, "\(after)")
                try cluster.restart(dead[1])
                try await cluster.awaitRestarted(dead[1])
            }
        }
    }
}
