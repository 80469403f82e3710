/// Collects the violated constraints of a configuration, each once.
struct ConfigurationCheck {
    let origins: [String: ConfigurationOrigin]
    /// The keys whose invalid values have already been reported.
    let invalidKeys: Set<String>
    private(set) var problems: [ConfigurationError] = []

    mutating func add(_ problem: ConfigurationError) {
        if !problems.contains(problem) { problems.append(problem) }
    }

    mutating func require(
        _ condition: Bool, _ key: String, at origin: ConfigurationOrigin? = nil, _ problem: String,
        _ fix: String
    ) {
        guard !condition, !invalidKeys.contains(key) else { return }
        add(
            .conflict(
                at: origin ?? origins[key] ?? .builtIn, problem: "\(key) \(problem)", fix: fix))
    }

    mutating func requireKey(_ key: String, _ fix: String) {
        if origins[key] == nil, !invalidKeys.contains(key) { add(.missingKey(key, fix: fix)) }
    }

    mutating func requireDistinct<Item: Hashable>(_ items: [Item], _ key: String, _ fix: String) {
        var seen: Set<Item> = []
        for item in items { require(seen.insert(item).inserted, key, "lists \(item) twice", fix) }
    }
}
