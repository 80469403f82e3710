import CommandSupport
import Configuration
import Essentials
import Glibc
import Metadata
import Quorum
import Raft
import Storage

/// The layout of a dev cluster: the ID, port and directories of every node.
struct DevPlan {
    struct Node: Sendable, Hashable {
        var role: NodeConfiguration.Role
        var id: Int32
        /// The listener for other nodes.
        var nodeListener: DevNetwork.Listener
        /// Brokers only; may include `nodeListener`.
        var clientListeners: [DevNetwork.Listener] = []
        /// Brokers only.
        var rack: String?
        /// `DIR/<role>-<id>`.
        var directory: String
        /// The number of log directories.
        var logDirectories = 1

        var name: String { "\(role.rawValue) \(id)" }
        /// All listeners, starting with `nodeListener`.
        var listeners: [DevNetwork.Listener] {
            [nodeListener] + clientListeners.filter { $0 != nodeListener }
        }
        /// The port of a controller, or of a broker's first client listener.
        var port: Int { (clientListeners.first ?? nodeListener).bound.port }
        var dataDirectory: String { directory + "/data" }
        /// All log directories, starting with `dataDirectory`.
        var dataDirectories: [String] {
            (0..<logDirectories).map { $0 == 0 ? dataDirectory : "\(dataDirectory)-\($0 + 1)" }
        }
        var logPath: String { directory + "/node.log" }
        var configurationPath: String { directory + "/node.properties" }
    }

    /// Controller IDs start here; broker IDs start at 1.
    static let firstControllerID: Int32 = 1_001

    let directory: String
    let controllers: [Node]
    let brokers: [Node]
    /// The `key=value` overrides for every node.
    let settings: [String]
    let network: DevNetwork

    init(
        directory: String, controllers: Int, brokers: Int, logDirectories: Int = 1,
        network: DevNetwork, settings: [String]
    ) {
        self.directory = directory
        self.settings = settings
        self.network = network
        self.controllers = (0..<controllers).map { index in
            let id = Self.firstControllerID + Int32(index)
            return Node(
                role: .controller, id: id, nodeListener: network.controllerListener(index),
                rack: nil, directory: "\(directory)/controller-\(id)")
        }
        self.brokers = (0..<brokers).map { index in
            let id = 1 + Int32(index)
            return Node(
                role: .broker, id: id, nodeListener: network.interBrokerListener(index),
                clientListeners: network.clientListeners(index), rack: "r\(id)",
                directory: "\(directory)/broker-\(id)", logDirectories: logDirectories)
        }
    }

    var nodes: [Node] { controllers + brokers }
    /// The first broker's first advertised address.
    var bootstrap: String { network.clientListeners(0)[0].advertised.description }
    var clusterFile: String { directory + "/cluster.json" }

    /// Loads the first node's configuration, whose security settings all nodes share.
    ///
    /// Call `prepare` first.
    func firstNodeConfiguration() throws -> NodeConfiguration {
        try NodeConfiguration.load(
            file: nodes.first?.configurationPath, environment: processEnvironment(), overrides: [])
    }

    /// Writes every node's configuration and formats new directories.
    ///
    /// - Returns: Whether the cluster already existed.
    func prepare() throws -> Bool {
        var clusterID: String?
        for node in nodes {
            if let found = try MetaProperties.read(from: node.dataDirectory) {
                _ = try MetaProperties.check(
                    node.dataDirectory, nodeID: NodeID(node.id), clusterID: clusterID)
                clusterID = found.clusterID
            }
        }
        try checkControllerCount(isNew: clusterID == nil)
        let cluster = clusterID ?? UniqueID.random().description
        for node in nodes {
            try makeDirectories(node.directory)
            try writeConfiguration(of: node)
        }
        try format(cluster)
        return clusterID != nil
    }

    /// Formats the nodes' directories.
    ///
    /// The controllers of a new cluster are its initial voters. A controller that is added later, or has lost its data,
    /// joins as an observer.
    private func format(_ cluster: String) throws {
        var directories: [Int32: DirectoryID] = [:]
        for node in controllers {
            directories[node.id] =
                try MetaProperties.read(from: node.dataDirectory)?.directoryID ?? .random()
        }
        // An interrupted first start can safely be redone, because no vote is cast before a controller runs.
        let isNew = try !controllers.contains { try hasRun($0) }
        let voters = VoterSet(
            controllers.map { node in
                Voter(
                    id: NodeID(node.id), directory: directories[node.id], host: DevNetwork.loopback,
                    port: node.port)
            })
        let first =
            isNew
            ? BootstrapMetadata(voters: voters, level: MetadataFeatures.supported.upperBound)
            : BootstrapMetadata()
        for node in nodes {
            let isFormatted = try MetaProperties.read(from: node.dataDirectory) != nil
            if node.role == .controller, isNew || !isFormatted {
                try makeDirectories(node.dataDirectory)
                // Write the metadata first, because a directory with meta.properties counts as formatted.
                try first.write(to: node.dataDirectory)
            }
            for path in node.dataDirectories where try MetaProperties.read(from: path) == nil {
                let id = path == node.dataDirectory ? directories[node.id] : nil
                try MetaProperties(
                    clusterID: cluster, nodeID: NodeID(node.id), directoryID: id ?? .random()
                ).write(to: path)
            }
        }
    }

