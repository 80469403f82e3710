// swift-tools-version: 6.2
import PackageDescription

/// Every target is compiled under the same rules, so that code moves between modules unchanged.
let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    .treatAllWarnings(as: .error),
    // With Swift 6.3.1, LLVM's elimination of dead stores takes the end of an async function for a place that is never
    // reached. It drops the first value of a result's field that only some paths set again, and garbage is returned.
    // `ClusterTests.SecurityTests` crashes a broker without this.
    .unsafeFlags(["-Xllvm", "-dse-memoryssa-scanlimit=0"], .when(configuration: .release)),
]

let nioCore = Target.Dependency.product(name: "NIOCore", package: "swift-nio")
let nioPosix = Target.Dependency.product(name: "NIOPosix", package: "swift-nio")
let nioHTTP1 = Target.Dependency.product(name: "NIOHTTP1", package: "swift-nio")
let nioTLS = Target.Dependency.product(name: "NIOTLS", package: "swift-nio")
let nioSSL = Target.Dependency.product(name: "NIOSSL", package: "swift-nio-ssl")
let nioEmbedded = Target.Dependency.product(name: "NIOEmbedded", package: "swift-nio")
let protobuf = Target.Dependency.product(name: "SwiftProtobuf", package: "swift-protobuf")
let hashTrees = Target.Dependency.product(name: "HashTreeCollections", package: "swift-collections")
let heap = Target.Dependency.product(name: "HeapModule", package: "swift-collections")
let deque = Target.Dependency.product(name: "DequeModule", package: "swift-collections")
let logging = Target.Dependency.product(name: "Logging", package: "swift-log")
let metrics = Target.Dependency.product(name: "CoreMetrics", package: "swift-metrics")
let arguments = Target.Dependency.product(name: "ArgumentParser", package: "swift-argument-parser")

