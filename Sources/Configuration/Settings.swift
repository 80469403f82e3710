/// All settings of Millrace, each declared by one stored property.
///
/// Extensions can't have stored properties, so the declarations are split by subject over a chain of superclasses.
/// `millrace config` prints node settings in declaration order, starting with `NodeSettings`. Where a topic config has
/// a different key in a node's configuration, both names are Kafka's.
///
/// `@unchecked Sendable`: every class in the chain has only constants of `Sendable` types.
package final class Settings: CompatibilitySettings, @unchecked Sendable {
    package static let all = Settings()

    /// The maximum number of partitions that one request may create or name.
    package static let maxPartitions = 10_000

    /// Maps the node configuration keys of release 0.9.0 that were renamed to their current names.
    static let aliases = ["cluster.node.proof.required": "cluster.node.authentication.required"]

    // MARK: Threads, connections and memory

    package let recoveryThreads = Setting(
        broker: "num.recovery.threads.per.data.dir", .integer(1...1024), default: 2,
        documentation: "The number of threads per log directory that open, recover and close logs. "
            + "A dynamic value is stored, but has no effect.")
    package let maxOpenFiles = Setting(
        "log.max.open.files", .optional(.integer(16...1 << 30)), default: Int?.none,
        "half of the process's file descriptor limit",
        documentation:
            "The maximum number of open log files. The least recently used are closed first.")
    /// If unset, `load` sets it to the number of cores.
    package let networkThreads = Setting(
        broker: "num.network.threads", .integer(1...1024), default: 1, "the number of cores",
        documentation: "The number of event loops that serve connections and partitions. "
            + "A dynamic value is stored, but has no effect.")
    package let requestMaxBytes = Setting(
        "socket.request.max.bytes", .bytes(65_536...1 << 30), default: 64 << 20,
        documentation: "The maximum size of a request.")
    package let maxConnections = Setting(
        broker: "max.connections", .integer(16...Int64(Int32.max)), default: 10_000,
        documentation:
            "The maximum number of open connections. At the limit, idle connections are closed, "
            + "and new ones are rejected until the count drops.")
    package let maxConnectionsPerHost = Setting(
        broker: "max.connections.per.ip",
        .optional(.integer(0...Int64(Int32.max)), none: String(Int32.max)), default: Int?.none,
        documentation:
            "The maximum number of connections from one IP address, per listener. Connections "
            + "from other nodes do not count. With 0, only hosts with overrides can connect, so list the nodes too."
    )
    package let maxConnectionsByHost = Setting(
        broker: "max.connections.per.ip.overrides", .hostCounts, default: [String: Int](),
        documentation:
            "Overrides of max.connections.per.ip for individual IP addresses or host names.")
    package let maxConnectionRate = Setting(
        broker: "max.connection.creation.rate",
        .optional(.integer(0...Int64(Int32.max)), none: String(Int32.max)), default: Int?.none,
        documentation:
            "The maximum number of new connections per second, per listener; 0 acts as 1. Further "
            + "ones are closed, unless they come from other nodes.")
    package let connectionsMaxIdle = Setting(
        "connections.max.idle.ms", .milliseconds(1_000...Int64(Int32.max)),
        default: .seconds(600),
        documentation:
            "The time without requests after which a connection is closed. Clients reconnect on "
            + "demand.")
    package let fetchMaxBytes = Setting(
        broker: "fetch.max.bytes", .bytes(1024...1 << 30), default: 55 << 20,
        documentation: "The maximum size of a fetch response, regardless of the size requested.")
    package let queuedMaxRequestBytes = Setting(
        "queued.max.request.bytes", .bytes(1 << 20...1 << 40), default: 512 << 20,
        documentation:
            "The memory limit for in-flight requests. Above half of it, large requests wait. The "
            + "limits for fetch sessions, decompression and inter-node traffic are derived from it."
    )
    package let queuedMaxResponseBytes = Setting(
        "queued.max.response.bytes", .bytes(1 << 20...1 << 40), default: 256 << 20,
        documentation:
            "The memory limit for unsent responses. Above half of it, fetches return less data or "
            + "wait.")
    package let queuedMaxUnauthenticatedBytes = Setting(
        "queued.max.unauthenticated.bytes", .bytes(1 << 20...1 << 40), default: 64 << 20,
        documentation:
            "The memory limit for unauthenticated connections, at 64 KiB or more each. Above it, "
            + "the oldest and largest are closed.")

    // MARK: Logging and metrics

    package let logLevels = Setting(
        broker: "log.level",
        .text(LogLevels.formatDescription, read: { LogLevels($0) }, write: { $0.description }),
        default: LogLevels(),
        documentation:
            "The log level, with optional overrides per component. The cluster-wide value also "
            + "applies to controllers.")
    package let logFormat = Setting(
        "log.format", .choice, default: NodeConfiguration.LogFormat.text,
        documentation: "The format of log messages: one line of text or one JSON object each.")
    package let slowCallTime = Setting(
        broker: "log.slow.calls.ms", .milliseconds(1...Int64(Int32.max)), default: .seconds(1),
        documentation:
            "Requests that take longer are logged with their client and trace ID. The time that a "
            + "fetch waits for new records is excluded.")
    package let maxTopicsWithMetrics = Setting(
        "metrics.topics.max", .integer(0...100_000), default: 200,
        documentation:
            "The maximum number of topics with their own metrics. All other topics are "
            + "aggregated.")
}

extension Settings {
    /// All settings, in declaration order.
    static let declarations: [any DeclaredSetting] =
        sequence(first: Mirror(reflecting: all), next: { $0.superclassMirror }).reversed()
        .flatMap { $0.children.compactMap { $0.value as? any DeclaredSetting } }
}

extension SettingType<[String: Int]> {
    fileprivate static var hostCounts: Self {
        .text(
            "comma-separated host:count pairs",
            read: { text in
                var counts: [String: Int] = [:]
                for item in ValueFormat.elements(of: text) {
                    guard let colon = item.lastIndex(of: ":"), colon > item.startIndex,
                        let count = Int(item[colon...].dropFirst()), count >= 0
                    else { return nil }
                    counts[String(item[..<colon]).filter { $0 != "[" && $0 != "]" }] = count
                }
                return counts
            }, write: { $0.sorted(by: <).map { "\($0):\($1)" }.joined(separator: ",") })
    }
}