    /// Returns whether the controller has ever been started with its current data.
    private func hasRun(_ node: Node) throws -> Bool {
        let fileSystem: any FileSystem = .local
        let folder = node.dataDirectory + "/" + LogDirectory.metadataFolder
        guard try fileSystem.isDirectory(folder) else { return false }
        return try fileSystem.contents(of: folder).contains { !SnapshotFile.isBootstrap($0) }
    }

    /// Throws if there are fewer controllers than before, because the remaining voters might not form a majority.
    private func checkControllerCount(isNew: Bool) throws {
        guard !isNew else { return }
        var existing = 0
        while true {
            let id = Self.firstControllerID + Int32(existing)
            let path = "\(directory)/controller-\(id)/data"
            guard try MetaProperties.read(from: path) != nil else { break }
            existing += 1
        }
        guard existing <= controllers.count else {
            throw CommandFailure(
                "\(directory) contains a cluster with \(existing) controllers; start it with "
                    + "--controllers \(existing), or use another --data directory")
        }
    }

    /// Validates and writes a node's configuration file.
    private func writeConfiguration(of node: Node) throws {
        let servers = controllers.map(\.nodeListener.advertised.description)
        // All nodes share one machine, so divide its cores among the brokers.
        let loops = max(1, availableCores() / max(1, brokers.count))
        var lines = [
            "# Written by `millrace dev` at every start.",
            "process.roles=\(node.role.rawValue)",
            "node.id=\(node.id)",
            "controller.quorum.bootstrap.servers=\(servers.joined(separator: ","))",
            "log.dirs="
                + node.dataDirectories.joined(separator: ",").replacing("\\", with: "\\\\"),
        ]
        if let rack = node.rack { lines.append("broker.rack=\(rack)") }
        lines += listenerSettings(of: node)
        // A shared advertised address would send every client to the same node.
        let managedKeys =
            lines.dropFirst().map { String($0.prefix { $0 != "=" }) } + ["advertised.listeners"]
        try rejectOverrides(of: managedKeys)
        lines.append("num.network.threads=\(loops)")
        // There is no DNS record or load balancer to wait for on one machine.
        if node.role == .controller { lines.append("broker.stabilization.ms=1000") }
        // Validate the overrides as overrides, so that an error names the offending argument.
        _ = try NodeConfiguration.load(
            properties: lines.joined(separator: "\n"), path: node.configurationPath,
            environment: processEnvironment(), overrides: settings)
        for setting in settings {
            lines.removeAll { $0.hasPrefix(setting.prefix { $0 != "=" } + "=") }
            lines.append(setting)
        }
        try writeAtomically(lines.joined(separator: "\n") + "\n", to: node.configurationPath)
    }

    private func listenerSettings(of node: Node) -> [String] {
        func line(_ key: String, _ item: (DevNetwork.Listener) -> String) -> String {
            key + "=" + node.listeners.map(item).joined(separator: ",")
        }
        let listeners = line("listeners") { "\($0.name)://\($0.bound)" }
        guard node.listeners.count > 1 else { return [listeners] }
        return [
            listeners, line("advertised.listeners") { "\($0.name)://\($0.advertised)" },
            line("listener.security.protocol.map") {
                "\($0.name):\(network.securityProtocol.rawValue)"
            },
            "inter.broker.listener.name=\(node.nodeListener.name)",
        ]
    }

    /// Throws if `--set` or the environment, which all nodes share, has one of these keys.
    private func rejectOverrides(of keys: [String]) throws(CommandFailure) {
        let environment = processEnvironment()
        for key in keys {
            let problem = "`millrace dev` sets \(key) for each node"
            let advice =
                key.hasSuffix("listeners") ? ", and use --bind, --port and --advertise" : ""
            if let setting = settings.first(where: { $0.hasPrefix(key + "=") }) {
                throw CommandFailure("--set \(setting): \(problem); remove this option\(advice)")
            }
            if let variable = NodeConfiguration.key(key)?.environmentVariable,
                environment[variable] != nil
            {
                throw CommandFailure("\(variable): \(problem); unset this variable\(advice)")
            }
        }
    }
}
