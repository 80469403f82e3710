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
        if !isSet("log.roll.ms") { self.segmentAge = .milliseconds(self.logRollHours * 3_600_000) }
    }

    /// Returns the missing settings and the violated constraints between settings.
    ///
    /// - Parameter invalidKeys: Keys whose values were invalid. Problems that only follow from that are omitted.
    func problems(ignoring invalidKeys: Set<String>) -> [ConfigurationError] {
        var check = ConfigurationCheck(origins: origins, invalidKeys: invalidKeys)
        validateIdentity(&check)
        if invalidKeys.isDisjoint(with: ["listeners", "listener.security.protocol.map"]) {
            validateAddresses(&check)
        }
        validateSecurity(&check)
        validateTimesAndSizes(&check)
        return check.problems
    }

    private func validateIdentity(_ check: inout ConfigurationCheck) {
        let servers = "controller.quorum.bootstrap.servers"
        check.requireKey("process.roles", "set process.roles=broker or process.roles=controller")
        check.requireKey("node.id", "set node.id to a number that is unique in the cluster")
        check.requireKey(servers, "list some controllers: \(servers)=c1:9093,c2:9093")
        if self.role == .controller {
            check.requireKey(
                "listeners", "set listeners=PLAINTEXT://:9093, or another port, for a controller")
        }
        check.requireDistinct(self.logDirectories, "log.dirs", "list every directory once")
        check.requireDistinct(self.bootstrapServers, servers, "list every controller once")
    }

    private func validateAddresses(_ check: inout ConfigurationCheck) {
        validateListeners(&check)
        check.require(
            self.maxConnectionsPerHost != 0 || self.maxConnectionsByHost.values.contains { $0 > 0 },
            "max.connections.per.ip", "is 0, so no host could connect",
            "list the nodes and clients in max.connections.per.ip.overrides")
        let advertised = self.advertisedListeners.first { $0.name == nodeListenerName }
        if self.role == .controller, advertised?.endpoint.port == 0 {
            check.add(
                .conflict(
                    at: origins["advertised.listeners"] ?? origin(of: "listeners"),
                    problem: "controller \(self.nodeID) can't advertise port 0",
                    fix: "choose a port, such as 9093"))
        }
    }

    private func validateTimesAndSizes(_ check: inout ConfigurationCheck) {
        check.require(
            self.maxReplicaLag >= self.replicaFetchMaxWait,
            "replica.lag.time.max.ms", "must not be below replica.fetch.wait.max.ms",
            "raise it to \(self.replicaFetchMaxWait.milliseconds) or more")
        check.require(
            self.brokerHeartbeatInterval * 2 <= self.brokerSessionTimeout,
            "broker.heartbeat.interval.ms",
            "must allow for one lost heartbeat within broker.session.timeout.ms",
            "use at most \(self.brokerSessionTimeout.milliseconds / 2)")
        check.require(
            self.maxMessageBytes <= self.requestMaxBytes,
            "message.max.bytes", "must not be above socket.request.max.bytes",
            "use at most \(self.requestMaxBytes)")
        check.require(
            self.maxMessageBytes <= self.segmentBytes,
            "message.max.bytes", "must not be above log.segment.bytes",
            "use at most \(self.segmentBytes)")
        let retentionKeys = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"]
        check.require(
            self.retention != .zero,
            retentionKeys.first { origins[$0] != nil } ?? "log.retention.ms",
            "must not be 0, which would delete all records", "use -1 for no limit")
        if let minimum = self.minInSyncReplicas, let factor = self.defaultReplicationFactor {
            check.require(
                minimum <= factor,
                "min.insync.replicas", "must not be above default.replication.factor",
                "use at most \(factor)")
        }
    }
}
