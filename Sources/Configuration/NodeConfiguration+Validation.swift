import Essentials

extension NodeConfiguration {
    /// Fills in the defaults that are derived from other settings.
    mutating func deriveDefaults() {
        let isSet = { [origins] (key: String) in origins[key] != nil }
        var advertised = isSet("advertised.listeners") ? self.advertisedListeners : []
        // With a single listener, the advertised address may omit the name or use either plaintext name.
        if self.listeners.count == 1, advertised.count == 1,
            ["PLAINTEXT", "CONTROLLER"].contains(advertised[0].name)
        {
            advertised[0].name = self.listeners[0].name
        }
        for var address in self.listeners
        where !advertised.contains(where: { $0.name == address.name }) {
            if address.endpoint.isWildcard { address.endpoint.host = hostName() }
            advertised.append(address)
        }
        self.advertisedListeners = advertised
        if !isSet("metadata.log.dir"), let first = self.logDirectories.first {
            self.metadataLogDirectory = first
        }
        if !isSet("num.network.threads") { self.networkThreads = availableCores() }
        // The finer unit takes precedence. The bounds of the keys prevent overflow.
        if !isSet("log.retention.ms") {
            let milliseconds =
                self.retentionMinutes.map { $0 * 60_000 } ?? self.retentionHours * 3_600_000
            self.retention = milliseconds < 0 ? nil : .milliseconds(milliseconds)
        }
        if !isSet("log.roll.ms") { self.segmentAge = .milliseconds(self.segmentHours * 3_600_000) }
    }

    /// Validates required settings and the constraints between settings.
    func validate() throws(ConfigurationError) {
        try validateIdentity()
        try validateQuorum()
        try validateAddresses()
        try validateSecurity()
        try validateTimesAndSizes()
    }

    private func validateIdentity() throws(ConfigurationError) {
        if origins["process.roles"] == nil {
            throw .missingKey(
                "process.roles", fix: "set process.roles=broker or process.roles=controller")
        }
        if origins["node.id"] == nil {
            throw .missingKey(
                "node.id", fix: "set node.id to a number that is unique in the cluster")
        }
        if origins["controller.quorum.bootstrap.servers"] == nil {
            throw .missingKey(
                "controller.quorum.bootstrap.servers",
                fix: "list some controllers: controller.quorum.bootstrap.servers=c1:9093,c2:9093")
        }
        if self.role == .controller, origins["listeners"] == nil {
            throw .missingKey(
                "listeners",
                fix: "set listeners=PLAINTEXT://:9093, or another port, for a controller")
        }
        var seen: Set<String> = []
        for directory in self.logDirectories where !seen.insert(directory).inserted {
            throw .conflict(
                at: origin(of: "log.dirs"), problem: "log.dirs lists \(directory) twice",
                fix: "list every directory once")
        }
    }

    private func validateQuorum() throws(ConfigurationError) {
        var servers: Set<Endpoint> = []
        for server in self.bootstrapServers where !servers.insert(server).inserted {
            throw .conflict(
                at: origin(of: "controller.quorum.bootstrap.servers"),
                problem: "controller.quorum.bootstrap.servers lists \(server) twice",
                fix: "list every controller once")
        }
    }

    private func validateAddresses() throws(ConfigurationError) {
        try validateListeners()
        if self.role == .controller, self.advertisedListener.port == 0 {
            throw .conflict(
                at: origin(
                    of: origins["advertised.listeners"] == nil
                        ? "listeners" : "advertised.listeners"),
                problem: "controller \(self.nodeID) can't advertise port 0",
                fix: "choose a port, such as 9093")
        }
    }

    private func validateTimesAndSizes() throws(ConfigurationError) {
        try require(
            self.maxReplicaLag >= self.replicaFetchMaxWait,
            "replica.lag.time.max.ms", "must not be below replica.fetch.wait.max.ms",
            "raise it to \(self.replicaFetchMaxWait.milliseconds) or more")
        try require(
            self.brokerHeartbeatInterval * 2 <= self.brokerSessionTimeout,
            "broker.heartbeat.interval.ms",
            "must allow for one lost heartbeat within broker.session.timeout.ms",
            "use at most \(self.brokerSessionTimeout.milliseconds / 2)")
        try require(
            self.maxMessageBytes <= self.requestMaxBytes,
            "message.max.bytes", "must not be above socket.request.max.bytes",
            "use at most \(self.requestMaxBytes)")
        try require(
            self.maxMessageBytes <= self.segmentBytes,
            "message.max.bytes", "must not be above log.segment.bytes",
            "use at most \(self.segmentBytes)")
        let retentionKeys = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"]
        try require(
            self.retention != .zero,
            retentionKeys.first { origins[$0] != nil } ?? "log.retention.ms",
            "must not be 0, which would delete all records", "use -1 for no limit")
        if let minimum = self.minInSyncReplicas, let factor = self.defaultReplicationFactor {
            try require(
                minimum <= factor,
                "min.insync.replicas", "must not be above default.replication.factor",
                "use at most \(factor)")
        }
    }

    func require(
        _ condition: Bool, _ key: String, _ problem: String, _ fix: String
    ) throws(ConfigurationError) {
        guard !condition else { return }
        throw .conflict(at: origin(of: key), problem: "\(key) \(problem)", fix: fix)
    }
}
