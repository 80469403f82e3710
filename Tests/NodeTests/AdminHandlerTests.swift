import Foundation
import Testing

@testable import ControllerServer
@testable import NodeCore

/// Compares the forwarded admin methods with the .proto files.
@Suite struct AdminHandlerTests {
    @Test func everyMethodOfTheContractIsServedOrForwarded() throws {
        let root = URL(fileURLWithPath: #filePath)
            .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
        var paths: [String] = []
        for (file, service) in [("admin", "Admin"), ("quorum", "Quorum"), ("access", "Access")] {
            let text = try String(
                contentsOf: root.appending(path: "Protocols/millrace/v1/\(file).proto"),
                encoding: .utf8)
            for line in text.split(separator: "\n") {
                let words = line.split { $0 == " " || $0 == "(" }
                guard words.first == "rpc", words.count > 1 else { continue }
                // Nodes serve these themselves.
                let own = [
                    "DeleteRecords", "DescribeLogDirs", "AlterReplicaLogDirs", "UseStrayLog",
                    "DeleteStrayLogs", "DescribeNode", "ExplainAccess", "DescribeUsage",
                    "DescribeHealth", "DescribeDenials", "DescribeCaller",
                ]
                if own.contains(String(words[1])) { continue }
                paths.append("/millrace.v1.\(service)/\(words[1])")
            }
        }
        #expect(paths.count > 10)
        #expect(AdminHandler.methods.map(\.path).sorted() == paths.sorted())
        for path in paths {
            if case .clients = MethodAccess.of(path) { continue }
            Issue.record("MethodAccess does not let clients call \(path)")
        }
    }
}
