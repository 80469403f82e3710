import Foundation
import Testing

extension ClusterTests {
    /// Inflates every string and list of every request, and compares its cost with its size (X3, X4).
    @Suite(.enabled(if: RunningProcess.python != nil)) struct AmplificationTests {
        @Test func theCostOfEveryRequestIsBoundedByItsSize() async throws {
            let directory = try Cluster.temporaryDirectory()
            defer { try? FileManager.default.removeItem(at: directory) }
            let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
                .appendingPathComponent("Security/amplification.py").path
            let process = try RunningProcess(
                unblocked: try #require(RunningProcess.python),
                [script, Cluster.binary, directory.path], in: directory)
            let result = try await process.wait(within: .seconds(3_600))
            #expect(result.exitCode == 0, "\(result.errors.suffix(6_000))")
        }
    }
}
