import Essentials
import Foundation
import Testing

@testable import Storage

@Suite struct MetaPropertiesTests {
    private let directory = FileManager.default.temporaryDirectory
        .appendingPathComponent("meta-\(UUID().uuidString)").path
    private let properties = MetaProperties(
        clusterID: "c1", nodeID: 3, directoryID: DirectoryID(high: 1, low: 2))

    @Test func propertiesRoundTripAndMissingParentsAreCreated() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let nested = directory + "/a/b"
        #expect(try MetaProperties.read(from: nested) == nil)
        try properties.write(to: nested)
        #expect(try MetaProperties.check(nested, nodeID: 3, clusterID: "c1") == properties)
        #expect(
            try FileManager.default.contentsOfDirectory(atPath: nested).sorted()
                == [".meta.properties.copy", "meta.properties"])
    }

    @Test func aBitFlipIsDetectedAndTheCopyIsUsed() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try properties.write(to: directory)
        let url = URL(fileURLWithPath: directory + "/meta.properties")
        let good = try Data(contentsOf: url)
        for position in good.indices {
            var bad = good
            bad[position] ^= 1
            try bad.write(to: url)
            #expect(try MetaProperties.read(from: directory) == properties, "byte \(position)")
        }
        try FileManager.default.removeItem(atPath: directory + "/.meta.properties.copy")
        #expect(throws: MetaPropertiesError.self) { try MetaProperties.read(from: directory) }
        // As earlier releases wrote it.
        let lines = String(decoding: good, as: UTF8.self).split(separator: "\n").dropLast()
        try Data(lines.joined(separator: "\n").utf8).write(to: url)
        #expect(try MetaProperties.read(from: directory) == properties)
    }

    @Test func aDirectoryOfAnotherNodeOrClusterIsRejectedWithBothIDs() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        #expect(throws: MetaPropertiesError.notFormatted(directory: directory)) {
            try MetaProperties.check(directory, nodeID: 3)
        }
        try properties.write(to: directory)
        #expect(
            throws: MetaPropertiesError.otherNode(directory: directory, found: 3, expected: 4)
        ) { try MetaProperties.check(directory, nodeID: 4) }
        let other = MetaPropertiesError.otherCluster(
            directory: directory, found: "c1", expected: "c2")
        #expect(throws: other) {
            try MetaProperties.check(directory, nodeID: 3, clusterID: "c2")
        }
        #expect("\(other)".contains("cluster c1") && "\(other)".contains("cluster c2"))
    }

    @Test func aDirectoryWithLogsOfAnUnknownOwnerIsNotFormatted() throws {
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let folder = directory + "/t-0"
        try FileManager.default.createDirectory(
            atPath: folder, withIntermediateDirectories: true)
        #expect(throws: MetaPropertiesError.notFormatted(directory: directory)) {
            try MetaProperties.check(directory, nodeID: 3)
        }
        try Data().write(to: URL(fileURLWithPath: folder + "/00000000000000000000.log"))
        let lost = MetaPropertiesError.lost(directory: directory, logs: ["t-0"])
        #expect(throws: lost) { try MetaProperties.check(directory, nodeID: 3) }
        #expect("\(lost)".contains("storage restore"))
    }

    @Test(
        arguments: [
            "", "version=1", "version=2\ncluster.id=a", "nonsense",
            "version=1\ncluster.id=\nnode.id=1\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAA",
            "version=1\ncluster.id=a\nnode.id=x\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAA",
            "version=1\ncluster.id=a\nnode.id=1\ndirectory.id=short",
        ])
    func aCorruptFileIsRejected(text: String) {
        #expect(throws: MetaPropertiesError.self) {
            try MetaProperties.parse(Array(text.utf8), path: "meta.properties")
        }
    }

    @Test func theErrorNamesADirectoryThatCannotBeCreated() {
        #expect(
            throws: MetaPropertiesError.failed(
                path: "/dev/null/x", doing: "create the directory", code: ENOTDIR)
        ) { try properties.write(to: "/dev/null/x") }
    }
}
