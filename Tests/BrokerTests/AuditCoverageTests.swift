import Foundation
import Testing

@testable import RPCServer

@Suite struct AuditCoverageTests {
    /// Read-only methods, and those that producers, consumers and share consumers call in normal operation.
    private static let others = [
        "Broker/", "/Describe", "/List", "/PlanDrain", "/Explain", "/Validate", "/ShowMetadata",
        "/DumpMetadata", "/Join", "/UpdateMember", "/Leave", "/CommitOffsets", "/FetchOffsets",
        "/FindCoordinator", "/Initialize", "/End", "/Acquire", "/Acknowledge",
    ]

    @Test func everyMutatingMethodIsAudited() throws {
        let folder = URL(fileURLWithPath: #filePath + "/../../../Protocols/millrace/v1")
            .standardized
        var methods: Set<String> = []
        for name in try FileManager.default.contentsOfDirectory(atPath: folder.path)
        where name.hasSuffix(".proto") {
            let text = try String(contentsOf: folder.appendingPathComponent(name), encoding: .utf8)
            var service = ""
            for line in text.split(separator: "\n") {
                let words = line.split { $0 == " " || $0 == "(" }
                if words.first == "service" { service = String(words[1]) }
                if words.first == "rpc" { methods.insert("\(service)/\(words[1])") }
            }
        }
        let changes = methods.filter { method in !Self.others.contains { method.contains($0) } }
        #expect(changes == Set(AuditedMethod.all.keys))
    }
}
