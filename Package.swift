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
    // `ClusterTests.SecurityTests` crashes a broker without this. From tools version 6.2 on, SwiftPM allows such flags
    // in a versioned dependency; `Tests/dependent-package` checks that.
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

func module(
    _ name: String, _ imports: [Target.Dependency], path: String? = nil, exclude: [String] = []
) -> Target {
    .target(
        name: name, dependencies: imports, path: path, exclude: exclude, swiftSettings: settings)
}

func tests(_ name: String, _ imports: [Target.Dependency], exclude: [String] = []) -> Target {
    .testTarget(name: name, dependencies: imports, exclude: exclude, swiftSettings: settings)
}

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

        // Foundations, formats and storage.
        module("Essentials", []),
        module("Configuration", ["Essentials"]),
        module("Telemetry", ["Essentials", metrics]),
        module("Records", ["CCRC32C", "CLZ4", "CSnappy", "CZlib", "CZstd", "Essentials", nioCore]),
        module(
            "Storage", ["Configuration", "Essentials", "Records", nioCore], exclude: ["README.md"]),
        module("Journal", ["Essentials", "Records", "Storage", nioCore]),
        module("KafkaWire", ["Essentials", nioCore]),

        // Generated from Protocols/millrace.
        module("AccessProtos", [protobuf], path: "Sources/Protos/AccessProtos"),
        module("AdminProtos", [protobuf], path: "Sources/Protos/AdminProtos"),
        module("DataProtos", [protobuf], path: "Sources/Protos/DataProtos"),
        module("PeerProtos", [protobuf], path: "Sources/Protos/PeerProtos"),
        module("StateProtos", ["AccessProtos", protobuf], path: "Sources/Protos/StateProtos"),

        // State machines without I/O.
        module("Raft", ["Essentials"]),
        module("Replication", ["Essentials"]),
        module("Coordination", ["Essentials", protobuf, heap]),
        module("Groups", ["Coordination", "Essentials", "StateProtos", protobuf, heap]),
        module("Transactions", ["Coordination", "Essentials", "StateProtos", protobuf]),
        module(
            "ShareGroups",
            ["Coordination", "Essentials", "Records", "StateProtos", nioCore, protobuf]),
        module("Access", ["AccessProtos", "Essentials", hashTrees]),
        module(
            "Metadata",
            ["Access", "Configuration", "Essentials", "StateProtos", protobuf, hashTrees]),
        module("Controller", ["Access", "Configuration", "Essentials", "Metadata", hashTrees]),

        // Transport and authentication.
        module("Network", ["Essentials", nioCore, nioPosix, nioTLS, nioSSL, logging]),
        module("HTTP2", ["CNghttp2", "Essentials", nioCore]),
        module(
            "RPC",
            [
                "Essentials", "HTTP2", "Network", "Telemetry", nioCore, nioPosix, nioHTTP1,
                protobuf, logging,
            ]),
        module("Identity", ["Access", "CCrypto", "Essentials", protobuf]),

        // The servers.
        module(
            "Quorum",
            ["Configuration", "Essentials", "Raft", "Records", "Storage", nioCore, logging]),
        module(
            "NodeCore",
            [
                "Access", "AccessProtos", "AdminProtos", "Configuration", "Console", "Controller",
                "Coordination", "Essentials", "Groups", "Identity", "Metadata", "Network",
                "PeerProtos", "Quorum", "RPC", "Raft", "Records", "Replication", "Storage",
                "Telemetry", nioCore, nioPosix, nioHTTP1, protobuf, hashTrees, logging, metrics,
            ]),
        module(
            "ControllerServer",
            [
                "Access", "AccessProtos", "AdminProtos", "Configuration", "Controller",
                "Coordination", "Essentials", "Identity", "Metadata", "NodeCore", "PeerProtos",
                "Quorum", "RPC", "Raft", nioCore, protobuf, hashTrees, deque, logging,
            ]),
        module(
            "Replicas",
            [
                "Configuration", "Controller", "Coordination", "Essentials", "Journal", "Metadata",
                "Network",
                "NodeCore", "RPC", "Records", "Replication", "Storage", "Telemetry", "Transactions",
                nioCore, hashTrees, deque, logging,
            ]),
        module(
            "BrokerServices",
            [
                "Access", "AdminProtos", "Configuration", "Controller", "Coordination",
                "DataProtos", "Essentials", "Groups", "Metadata", "Network", "NodeCore", "RPC",
                "Records", "Replicas", "ShareGroups", "StateProtos", "Storage", "Telemetry",
                "Transactions", nioCore, protobuf, hashTrees, deque, logging,
            ]),
        module(
            "RPCServer",
            [
                "Access", "AccessProtos", "AdminProtos", "BrokerServices", "DataProtos",
                "Essentials", "Groups", "Identity", "Metadata", "Network", "NodeCore", "RPC",
                "Records", "Replicas", "StateProtos", "Storage", "Transactions", nioCore, protobuf,
                hashTrees, deque, logging,
            ]),
        module(
            "KafkaServer",
            [
                "Access", "AccessProtos", "AdminProtos", "BrokerServices", "Configuration",
                "Controller", "Coordination", "DataProtos", "Essentials", "Groups", "Identity",
                "KafkaWire", "Metadata", "Network", "NodeCore", "RPC", "Records", "Replicas",
                "Storage", "Telemetry", "Transactions", nioCore, nioPosix, protobuf, hashTrees,
                deque, logging,
            ]),
        module(
            "Node",
            [
                "AdminProtos", "BrokerServices", "Configuration", "Controller", "ControllerServer",
                "Essentials", "Groups", "KafkaServer", "Metadata", "Network", "NodeCore", "Quorum",
                "RPC", "RPCServer", "Raft", "Replicas", "Replication", "Storage", "Telemetry",
                nioCore, nioPosix, hashTrees, deque, logging, metrics,
            ]),

        // The client library and the command line.
        module(
            "Millrace",
            [
                "Access", "AccessProtos", "AdminProtos", "CCrypto", "Configuration", "DataProtos",
                "Essentials", "Identity",
                "Network", "RPC", "Records", nioCore, nioPosix, protobuf, deque, logging,
            ], path: "Sources/Client", exclude: ["README.md"]),
        module(
            "CommandSupport",
            ["Configuration", "Essentials", "Millrace", "Storage", nioCore, arguments]),
        module(
            "ClientCommands",
            [
                "Access", "AccessProtos", "CommandSupport", "Configuration", "Controller",
                "Essentials", "Identity", "Metadata", "Millrace", "NodeCore", "RPC", nioCore,
                arguments,
            ]),
        module(
            "BenchCommands",
            [
                "CommandSupport", "Configuration", "Controller", "Essentials", "KafkaWire",
                "Metadata", "Millrace", "Quorum", "Raft", "Records", "Storage", nioCore, nioPosix,
                hashTrees, arguments,
            ]),
        module(
            "LocalCommands",
            [
                "AdminProtos", "CommandSupport", "Configuration", "Essentials", "Identity",
                "Journal", "Metadata", "Millrace", "NodeCore", "Quorum", "RPC", "Raft", "Records",
                "Storage", nioCore, nioPosix, logging, arguments,
            ]),
        .executableTarget(
            name: "CommandLine",
            dependencies: [
                "BenchCommands", "ClientCommands", "CommandSupport", "Configuration", "Essentials",
                "LocalCommands", "Metadata", "Millrace", "Node", "NodeCore", "Storage", "Telemetry",
                nioCore, logging, metrics, arguments,
            ], swiftSettings: settings),

        // For tests; in no product.
        .executableTarget(
            name: "SimulatedClient", dependencies: ["Millrace", nioCore],
            path: "Tests/ClusterSimulation/Client", swiftSettings: settings),
        module("TestSupport", ["Essentials", "Storage"], path: "Tests/Support"),
        module("SimulationSupport", ["Essentials", heap], path: "Tests/Simulation"),

        tests("AccessTests", ["Access", "AccessProtos", "Essentials"]),
        tests(
            "BrokerTests",
            [
                "Access", "AdminProtos", "BrokerServices", "Configuration", "Controller",
                "Coordination", "DataProtos", "Essentials", "Groups", "KafkaServer", "KafkaWire",
                "Metadata", "Network", "Node", "NodeCore", "PeerProtos", "Quorum", "RPC",
                "RPCServer", "Raft", "Records", "Replicas", "Replication", "Storage", "Telemetry",
                "TestSupport", "Transactions", nioCore, nioPosix, nioEmbedded, protobuf, hashTrees,
                logging,
            ]),
        // These start the binary and do not link its code.
        tests("ClusterTests", ["Millrace", nioCore], exclude: ["Clients", "Security"]),
        tests("CommandLineTests", ["CommandLine", "LocalCommands"]),
        tests("ConfigurationTests", ["Configuration", "Essentials"]),
        tests(
            "ControllerTests",
            ["Access", "Configuration", "Controller", "Essentials", "Metadata", hashTrees]),
        tests("EssentialsTests", ["Essentials"]),
        tests(
            "GroupsTests", ["Coordination", "Essentials", "Groups", "SimulationSupport"],
            exclude: ["Scenarios"]),
        tests("HTTP2Tests", ["Essentials", "HTTP2", nioCore, nioEmbedded]),
        tests("IdentityTests", ["Access", "Essentials", "Identity"]),
        tests(
            "JournalTests",
            [
                "Essentials", "Journal", "Records", "SimulationSupport", "Storage", "TestSupport",
                nioCore,
            ]),
        tests(
            "KafkaWireTests", ["Essentials", "KafkaWire", nioCore],
            exclude: ["CrossCheck", "Fixtures"]),
        tests("MetadataTests", ["Configuration", "Essentials", "Metadata", hashTrees]),
        tests(
            "MillraceTests",
            [
                "AdminProtos", "Coordination", "DataProtos", "Essentials", "Groups", "Millrace",
                "Network", "RPC", "Records", "SimulationSupport", "Storage", nioCore, nioPosix,
                protobuf, logging,
            ]),
        tests("NetworkTests", ["Essentials", "Network", nioCore, nioPosix, nioEmbedded, logging]),
        tests(
            "NodeTests",
            [
                "Access", "AdminProtos", "Configuration", "Controller", "ControllerServer",
                "Essentials", "Metadata", "Network", "Node", "NodeCore", "PeerProtos", "Quorum",
                "RPC", "Raft", "Replicas", "Replication", "Storage", nioCore, nioPosix, nioEmbedded,
                protobuf, hashTrees, logging,
            ]),
        tests(
            "QuorumTests",
            [
                "Configuration", "Essentials", "Quorum", "Raft", "Records", "Storage",
                "TestSupport", nioCore, nioPosix, logging,
            ]),
        tests(
            "RPCTests",
            [
                "AdminProtos", "DataProtos", "Essentials", "HTTP2", "Network", "RPC", nioCore,
                nioPosix, nioEmbedded, protobuf, logging,
            ]),
        tests("RaftTests", ["Essentials", "Raft", "SimulationSupport"], exclude: ["Scenarios"]),
        tests(
            "RecordsTests", ["Essentials", "Records", nioCore], exclude: ["CrossCheck", "Fixtures"]),
        tests(
            "ReplicationTests",
            [
                "Configuration", "Controller", "Essentials", "Metadata", "Replication",
                "SimulationSupport", hashTrees,
            ]),
        tests(
            "ShareGroupsTests",
            ["Coordination", "Essentials", "Records", "ShareGroups", "SimulationSupport", nioCore]),
        tests(
            "StorageTests",
            ["Essentials", "Records", "SimulationSupport", "Storage", "TestSupport", nioCore]),
        tests("TelemetryTests", ["Essentials", "Telemetry", metrics]),
        tests(
            "TransactionsTests",
            [
                "Coordination", "Essentials", "Records", "SimulationSupport", "Storage",
                "Transactions",
            ]),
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
