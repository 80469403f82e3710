import Foundation
import Testing

extension ClusterTests {
    /// Clusters with TLS, users, ACLs and quotas, tested with third-party clients.
    @Suite(.enabled(if: RunningProcess.python != nil)) struct SecurityTests {
        /// Each argument names a function in `Security/scenarios.py`, which starts its own cluster.
        @Test(arguments: [
            "old_versions_and_rejections_match_kafka",
            "nothing_is_served_that_is_not_allowed",
            "every_way_to_sign_in_works_until_it_is_taken_away",
            "controllers_serve_kafka_admin_clients", "kafka_admin_clients_manage_quotas",
            "kafka_admin_clients_reconfigure_brokers",
            "a_hidden_share_group_is_not_deleted_by_a_retry",
            "rules_decide_and_denials_explain", "quotas_slow_and_say_whose_they_are",
            "limits_count_against_the_client_of_a_forwarded_request",
            "new_certificates_and_restarts_cost_no_record", "denials_can_be_logged_only",
            "what_waits_ends_with_its_access", "kafka_configuration_files_keep_their_protections",
            "identities_are_exact_and_failures_are_audited",
        ])
        func scenario(_ name: String) async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
                .appendingPathComponent("Security/scenarios.py").path
            let process = try RunningProcess(
                unblocked: try #require(RunningProcess.python),
                [script, Cluster.binary, directory.path, name], in: directory)
            let result = try await process.wait(within: .seconds(240))
            #expect(result.exitCode == 0, "\(result.output) \(result.errors.suffix(6_000))")
        }
    }
}
