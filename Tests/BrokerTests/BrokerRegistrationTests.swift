import Configuration
import Controller
import Essentials
import Foundation
import Metadata
import Storage
import Testing

@testable import Node

@Suite struct BrokerRegistrationTests {
    private func withDirectories(
        _ count: Int, _ body: ([String], [DirectoryID]) throws -> Void
    ) throws {
        let root = NSTemporaryDirectory() + "registration-\(UniqueID.random())"
        defer { try? FileManager.default.removeItem(atPath: root) }
        let ids = (0..<count).map { _ in DirectoryID.random() }
        let paths = ids.indices.map { "\(root)/\($0)" }
        for (path, id) in zip(paths, ids) {
            try FileManager.default.createDirectory(
                atPath: path, withIntermediateDirectories: true)
            try MetaProperties(clusterID: "c", nodeID: 7, directoryID: id).write(to: path)
        }
        try body(paths, ids)
    }

    private func configuration(_ paths: [String]) -> NodeConfiguration {
        var configuration = NodeConfiguration(nodeID: 7)
        configuration.logDirectories = paths
        configuration.advertisedListeners = [ListenerAddress(Endpoint(host: "h", port: 0))]
        configuration.rack = "r1"
        return configuration
    }

    @Test("A broker registers all its log directories, its rack and its address")
    func everyDirectoryIsRegistered() throws {
        try withDirectories(3) { paths, ids in
            let directories = RegisteredDirectories(online: [ids[2], ids[0]], offline: [ids[1]])
            let request = RegistrationRequest(
                configuration(paths), clusterID: "c", directories: directories,
                ports: ["PLAINTEXT": 4711],
                previousEpoch: 9)
            #expect(request.directories == [ids[2], ids[0]])
            #expect(request.offlineDirectories == [ids[1]])
            #expect(request.missingDirectories == 0)
            #expect(request.clusterID == "c" && request.broker == 7)
            #expect(request.host == "h" && request.port == 4711 && request.rack == "r1")
            #expect(request.previousEpoch == 9)
            #expect(request.minFeatureLevel == MetadataFeatures.supported.lowerBound)
            #expect(request.maxFeatureLevel == MetadataFeatures.supported.upperBound)
            #expect(request.flushPolicy == .commit)
            let second = RegistrationRequest(
                configuration(paths), clusterID: "c",
                directories: RegisteredDirectories(missing: 3), ports: ["PLAINTEXT": 4711],
                previousEpoch: 9)
            #expect(second.missingDirectories == 3)
            #expect(request.incarnation != second.incarnation)
        }
    }

    private func scan(
        _ paths: [String], required: Int = 0
    ) throws(MetaPropertiesError) -> LogDirectoryScan {
        try LogDirectoryScan(
            of: paths, required: paths[required], nodeID: 7, clusterID: "c", checksWriting: true)
    }

    @Test("S13: a directory of another node or cluster keeps the broker from starting")
    func foreignDirectories() throws {
        try withDirectories(2) { paths, _ in
            try MetaProperties(clusterID: "other", nodeID: 7, directoryID: .random())
                .write(to: paths[1])
            #expect(throws: MetaPropertiesError.self) { try scan(paths) }
            try MetaProperties(clusterID: "c", nodeID: 8, directoryID: .random())
                .write(to: paths[1])
            #expect(throws: MetaPropertiesError.self) { try scan(paths) }
            // An unreadable directory is skipped.
            for name in ["meta.properties", ".meta.properties.copy"] {
                try "x".write(toFile: paths[1] + "/" + name, atomically: true, encoding: .utf8)
            }
            #expect(try scan(paths).unusable.map(\.path) == [paths[1]])
        }
    }

    @Test("B9: a broker starts without missing log directories, unless one holds its metadata")
    func missingDirectories() throws {
        try withDirectories(3) { paths, ids in
            // Simulates an unmounted file system and a failed disk.
            try FileManager.default.removeItem(atPath: paths[1] + "/meta.properties")
            try FileManager.default.removeItem(atPath: paths[2])
            try "".write(toFile: paths[2], atomically: true, encoding: .utf8)
            let found = try scan(paths)
            #expect(found.usable.map(\.path) == [paths[0]])
            #expect(found.usable.map(\.properties.directoryID) == [ids[0]])
            #expect(found.unusable.map(\.path) == [paths[1], paths[2]])
            #expect(throws: MetaPropertiesError.self) { try scan(paths, required: 1) }
            #expect(throws: MetaPropertiesError.self) { try scan([paths[1], paths[2]]) }
        }
    }
}
