import CommandSupport
import Millrace

/// The cluster-wide replication throttle, which limits how fast each broker copies reassigned replicas.
struct ReplicationThrottleConfig {
    private static let configNames = [
        "follower.replication.throttled.rate", "leader.replication.throttled.rate",
    ]

    /// The current cluster-level values, by config name.
    private let values: [String: String]

    init(by admin: Admin) async throws(MillraceError) {
        var values: [String: String] = [:]
        for entry in try await admin.describeConfigs(of: .cluster, names: Self.configNames)
        where entry.source == .cluster {
            values[entry.name] = entry.value
        }
        self.values = values
    }

    /// The lower of the leader and follower rates.
    var bytesPerSecond: Int64? { values.values.compactMap { Int64($0) }.min() }

    static func set(_ bytesPerSecond: Int64, by admin: Admin) async throws(MillraceError) {
        try await admin.alterConfigs(
            of: .cluster, configNames.map { ConfigAlteration($0, .set("\(bytesPerSecond)")) })
    }

    /// Restores these values for each config that is still set to `bytesPerSecond`.
    func restore(ifStillSetTo bytesPerSecond: Int64, by admin: Admin) async throws(MillraceError) {
        let current = try await ReplicationThrottleConfig(by: admin)
        let changes = Self.configNames.filter { current.values[$0] == "\(bytesPerSecond)" }.map {
            name in
            ConfigAlteration(name, values[name].map { .set($0) } ?? .delete)
        }
        if !changes.isEmpty { try await admin.alterConfigs(of: .cluster, changes) }
    }

    /// Lines that describe the throttle and how to change it; empty if none is set.
    var lines: [String] {
        guard let bytesPerSecond else { return [] }
        let alter = "  millrace config alter --cluster"
        return [
            "Replication is throttled to \(byteText(bytesPerSecond))/s per broker. To change or remove the throttle:",
            alter + Self.configNames.map { " --set \($0)=BYTES" }.joined(),
            alter + Self.configNames.map { " --delete \($0)" }.joined(),
        ]
    }
}
