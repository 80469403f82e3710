import Essentials

/// Builds a node's configuration from its sources, and collects all problems instead of stopping at the first.
struct ConfigurationLoader {
    private(set) var configuration = NodeConfiguration()
    private(set) var problems: [ConfigurationError] = []
    /// The keys whose values are missing because of a problem that has been reported.
    private var invalidKeys: Set<String> = []

    init(
        properties: String?, path: String, environment: [String: String], overrides: [String],
        role: NodeConfiguration.Role?
    ) {
        let kafkaVariables = KafkaEnvironment.entries(in: environment)
        var entries = properties.map { read($0, path: path) } ?? kafkaVariables
        entries += read(environment)
        entries += read(overrides)
        apply(ListenerKey.restoringListenerNames(in: entries), role: role)
        if properties != nil { checkIgnoredVariables(kafkaVariables, beside: entries) }
        do throws(ConfigurationError) {
            if let role { try configuration.applyRole(role) }
        } catch {
            problems.append(error)
        }
        // Kafka applies this key on brokers, so its controllers' files often lack it.
        if configuration.role == .broker, let origin = configuration.origins["min.insync.replicas"],
            entries.contains(where: { NodeConfiguration.definition(of: $0.key) == nil })
        {
            configuration.notices.append(
                "\(origin): controllers apply min.insync.replicas; set it there too")
        }
        configuration.deriveDefaults()
        problems += configuration.problems(ignoring: invalidKeys)
    }

    // MARK: Sources

    private mutating func read(_ properties: String, path: String) -> [ConfigurationEntry] {
        var lines: [String: Int] = [:]
        let parsed = PropertiesFile.parse(properties, path: path, problems: &problems)
        return parsed.map { line in
            let entry = ConfigurationEntry(line, path: path)
            if let first = lines.updateValue(
                line.line, forKey: Settings.aliases[line.key] ?? line.key)
            {
                problems.append(.duplicateKey(line.key, at: entry.origin, firstLine: first))
            }
            return entry
        }
    }

    private mutating func read(_ environment: [String: String]) -> [ConfigurationEntry] {
        environment.sorted(by: <).compactMap { variable, value -> ConfigurationEntry? in
            guard let entry = ConfigurationEntry(variable: variable, value: value) else {
                return nil
            }
            if NodeConfiguration.keysByVariable[variable] != nil || ListenerKey(entry.key) != nil
                || KafkaTranslator.isKafkaOnlyKey(entry.key)
            {
                return entry
            }
            let variables = NodeConfiguration.keys.map(\.environmentVariable)
            problems.append(
                .unknownKey(
                    variable, at: entry.origin, nearest: nearest(to: variable, among: variables)))
            return nil
        }
    }

    private mutating func read(_ overrides: [String]) -> [ConfigurationEntry] {
        overrides.compactMap { argument -> ConfigurationEntry? in
            let entry = ConfigurationEntry(argument: argument)
            if entry == nil {
                problems.append(.malformed(.commandLine(argument: argument), text: argument))
            }
            return entry
        }
    }

    // MARK: Values

    private mutating func apply(_ entries: [ConfigurationEntry], role: NodeConfiguration.Role?) {
        let translator = KafkaTranslator(entries, role: role)
        for (index, entry) in entries.enumerated() {
            let later = entries[(index + 1)...]
            // An override can correct a value of Kafka's that is invalid here.
            if later.contains(where: { $0.key == entry.key }) { continue }
            guard let translation = translator.translate(entry) else {
                set(entry.key, to: entry.value, from: entry.origin)
                continue
            }
            if translation.blocksStartup {
                problems.append(
                    .unsupportedKey(entry.key, at: entry.origin, advice: translation.note))
                invalidKeys.formUnion([entry.key] + translation.settings.keys)
                continue
            }
            if translation.settings.isEmpty {
                configuration.notices.append(
                    "\(entry.origin): \(entry.key) has no effect: \(translation.note)")
            }
            for (key, value) in translation.settings.sorted(by: <) {
                set(key, to: value, from: entry.origin)
            }
        }
    }

    private mutating func set(_ key: String, to value: String, from origin: ConfigurationOrigin) {
        do throws(ConfigurationError) {
            try configuration.set(key, to: value, from: origin)
        } catch {
            problems.append(error)
            invalidKeys.insert(key)
        }
    }

    /// Reports the `KAFKA_*` variables that are ignored because there is a file; ignoring a security setting is an error.
    private mutating func checkIgnoredVariables(
        _ variables: [ConfigurationEntry], beside entries: [ConfigurationEntry]
    ) {
        let all = ListenerKey.restoringListenerNames(in: variables + entries)
        let translator = KafkaTranslator(all, role: nil)
        let problem = "KAFKA_* variables are not read if there is a configuration file"
        let displaced = KafkaTranslator(variables, role: nil)
        let protocols = configuration.securityProtocols.values
        let weakensListeners = displaced.listenerNames.contains { name in
            let wanted = displaced.securityProtocol(of: name)
            return wanted.usesTLS && !protocols.contains(where: \.usesTLS)
                || wanted.requiresSASL && !protocols.contains(where: \.requiresSASL)
        }
        for entry in all.prefix(variables.count) {
            let translation = translator.translate(entry)
            let isApplied = (translation?.settings ?? [entry.key: entry.value]).allSatisfy {
                name, value in
                guard let key = NodeConfiguration.definition(of: name) else { return true }
                let scope = configuration.forListener(ListenerKey(name)?.listener ?? "")
                return scope.text(of: key) == key.canonical(value)
            }
            let isWeakened = weakensListeners && entry.key == "listeners"
            if isApplied, !isWeakened, translation?.blocksStartup != true { continue }
            if isWeakened || KafkaKeys.restrictsClients(entry) {
                problems.append(
                    .conflict(
                        at: entry.origin, problem: "\(entry.key) would be lost, because \(problem)",
                        fix: "move the setting to the file or to --set"))
            } else {
                configuration.notices.append("\(entry.origin) has no effect: \(problem)")
            }
        }
    }
}
