import Essentials

/// Translates the keys that only Kafka has, for starting nodes and for `millrace config import`.
///
/// A setting that protects access or data is translated or refused, and never dropped.
struct KafkaTranslator {
    /// The last value of each key in the configuration.
    let values: [String: String]
    private let isController: Bool

    init(_ entries: [ConfigurationEntry], role: NodeConfiguration.Role?) {
        values = Dictionary(entries.map { ($0.key, $0.value) }) { $1 }
        isController = (role?.rawValue ?? values["process.roles"]) == "controller"
    }

    /// Returns whether `key` is one that only Kafka has.
    static func isKafkaOnlyKey(_ key: String) -> Bool {
        KafkaTranslator([], role: nil).translate(
            ConfigurationEntry(key: key, value: "", origin: .builtIn)) != nil
    }

    /// Returns `nil` for a key of Millrace, and for an unknown one.
    func translate(_ entry: ConfigurationEntry) -> KafkaTranslation? {
        if isController, !controllerListeners.isEmpty,
            ["inter.broker.listener.name", "security.inter.broker.protocol"].contains(entry.key)
        {
            return .notNeeded("a controller uses controller.listener.names")
        }
        if entry.key == "controller.listener.names" { return translateControllerListeners() }
        if NodeConfiguration.definition(of: entry.key) != nil {
            // Without providers, Kafka too takes the value literally.
            let isExpanded = entry.hasPlaceholder && values["config.providers"]?.isEmpty == false
            return isExpanded ? .refused("variables are not expanded; write out the value") : nil
        }
        // The keys of a listener may have a second prefix, for a SASL mechanism.
        let prefixes =
            SASLMechanism.allCases.map { $0.rawValue.lowercased() + "." } + [
                "gssapi.", "scram.sha.256.", "scram.sha.512.",
            ]
        let key =
            prefixes.compactMap { entry.baseKey.removingBytes(ofPrefix: $0) }.first ?? entry.baseKey
        guard
            let translation = translateSecurity(key, entry) ?? translateGeneral(key, entry.value)
                ?? KafkaKeys.translation(of: key)
        else { return translateUnknown(entry) }
        if entry.value.isEmpty, translation.blocksStartup || translation.status == .translated {
            return .notNeeded("it is empty")
        }
        let targets = translation.settings.keys.sorted()
        var remaining = translation
        remaining.settings = translation.settings.filter { values[$0.key] == nil }
        if let first = targets.first, remaining.settings.isEmpty {
            return .notNeeded("\(first) is set")
        }
        return remaining
    }

    /// The names in `controller.listener.names`.
    var controllerListeners: [String] {
        ValueFormat.items(of: values["controller.listener.names", default: ""].uppercased()).filter
        { !$0.isEmpty }
    }

    var listenerNames: [String] {
        (values["listeners"].flatMap(Settings.all.listeners.read) ?? []).map(\.name)
    }

    func securityProtocol(of listener: String) -> SecurityProtocol {
        values["listener.security.protocol.map"].flatMap(Settings.all.listenerProtocols.read)?[
            listener]
            ?? SecurityProtocol(rawValue: listener) ?? .plaintext
    }

    private func translateControllerListeners() -> KafkaTranslation {
        guard let name = controllerListeners.first else { return .notNeeded("it is empty") }
        if isController { return .translated("inter.broker.listener.name", name) }
        if listenerNames.contains(name) {
            return .refused(
                "a broker can't have the controller's listener \(name); run a controller and a "
                    + "broker as two processes, and import the file once for each --role")
        }
        let own =
            values["inter.broker.listener.name"] ?? values["security.inter.broker.protocol"]
            ?? listenerNames.first ?? "PLAINTEXT"
        guard securityProtocol(of: name).usesTLS == securityProtocol(of: own.uppercased()).usesTLS
        else {
            return .refused(
                "nodes use TLS for all their connections or for none; enable it for both \(name) and \(own)"
            )
        }
        return .notNeeded("a broker reaches the controllers as it reaches other brokers")
    }

    private func translateGeneral(_ key: String, _ value: String) -> KafkaTranslation? {
        switch key {
        case "broker.id": return .translated("node.id", value)
        case "log.dir": return .translated("log.dirs", value)
        case "security.inter.broker.protocol":
            return .translated("inter.broker.listener.name", value)
        case "group.consumer.max.size":
            return .translated("group.max.size", value, "applies to all groups")
        case "num.network.threads": return .notNeeded("all listeners share the event loops")
        case "controller.quorum.voters":
            let servers = ValueFormat.items(of: value).compactMap { $0.split(separator: "@").last }
            return .translated(
                "controller.quorum.bootstrap.servers", servers.joined(separator: ","),
                "name the voters with `millrace storage format --initial-controllers` or `--standalone`"
            )
        case "replica.selector.class":
            return value.hasSuffix(".RackAwareReplicaSelector")
                ? .translated("replica.selector", "rack-aware")
                : .dropped("choose a policy with replica.selector")
        case "log.message.timestamp.difference.max.ms":
            return KafkaTranslation(
                status: .translated,
                settings: [
                    "log.message.timestamp.before.max.ms": value,
                    "log.message.timestamp.after.max.ms": value,
                ])
        case "log.flush.interval.ms", "log.flush.scheduler.interval.ms":
            return values["flush.policy", default: "commit"] == "commit"
                ? .notNeeded("records are synced before they are acknowledged")
                : .translated("flush.ms", value)
        case "transaction.state.log.replication.factor",
            "share.coordinator.state.topic.replication.factor":
            return require(
                value, atMost: internalReplicationFactor, from: "offsets.topic.replication.factor")
        case "transaction.state.log.min.isr", "share.coordinator.state.topic.min.isr":
            let minimum = integer("min.insync.replicas") ?? (internalReplicationFactor >= 3 ? 2 : 1)
            return require(value, atMost: minimum, from: "min.insync.replicas")
        case "replica.alter.log.dirs.io.max.bytes.per.second":
            return .dropped("set it with `millrace config alter --cluster`")
        case "remote.log.storage.system.enable":
            return value.lowercased() == "false"
                ? .notNeeded("it is disabled")
                : .refused(
                    "there is no tiered storage; size the disks for the whole retention, then set it to false"
                )
        default: return nil
        }
    }

    private func integer(_ key: String) -> Int? { values[key].flatMap { Int($0) } }

    private var internalReplicationFactor: Int {
        integer("offsets.topic.replication.factor") ?? integer("default.replication.factor") ?? 3
    }

    /// Accepts a durability setting of one internal topic if the common setting `key` is at least as strong.
    private func require(_ value: String, atMost common: Int, from key: String) -> KafkaTranslation
    {
        let reason = "internal topics use \(key), which is \(common)"
        return Int(value) ?? .max <= common
            ? .notNeeded(reason) : .refused("\(reason); raise that to \(value)")
    }

    private func translateUnknown(_ entry: ConfigurationEntry) -> KafkaTranslation? {
        if ListenerKey(entry.key) != nil {
            return .refused(
                "the keys that can be set per listener are "
                    + ListenerKey.supported.joined(separator: ", "))
        }
        // Other programs also use variables with this prefix, so only likely security settings and typos are errors.
        guard case .environment(let variable) = entry.origin, variable.hasPrefix("KAFKA_"),
            !KafkaKeys.suggestsSecurity(entry.key),
            nearest(to: entry.key, among: NodeConfiguration.keys.map(\.name))?.hasPrefix(
                entry.key + ".") != false
        else { return nil }
        return .dropped("it is not a known setting")
    }
}
