import Configuration
import Essentials
import Foundation
import NIOCore
import RPC
import Testing

@testable import NodeCore
@testable import RPCServer

@Suite final class AuditFileTests: Sendable {
    private let directory = NSTemporaryDirectory() + "audit-\(UniqueID.random())"
    private var path: String { directory + "/audit.log" }

    init() throws { try createDirectory() }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func createDirectory() throws {
        try FileManager.default.createDirectory(
            atPath: directory, withIntermediateDirectories: true)
    }

    private func open(maxBytes: Int = 0) throws -> AuditFile {
        var configuration = NodeConfiguration(nodeID: 1)
        (configuration.auditLogFile, configuration.auditLogMaxBytes) = (path, maxBytes)
        let file = try #require(AuditFile(configuration))
        try file.create()
        return file
    }

    private func caller(_ user: String = "alice") -> Caller {
        Caller(
            principal: Principal(name: user), address: "10.0.0.1:5", listener: "L",
            connection: ObjectIdentifier(self))
    }

    private func lines(_ suffix: String = "") throws -> [[String: Any]] {
        try String(contentsOfFile: path + suffix, encoding: .utf8).split(
            whereSeparator: \.isNewline
        ).map {
            try #require(try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any])
        }
    }

    @Test func aHostileNameCannotInjectAuditLines() async throws {
        let (file, name) = (try open(), "x\"}\n{\"event\":\"change\u{2028}\u{85}\r\u{1b}[2J\\")
        file.write(.authentication, .failure, of: caller(name)) { ["user": name, "absent": nil] }
        await file.flush(within: .seconds(60))
        let lines = try lines()
        #expect(
            lines.count == 1 && lines[0]["user"] as? String == name && lines[0]["absent"] == nil)
        #expect(lines[0]["principal"] as? String == "User:" + name)
        #expect(
            try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
                == 0o600)
    }

    @Test func aFloodIsCountedAndHidesNeitherChangesNorOtherClients() async throws {
        let file = try open()
        for _ in 1...5_000 { file.write(.authorization, .denied, of: caller()) { [:] } }
        file.write(.authorization, .denied, of: caller("bob")) { [:] }
        file.write(.change, .success, of: caller()) { [:] }
        await file.flush(within: .seconds(60))
        let lines = try lines()
        let written = lines.count { $0["event"] as? String == "authorization" }
        let dropped = lines.compactMap { $0["authorization"] as? Int }.reduce(0, +)
        #expect(written + dropped == 5_001 && written <= 2 * AuditFile.maxFailuresPerSource + 1)
        #expect(lines.contains { $0["principal"] as? String == "User:bob" })
        #expect(lines.contains { $0["event"] as? String == "change" })
    }

    @Test func anUnknownOutcomeIsLimitedOnlyForCallersWithoutPermission() async throws {
        let (file, details) = (try open(), String(repeating: "x", count: 2_000))
        file.recordAdministrator(caller())
        for user in ["alice", "mallory"] {
            for _ in 1...2 * AuditFile.maxFailuresPerSource {
                file.write(.authorization, .denied, of: caller(user)) { [:] }
            }
            let audit = ChangeAudit(
                file: file, caller: caller(user), operation: "o",
                failure: ChangeAudit.clientDisconnected)
            #expect(audit.mayHaveChangedState == (user == "alice"))
            audit.record("cluster", details)
        }
        await file.flush(within: .seconds(60))
        let whole = try lines().filter { $0["details"] as? String == details }
        #expect(whole.map { $0["principal"] as? String } == ["User:alice"])
    }

    @Test func aLargeDeniedRequestIsNotDecoded() async throws {
        let file = try open()
        let method = try #require(AuditedMethod.all["Admin/DeleteTopic"])
        let audit = ChangeAudit(
            file: file, caller: caller(), operation: "o",
            failure: Failure(.topicAuthorizationFailed, ""))
        for padding in [0, 10_000] {
            let request = #"{"name":"t"}"# + String(repeating: " ", count: padding)
            method.record(ByteBuffer(string: request), ByteBuffer(), .json, in: audit)
        }
        await file.flush(within: .seconds(60))
        #expect(try lines().map { $0["resource"] as? String } == ["topic:t", nil])
        #expect(try lines().allSatisfy { $0["outcome"] as? String == "denied" })
    }

    @Test func writeFailuresBufferLinesAndAreAHealthFinding() async throws {
        let file = try open()
        try FileManager.default.removeItem(atPath: directory)
        #expect(throws: Failure.self) { try file.create() }
        file.write(.change, .success, of: caller()) { [:] }
        await file.flush(within: .seconds(60))
        #expect(file.problem?.contains(path) == true)
        try createDirectory()
        await file.flush(within: .seconds(60))
        #expect(try file.problem == nil && lines().count == 1)
    }

    @Test func aFullFileIsRotatedAndNineAreKept() async throws {
        let file = try open(maxBytes: 1)
        for number in 1...12 {
            file.write(.change, .success, of: caller()) { ["details": "\(number)"] }
            await file.flush(within: .seconds(60))
        }
        #expect(
            try ["", ".1", ".9"].map { try lines($0).first?["details"] as? String } == [
                "12", "11", "3",
            ])
        #expect(try FileManager.default.contentsOfDirectory(atPath: directory).count == 10)
    }
}
