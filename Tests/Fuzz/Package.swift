// swift-tools-version: 6.2
import PackageDescription

/// Fuzzes the decoders of network and disk input, under libFuzzer and AddressSanitizer.
///
/// This is a separate package, so that it does not slow Millrace's build; see `run`. `Sources` is Millrace's.
let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    // Some decoders are internal to their module.
    .unsafeFlags(["-sanitize=fuzzer", "-enable-testing"]),
]

let nioCore = Target.Dependency.product(name: "NIOCore", package: "swift-nio")
let protobuf = Target.Dependency.product(name: "SwiftProtobuf", package: "swift-protobuf")
let hashTrees = Target.Dependency.product(name: "HashTreeCollections", package: "swift-collections")
let heap = Target.Dependency.product(name: "HeapModule", package: "swift-collections")

func fuzzer(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .executableTarget(
        name: name, dependencies: dependencies + ["CLibFuzzer"], path: "Targets/\(name)",
        swiftSettings: settings + [.unsafeFlags(["-parse-as-library"])],
        linkerSettings: [.unsafeFlags(["-sanitize=fuzzer"])])
}

let package = Package(
    name: "millrace-fuzz",
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-protobuf.git", from: "1.39.0"),
        .package(url: "https://github.com/apple/swift-collections.git", from: "1.6.0"),
    ],
    targets: [
        .systemLibrary(name: "CLibFuzzer", path: "CLibFuzzer"),
        .systemLibrary(name: "CZlib", pkgConfig: "zlib"),
        .systemLibrary(name: "CZstd", pkgConfig: "libzstd"),
        .systemLibrary(name: "CLZ4", pkgConfig: "liblz4"),
        .systemLibrary(name: "CSnappy", pkgConfig: "snappy"),
        .systemLibrary(name: "CCrypto", pkgConfig: "libcrypto"),
        .target(name: "CCRC32C"),
        .target(name: "Essentials", swiftSettings: settings),
        .target(name: "Configuration", dependencies: ["Essentials"], swiftSettings: settings),
        .target(
            name: "Records",
            dependencies: [
                "Essentials", "CCRC32C", "CZlib", "CZstd", "CLZ4", "CSnappy", nioCore,
            ], swiftSettings: settings),
        .target(
            name: "Storage", dependencies: ["Configuration", "Essentials", "Records", nioCore],
            exclude: ["README.md"], swiftSettings: settings),
        .target(name: "KafkaWire", dependencies: ["Essentials", nioCore], swiftSettings: settings),
        .target(name: "Raft", dependencies: ["Essentials"], swiftSettings: settings),
        // Only the snapshot reader and writer, to keep the build small.
        .target(
            name: "Quorum", dependencies: ["Essentials", "Records", "Storage", "Raft", nioCore],
            sources: [
                "Files/BatchFile.swift", "Files/ControlRecord.swift",
                "QuorumError.swift", "Files/SnapshotFile.swift", "Files/SnapshotReader.swift",
                "Files/SnapshotWriter.swift",
            ], swiftSettings: settings),
        // Only the types of the group records.
        .target(
            name: "StateProtos", dependencies: [protobuf], path: "Sources/Protos/StateProtos",
            sources: ["millrace_internal_v1_groups.pb.swift"], swiftSettings: settings),
        .target(
            name: "Coordination", dependencies: ["Essentials", protobuf, heap],
            swiftSettings: settings),
        .target(
            name: "Groups",
            dependencies: ["Coordination", "Essentials", "StateProtos", protobuf, hashTrees, heap],
            swiftSettings: settings),
        // Only the token and key parsers.
        .target(
            name: "Identity", dependencies: ["Essentials", "CCrypto", protobuf],
            sources: ["Cryptography.swift", "SigningKeys.swift", "TokenValidator.swift"],
            swiftSettings: settings),
        .target(
            name: "RPC", dependencies: ["Essentials", nioCore], sources: ["JSONReader.swift"],
            swiftSettings: settings),
        .target(
            name: "TestSupport", dependencies: ["Storage", "Essentials"], path: "Support",
            swiftSettings: settings),
        fuzzer("FuzzBatches", ["Records", "Essentials", nioCore]),
        fuzzer("FuzzCodecs", ["Records", "Essentials", nioCore]),
        fuzzer("FuzzFiles", ["Storage", "Records", "Essentials", nioCore]),
        fuzzer("FuzzGroups", ["Groups", "Coordination", "Essentials"]),
        fuzzer("FuzzJSON", ["RPC", "Essentials", nioCore]),
        fuzzer("FuzzKafkaWire", ["KafkaWire", "Essentials", nioCore]),
        fuzzer("FuzzLog", ["Storage", "Records", "Essentials", "TestSupport", nioCore]),
        fuzzer("FuzzSearch", ["Records", "Essentials", nioCore]),
        fuzzer(
            "FuzzSnapshots",
            ["Quorum", "Raft", "Storage", "Records", "Essentials", "TestSupport", nioCore]),
        fuzzer("FuzzTokens", ["Identity", "Essentials"]),
    ]
)