let package = Package(
    name: "millrace",
    products: [
        .executable(name: "millrace", targets: ["CommandLine"]),
        .library(name: "Millrace", targets: ["Millrace"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl.git", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-protobuf.git", from: "1.39.0"),
        .package(url: "https://github.com/apple/swift-collections.git", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-log.git", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-argument-parser.git", from: "1.8.2"),
    ],
    targets: [
        .systemLibrary(
            name: "CNghttp2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"])]),
        .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CZstd", pkgConfig: "libzstd", providers: [.apt(["libzstd-dev"])]),
        .systemLibrary(name: "CLZ4", pkgConfig: "liblz4", providers: [.apt(["liblz4-dev"])]),
        .systemLibrary(name: "CSnappy", pkgConfig: "snappy", providers: [.apt(["libsnappy-dev"])]),
        .systemLibrary(name: "CCrypto", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
        .target(name: "CCRC32C"),
        // The console's files, which the C compiler takes in as they are.
        .target(name: "Console", exclude: ["Files", "README.md", "console.png"]),
        .target(name: "Essentials", swiftSettings: settings),
        .target(
            name: "Records",
            dependencies: [
                "Essentials", "CCRC32C", "CZlib", "CZstd", "CLZ4", "CSnappy", nioCore,
            ], swiftSettings: settings),
        .target(
            name: "Storage", dependencies: ["Configuration", "Essentials", "Records", nioCore],
            exclude: ["README.md"], swiftSettings: settings),
        .target(
            name: "Port", dependencies: ["Essentials", nioCore, nioPosix, nioTLS, nioSSL, logging],
            swiftSettings: settings),
        .target(
            name: "Telemetry", dependencies: ["Essentials", metrics], swiftSettings: settings),
        .target(
            name: "HTTP2", dependencies: ["CNghttp2", "Essentials", nioCore],
            swiftSettings: settings),
        .target(
            name: "RPC",
            dependencies: [
                "Essentials", "Port", "HTTP2", "Telemetry", nioCore, nioPosix, nioHTTP1, protobuf,
                logging,
            ], swiftSettings: settings),
        .target(name: "Protocol", dependencies: [protobuf], swiftSettings: settings),
        .target(name: "KafkaWire", dependencies: ["Essentials", nioCore], swiftSettings: settings),
        .target(name: "Raft", dependencies: ["Essentials"], swiftSettings: settings),
        .target(
            name: "Access", dependencies: ["Essentials", "Protocol", hashTrees],
            swiftSettings: settings),
        .target(
            name: "Identity",
            dependencies: ["Access", "Essentials", "CCrypto", protobuf, hashTrees],
            swiftSettings: settings),
        .target(
            name: "Metadata",
            dependencies: [
                "Access", "Configuration", "Essentials", "Protocol", protobuf, hashTrees,
            ],
            swiftSettings: settings),
        .target(name: "Replication", dependencies: ["Essentials"], swiftSettings: settings),
        .target(
            name: "Coordination", dependencies: ["Essentials", protobuf, heap],
            swiftSettings: settings),
        .target(
            name: "Groups",
            dependencies: ["Coordination", "Essentials", "Protocol", protobuf, heap],
            swiftSettings: settings),
        .target(
            name: "Transactions",
            dependencies: ["Coordination", "Essentials", "Protocol", protobuf],
            swiftSettings: settings),
        .target(
            name: "Queues",
            dependencies: ["Coordination", "Essentials", "Protocol", "Records", nioCore, protobuf],
            swiftSettings: settings),
        .target(
            name: "Configuration", dependencies: ["Essentials"],
            swiftSettings: settings),
        .target(
            name: "Quorum",
            dependencies: [
                "Configuration", "Essentials", "Records", "Storage", "Raft", nioCore, nioPosix,
                logging,
            ], swiftSettings: settings),
        .target(
            name: "Controller",
            dependencies: ["Access", "Configuration", "Essentials", "Metadata", hashTrees],
            swiftSettings: settings),
        .target(
            name: "Node",
            dependencies: [
                "Essentials", "Records", "Storage", "RPC", "Port", "Protocol", "KafkaWire",
                "Metadata", "Replication", "Coordination", "Groups", "Transactions", "Queues",
                "Telemetry", "Access", "Identity", "Console",
                "Configuration", "Raft", "Quorum", "Controller", nioCore, nioPosix, protobuf,
                nioHTTP1, logging, metrics, deque, hashTrees,
            ], swiftSettings: settings),
        .target(
            name: "Millrace",
            dependencies: [
                "Essentials", "Configuration", "Records", "Port", "RPC", "Protocol", nioCore,
                nioPosix, protobuf, logging, deque,
            ], path: "Sources/Client", exclude: ["README.md"], swiftSettings: settings),
        .executableTarget(
            name: "CommandLine",
            dependencies: [
                "Essentials", "Records", "Storage", "RPC", "Protocol", "Configuration", "Raft",
                "Metadata", "Quorum", "Controller", "Node", "Telemetry", "Access", "Identity",
                "Millrace", arguments, logging, metrics, nioCore, nioPosix,
                hashTrees,
            ], swiftSettings: settings),
        // What uses the client library on the machines that `Tests/simulate` simulates: for tests, in no product.
        .executableTarget(
            name: "SimulatedClient", dependencies: ["Millrace", nioCore],
            path: "Tests/ClusterSimulation/Client", swiftSettings: settings),
        // Disks that fail, and what orders the events of a simulation: for tests, in no product.
        .target(
            name: "TestSupport", dependencies: ["Essentials", "Storage"], path: "Tests/Support",
            swiftSettings: settings),
        .target(
            name: "SimulationSupport", dependencies: ["Essentials", heap], path: "Tests/Simulation",
            swiftSettings: settings),
        .testTarget(name: "EssentialsTests", dependencies: ["Essentials"], swiftSettings: settings),
        .testTarget(
            name: "RecordsTests", dependencies: ["Records", "Essentials", nioCore],
            exclude: ["CrossCheck", "Fixtures"], swiftSettings: settings),
        .testTarget(
            name: "StorageTests",
            dependencies: [
                "Storage", "Records", "Essentials", "SimulationSupport", "TestSupport", nioCore,
            ],
            swiftSettings: settings),
        .testTarget(
            name: "PortTests",
            dependencies: ["Port", "Essentials", nioCore, nioPosix, nioEmbedded, logging],
            swiftSettings: settings),
        .testTarget(
            name: "TelemetryTests", dependencies: ["Telemetry", "Essentials", metrics],
            swiftSettings: settings),
        .testTarget(
            name: "HTTP2Tests",
            dependencies: ["HTTP2", "Essentials", nioCore, nioEmbedded],
            swiftSettings: settings),
        .testTarget(
            name: "RPCTests",
            dependencies: [
                "RPC", "Port", "HTTP2", "Protocol", "Essentials", nioCore, nioPosix,
                nioEmbedded, protobuf, logging,
            ], swiftSettings: settings),
        .testTarget(
            name: "KafkaWireTests", dependencies: ["KafkaWire", "Essentials", nioCore],
            exclude: ["CrossCheck", "Fixtures"], swiftSettings: settings),
        .testTarget(
            name: "RaftTests", dependencies: ["Raft", "Essentials", "SimulationSupport"],
            exclude: ["Scenarios"], swiftSettings: settings),
        .testTarget(
            name: "QuorumTests",
            dependencies: [
                "Quorum", "Raft", "Configuration", "Records", "Storage", "Essentials",
                "TestSupport",
                nioCore, nioPosix, logging,
            ], swiftSettings: settings),
        .testTarget(
            name: "AccessTests", dependencies: ["Access", "Essentials", "Protocol"],
            swiftSettings: settings),
        .testTarget(
            name: "IdentityTests", dependencies: ["Identity", "Access", "Essentials"],
            swiftSettings: settings),
        .testTarget(
            name: "MetadataTests",
            dependencies: ["Metadata", "Configuration", "Essentials", hashTrees],
            swiftSettings: settings),
        .testTarget(
            name: "ControllerTests",
            dependencies: [
                "Access", "Controller", "Configuration", "Metadata", "Essentials", hashTrees,
            ],
            swiftSettings: settings),
        .testTarget(
            name: "ReplicationTests",
            dependencies: [
                "Replication", "Controller", "Configuration", "Metadata", "Essentials",
                "SimulationSupport", hashTrees,
            ],
            swiftSettings: settings),
        .testTarget(
            name: "GroupsTests",
            dependencies: ["Groups", "Coordination", "Essentials", "SimulationSupport"],
            exclude: ["Scenarios"], swiftSettings: settings),
        .testTarget(
            name: "TransactionsTests",
            dependencies: [
                "Transactions", "Coordination", "Essentials", "Records", "Storage",
                "SimulationSupport",
            ],
            swiftSettings: settings),
        .testTarget(
            name: "QueuesTests",
            dependencies: [
                "Queues", "Coordination", "Essentials", "Records", "SimulationSupport", nioCore,
            ],
            swiftSettings: settings),
        .testTarget(
            name: "ConfigurationTests", dependencies: ["Configuration", "Essentials"],
            swiftSettings: settings),
        .testTarget(
            name: "NodeTests",
            dependencies: [
                "Node", "Controller", "Metadata", "Replication", "Configuration", "Raft", "Quorum",
                "RPC", "Port", "Protocol", "Storage", "Essentials", nioCore,
                nioPosix, nioEmbedded, protobuf, logging, hashTrees,
            ], swiftSettings: settings),
        .testTarget(
            name: "BrokerTests",
            dependencies: [
                "Node", "Controller", "Metadata", "Replication", "Groups", "Configuration", "Raft",
                "Quorum", "RPC", "Port", "Protocol", "KafkaWire", "Records", "Storage",
                "Coordination", "Transactions", "Essentials", "TestSupport", "Access", nioCore,
                nioPosix, nioEmbedded, protobuf, logging, hashTrees,
            ], swiftSettings: settings),
        .testTarget(
            name: "MillraceTests",
            dependencies: [
                "Millrace", "Essentials", "Records", "Storage", "RPC", "Port", "Protocol", "Groups",
                "Coordination", "SimulationSupport", nioCore, nioPosix, protobuf, logging,
            ], swiftSettings: settings),
        .testTarget(
            name: "CommandLineTests", dependencies: ["CommandLine"], swiftSettings: settings),
        // These start the binary and do not link its code.
        .testTarget(
            name: "ClusterTests", dependencies: ["Millrace", nioCore],
            exclude: ["Clients", "Security"],
            swiftSettings: settings),
    ]
)

// `MILLRACE_TARGETS="RaftTests StorageTests"` leaves only those targets and what they need. SwiftPM has no option
// for that: it builds all tests of a package or none. `Deploy/build` uses it.
if let names = Context.environment["MILLRACE_TARGETS"], !names.isEmpty {
    var needed: Set<String> = []
    var open = names.split(separator: " ").map(String.init)
    while let name = open.popLast() {
        guard needed.insert(name).inserted,
            let target = package.targets.first(where: { $0.name == name })
        else { continue }
        for case .byNameItem(let dependency, _) in target.dependencies { open.append(dependency) }
    }
    package.targets.removeAll { !needed.contains($0.name) }
    package.products = []
}
