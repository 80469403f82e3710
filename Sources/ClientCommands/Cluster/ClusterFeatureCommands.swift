import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace cluster features`: shows the finalized and supported feature levels.
struct ClusterFeaturesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "features",
        abstract: "Show the finalized feature levels, and the levels that all nodes support.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func run() async throws {
        let features = try await client.withClient {
            try await Admin(client: $0).describeFeatures()
        }
        var table = Table("FEATURE", "LEVEL", "SUPPORTED")
        for feature in features {
            table.add(
                feature.name, feature.finalizedLevel.map { "\($0)" } ?? "none",
                feature.supportedText)
        }
        printResult(
            output.output, json: .object([("features", .array(features.map(\.json)))]),
            text: table.lines)
    }
}

/// `millrace cluster upgrade`: finalizes a new `millrace.metadata.version`.
struct ClusterUpgradeCommand: AsyncParsableCommand {
    private static let feature = "millrace.metadata.version"
    /// The only name that controllers of release 0.9.0 know; later ones accept it too.
    private static let formerName = "metadata.version"

    static let configuration = CommandConfiguration(
        commandName: "upgrade",
        abstract: "Upgrade the cluster's millrace.metadata.version.",
        discussion: """
            Complete a rolling restart of all nodes with the new release first. The upgrade is irreversible: nodes \
            that do not support the new level can no longer join the cluster.
            """)

    @Option(
        help: ArgumentHelp(
            "The target level. Defaults to the highest level that all nodes support.",
            valueName: "n"))
    var level: Int32?

    @OptionGroup var dryRunOptions: DryRunOptions

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        if let level, level < 1 { throw ValidationError("--level must be at least 1.") }
    }

    func run() async throws {
        let (before, after) = try await client.withClient { client in
            let admin = Admin(client: client)
            let before = try await admin.describeFeatures()
            let after = try await admin.updateFeature(
                Self.formerName, to: level, validateOnly: dryRunOptions.dryRun)
            return (Self.level(in: before), Self.level(in: after))
        }
        let name = Self.feature
        printResult(
            output.output,
            json: .object([
                ("feature", .string(name)), ("before", JSONValue(before)),
                ("level", JSONValue(after)), ("dryRun", .bool(dryRunOptions.dryRun)),
            ]),
            text: [
                dryRunOptions.dryRun
                    ? "\(name) is \(text(before)) and the upgrade is valid; nothing was changed"
                    : before == after
                        ? "\(name) is already \(text(after))"
                        : "Upgraded \(name) from \(text(before)) to \(text(after))"
            ])
    }

    private static func level(in features: [FeatureDescription]) -> Int32? {
        features.first { $0.name == feature || $0.name == formerName }?.finalizedLevel
    }

    private func text(_ level: Int32?) -> String { level.map { "\($0)" } ?? "not set" }
}

/// `millrace cluster unregister`: removes a decommissioned broker's registration.
struct ClusterUnregisterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "unregister",
        abstract: "Remove a decommissioned broker from the cluster.",
        discussion:
            "The broker must be stopped and have no replicas; see `millrace partition reassign --drain`."
    )

    @Argument(help: "The broker's node ID.")
    var id: Int32

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    func validate() throws {
        guard id >= 0 else { throw ValidationError("The node ID must not be negative.") }
    }

    func run() async throws {
        try await client.withClient { try await Admin(client: $0).unregisterBroker(id) }
        printResult(
            output.output, json: .object([("id", JSONValue(id)), ("unregistered", .bool(true))]),
            text: ["Unregistered broker \(id)"])
    }
}

extension FeatureDescription {
    fileprivate var supportedText: String {
        supportedLevels.map {
            $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound) to \($0.upperBound)"
        } ?? "unknown"
    }

    fileprivate var json: JSONValue {
        .object([
            ("name", .string(name)), ("level", JSONValue(finalizedLevel)),
            ("minSupportedLevel", JSONValue(supportedLevels?.lowerBound)),
            ("maxSupportedLevel", JSONValue(supportedLevels?.upperBound)),
        ])
    }
}
