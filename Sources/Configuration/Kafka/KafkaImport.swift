import Essentials

/// The translation of a Kafka node's whole configuration into a file for one Millrace node.
///
/// Beyond what `KafkaTranslator` does, it splits a combined node, and adapts the shared keys whose range, default or
/// meaning differs. A refused setting stays in the file, so that a node does not start without it.
package struct KafkaImport: Sendable {
    /// The name of the result in `problems`.
    private static let resultName = "result"
    /// Added to the ID of a combined node for its controller, because every process needs its own.
    private static let controllerIDOffset = 1000

    /// Each source setting with its outcome, in source order.
    package private(set) var items: [(source: ConfigurationEntry, translation: KafkaTranslation)] =
        []
    /// The lines of the resulting properties file.
    package private(set) var lines: [String] = []
    /// What the operator must do apart from editing the file.
    package private(set) var steps: [String] = []
    /// The reasons why a node would not start with the result.
    package private(set) var problems: [ConfigurationError] = []

    private let source: KafkaTranslator
    private let role: NodeConfiguration.Role
    private let isCombined: Bool
    private var writtenKeys: Set<String> = []

    /// Translates a file, `KAFKA_*` variables, `MILLRACE_*` variables and overrides, of which later ones win.
    ///
    /// - Parameters:
    ///   - properties: The text of a `server.properties` file, or of a file with one variable per line.
    ///   - role: The role to translate, if process.roles has both; by default the broker.
    /// - Throws: if a line or override is malformed, or the node does not have `role`.
    package init(
        properties: String?, path: String, environment: [String: String] = [:],
        overrides: [String] = [],
        role: NodeConfiguration.Role? = nil
    ) throws(ConfigurationError) {
        var entries = try PropertiesFile.parse(properties ?? "", path: path).compactMap {
            Self.entry(of: $0, path: path)
        }
        entries += KafkaEnvironment.entries(in: environment)
        entries += environment.sorted(by: <).compactMap {
            ConfigurationEntry(variable: $0.key, value: $0.value)
        }
        entries = entries.filter { !$0.isMillraceVariable } + entries.filter(\.isMillraceVariable)
        for argument in overrides {
            guard let entry = ConfigurationEntry(argument: argument) else {
                throw .malformed(.commandLine(argument: argument), text: argument)
            }
            entries.append(entry)
        }
        entries = ListenerKey.restoringListenerNames(in: entries)
        source = KafkaTranslator(entries, role: nil)
        let roles = ValueFormat.items(of: source.values["process.roles", default: ""].lowercased())
            .compactMap { NodeConfiguration.Role(rawValue: $0) }
        if let role, !(roles.isEmpty ? [.broker] : roles).contains(role) {
            throw .missingKey(
                "process.roles=\(role.rawValue)",
                fix: "import the configuration of a \(role.rawValue)")
        }
        isCombined = Set(roles).count > 1
        self.role = role ?? (roles == [.controller] ? .controller : .broker)
        translate(entries)
        addSteps()
        problems =
            ConfigurationLoader(
                properties: lines.joined(separator: "\n"), path: Self.resultName, environment: [:],
                overrides: [], role: nil
            ).problems
    }

    /// Reads a property, or a variable as in an env file, a shell script or a Compose file's `environment`.
    private static func entry(of line: PropertiesFile.Entry, path: String) -> ConfigurationEntry? {
        func unquoted(_ text: String) -> String {
            let isQuoted = text.first == text.last && (text.first == "\"" || text.first == "'")
            return isQuoted ? String(text.dropFirst().dropLast()) : text
        }
        var entry = ConfigurationEntry(line, path: path)
        if ["export", "-", "ENV"].contains(line.key) {
            entry = ConfigurationEntry(argument: unquoted(line.value)) ?? entry
        }
        guard entry.key.allSatisfy({ !$0.isLowercase && $0 != "." }) else { return entry }
        // A line that names a variable in another syntax is refused as an unknown key, so that it is not lost.
        let name = unquoted(entry.key)
        let isUnparsed =
            ["-", "ENV"].contains(name)
            && ["KAFKA_", "MILLRACE_"].contains { entry.value.contains($0) }
        if isUnparsed {
            return ConfigurationEntry(key: name, value: "[hidden]", origin: entry.origin)
        }
        let value = unquoted(entry.value)
        return ConfigurationEntry(variable: name, value: value)
            ?? KafkaEnvironment.entries(in: [name: value]).first
    }

    private mutating func translate(_ entries: [ConfigurationEntry]) {
        let added = impliedSettings.map {
            ConfigurationEntry(key: $0.key, value: $0.value, origin: .builtIn)
        }
        let split = entries.map {
            ConfigurationEntry(key: $0.key, value: valueForRole(of: $0), origin: $0.origin)
        }
        let translator = KafkaTranslator(split + added, role: role)
        for (index, entry) in split.enumerated() {
            var translation = translator.translate(entry) ?? adapt(entry)
            if let later = entries[(index + 1)...].last(where: { $0.key == entry.key }) {
                translation = .notNeeded("\(later.origin) overrides it")
            } else if let listener = ListenerKey(entry.key)?.listener, belongsToOtherRole(listener)
            {
                translation = .notNeeded("a \(role.rawValue) does not have this listener")
            } else if translation.status == .same, entry.value != entries[index].value {
                translation = .translated(
                    entry.key, entry.value, "for the \(role.rawValue) of this combined node")
            }
            items.append((entries[index], translation))
            write(translation, of: entry)
        }
        let hasPlaceholders = items.contains {
            $0.source.hasPlaceholder && NodeConfiguration.definition(of: $0.source.key) != nil
        }
        if hasPlaceholders, let providers = source.values["config.providers"], !providers.isEmpty {
            lines += [
                "# Kept: with this key, a node refuses ${...} in a value instead of taking it literally.",
                PropertiesFile.line("config.providers", providers),
            ]
        } else if hasPlaceholders {
            steps.append(
                "Values with ${...} are taken literally. Write out those that a shell or Compose expanded."
            )
        }
        for (key, value, reason) in impliedSettings where writtenKeys.insert(key).inserted {
            lines += ["# Added: \(reason).", PropertiesFile.line(key, value)]
        }
    }

    private mutating func write(_ translation: KafkaTranslation, of entry: ConfigurationEntry) {
        if translation.status != .same {
            let note =
                translation.note.isEmpty ? "" : ": " + translation.note.filter { !$0.isNewline }
            lines.append("# \(entry.key) is \(translation.status.rawValue)\(note).")
        }
        for (key, value) in translation.settings.sorted(by: <)
        where writtenKeys.insert(key).inserted {
            lines.append(PropertiesFile.line(key, value))
        }
        guard translation.blocksStartup else { return }
        guard translation.settings.isEmpty else {
            return steps.append("Convert \(entry.key): \(translation.note).")
        }
        let mayBeSecret = ["password", "secret", "jaas", "key", "credential", "token", "user"]
            .contains { entry.baseKey.contains($0) }
        let isHidden = mayBeSecret && NodeConfiguration.definition(of: entry.key) == nil
        lines.append(PropertiesFile.line(entry.key, isHidden ? "[hidden]" : entry.value))
    }

    // MARK: Combined nodes

    private func belongsToOtherRole(_ listener: String) -> Bool {
        source.controllerListeners.contains(listener)
            ? role == .broker
            : isCombined && role == .controller && source.listenerNames.contains(listener)
    }

    private func valueForRole(of entry: ConfigurationEntry) -> String {
        guard isCombined else { return entry.value }
        if entry.key == "process.roles" { return role.rawValue }
        // A `--set` override already refers to the imported node, so it is not adjusted.
        if case .commandLine = entry.origin { return entry.value }
        let items = ValueFormat.items(of: entry.value)
        switch (entry.key, role) {
        case ("listeners", _), ("advertised.listeners", _):
            return items.filter { !belongsToOtherRole(ListenerAddress($0)?.name ?? "") }.joined(
                separator: ",")
        case ("node.id", .controller), ("broker.id", .controller):
            return Int32(entry.value).map { String(Int($0) + Self.controllerIDOffset) }
                ?? entry.value
        case ("log.dirs", .controller), ("log.dir", .controller), ("metadata.log.dir", .controller):
            return String(items[0].reversed().drop { $0 == "/" }.reversed()) + "-controller"
        default: return entry.value
        }
    }

    // MARK: Shared keys

    /// Translates a key that both Kafka and Millrace have, or an unknown key.
    private func adapt(_ entry: ConfigurationEntry) -> KafkaTranslation {
        guard let key = NodeConfiguration.definition(of: entry.key) else {
            let similar = nearest(to: entry.key, among: NodeConfiguration.keys.map(\.name))
            return .refused(
                "the key is unknown; "
                    + (similar.map { "it resembles \($0)" } ?? "find out what depends on it"))
        }
        if entry.key == "advertised.listeners",
            let addresses = Settings.all.listeners.read(entry.value)
        {
            return adaptAdvertised(addresses, of: entry)
        }
        if entry.key == "ssl.client.auth", entry.value.lowercased() != "none" {
            return adaptClientAuth(entry)
        }
        if key.canonical(entry.value) != nil {
            return KafkaTranslation(status: .same, settings: [entry.key: entry.value])
        }
        if entry.value.isEmpty { return .notNeeded("it has no value for this node") }
        if case .integer(let range, _) = key.values, let number = Double(entry.value) {
            if number == -1, key.name == "queued.max.request.bytes" {
                return .notNeeded("the memory for requests is always limited")
            }
            if number > Double(range.upperBound)
                || number == -1 && key.name == "connections.max.idle.ms"
            {
                return .translated(entry.key, String(range.upperBound), "this is the maximum")
            }
        }
        return .refused("the value must be \(key.formatDescription)")
    }

    private func adaptAdvertised(_ addresses: [ListenerAddress], of entry: ConfigurationEntry)
        -> KafkaTranslation
    {
        // Kafka advertises the host name for an empty host, as Millrace does for a listener without an entry.
        let bound =
            source.values["listeners"].flatMap(Settings.all.listeners.read)
            ?? Settings.all.listeners.defaultValue
        let kept = addresses.filter { address in
            !address.endpoint.host.isEmpty
                || !bound.contains {
                    $0.name == address.name && $0.endpoint.port == address.endpoint.port
                }
        }
        if kept == addresses {
            return KafkaTranslation(status: .same, settings: [entry.key: entry.value])
        }
        let note = "the host name is advertised by default"
        return kept.isEmpty
            ? .notNeeded(note)
            : .translated(entry.key, kept.map(\.description).joined(separator: ","), note)
    }

    private func adaptClientAuth(_ entry: ConfigurationEntry) -> KafkaTranslation {
        var translation = KafkaTranslation(status: .same, settings: [entry.key: entry.value])
        for name in source.listenerNames
        where source.securityProtocol(of: name) == .saslSSL && !belongsToOtherRole(name) {
            let key = ListenerKey(listener: name, key: entry.key).name
            guard source.values[key] == nil else { continue }
            translation.settings[key] = "none"
            translation.status = .translated
            translation.note = "Kafka does not apply it to SASL_SSL listeners (KIP-684)"
        }
        return translation
    }

    // MARK: Implied settings

    private func isSet(_ keys: String...) -> Bool {
        keys.contains { source.values[$0]?.isEmpty == false }
    }

    private var needsClusterSecret: Bool {
        let listeners = source.listenerNames + source.controllerListeners
        let hasSASL = listeners.contains { source.securityProtocol(of: $0).requiresSASL }
        return (hasSASL || isSet("authorizer.class.name"))
            && !isSet("cluster.secret.file", "cluster.node.principals")
    }

    /// The settings that Kafka implies or does not need.
    private var impliedSettings: [(key: String, value: String, reason: String)] {
        var added: [(key: String, value: String, reason: String)] = []
        if !isSet("process.roles") {
            added.append(("process.roles", role.rawValue, "every node has a role"))
        }
        if needsClusterSecret {
            added.append(
                (
                    "cluster.secret.file", "/etc/millrace/cluster.secret",
                    "nodes must authenticate each other"
                ))
        }
        if role == .broker, !isSet("inter.broker.listener.name", "security.inter.broker.protocol"),
            source.listenerNames.dropFirst().contains("PLAINTEXT")
        {
            added.append(("inter.broker.listener.name", "PLAINTEXT", "this is Kafka's default"))
        }
        guard role == .controller else { return added }
        if isCombined, !isSet("log.dirs", "log.dir") {
            added.append(
                ("log.dirs", "/var/lib/millrace/controller", "the broker has the default directory")
            )
        }
        let voters = ValueFormat.items(of: source.values["controller.quorum.voters", default: ""])
        let prefix = source.values["node.id", default: ""] + "@"
        if let address = voters.compactMap({ $0.removingBytes(ofPrefix: prefix) }).first,
            let name = source.controllerListeners.first
        {
            added.append(
                ("advertised.listeners", "\(name)://\(address)", "this is the voter's address"))
        }
        return added
    }

    private mutating func addSteps() {
        if isCombined {
            let other = role == .broker ? "controller" : "broker"
            steps.append(
                "A process has one role. Import the \(other) of this combined node with --role \(other)."
            )
        }
        if needsClusterSecret {
            steps.append(
                "Create cluster.secret.file with `millrace storage create-secret`, and set it on "
                    + "all brokers and controllers.")
        }
        let atController = ConfigDefinition.all.filter { $0.scope == .cluster || !$0.usesNodeValue }
            .compactMap(\.nodeKey)
        let misplaced = writtenKeys.intersection(
            atController + [
                "unclean.leader.election.enable", "delete.topic.enable", "authorization",
            ])
        if role == .broker, !isCombined, !misplaced.isEmpty {
            steps.append(
                "Controllers apply these keys, so set them there too: \(misplaced.sorted().joined(separator: ", "))."
            )
        }
        steps.append(
            "Millrace can't take over Kafka's data directories. Format empty ones with `millrace storage format`."
        )
    }
}
