import Foundation
import Testing

@testable import CommandLine
@testable import LocalCommands

/// Log rotation and systemd notification.
@Suite struct ProcessUpkeepTests {
    @Test func aFullLogFileIsRotated() throws {
        let directory = FileManager.default.temporaryDirectory
            .appendingPathComponent("millrace-test-\(UUID().uuidString.prefix(8))")
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        let path = directory.path + "/node.log"
        for text in ["first", "again"] {
            try text.write(toFile: path, atomically: false, encoding: .utf8)
            try LogRotation.rotate(path, maxBytes: 5)
            let kept = try String(contentsOfFile: path, encoding: .utf8)
            try LogRotation.rotate(path, maxBytes: 4)
            let left = try String(contentsOfFile: path, encoding: .utf8)
            let old = try String(contentsOfFile: path + ".old", encoding: .utf8)
            #expect(kept == text && left.isEmpty && old == text)
        }
    }

    @Test func systemdIsNotifiedThroughAnAbstractSocket() throws {
        let name = "millrace-" + UUID().uuidString
        let path: [UInt8] = [0] + Array(name.utf8)
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        defer { close(descriptor) }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let size = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        let result = withUnsafePointer(to: address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(descriptor, $0, size) }
        }
        try #require(result == 0)
        SystemdNotifier.notify("READY=1", at: "@" + name)
        var bytes = [UInt8](repeating: 0, count: 64)
        let count = recv(descriptor, &bytes, 64, Int32(MSG_DONTWAIT))
        let notification = String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
        #expect(notification == "READY=1")
    }
}
