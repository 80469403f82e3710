import ArgumentParser
import CommandSupport
import Configuration
import Essentials
import Metadata
import Quorum
import Raft
import Storage

/// `millrace storage format`: formats a node's directories before its first start.
struct StorageFormatCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "format",
        abstract: "Format a node's log.dirs and metadata.log.dir before its first start.",
        discussion: """
            A controller requires exactly one of three options; a broker takes none of them.

            --standalone bootstraps a new cluster with this controller as the only voter. More voters can be added later.

            --initial-controllers bootstraps a new cluster with several voters. Pass the same list on each of them, and \
            generate their directory IDs with `millrace storage random-id`.

            --no-initial-controllers joins an existing quorum as an observer. Promote the controller with \
            `millrace quorum add-voter`.
            """)

    @OptionGroup var node: NodeOptions

    @Option(
        help: ArgumentHelp(
            "The cluster ID, identical on all nodes and shown by `millrace quorum status`. For a new cluster,"
                + " defaults to a random ID.", valueName: "id"))
    var clusterID: String?

    @Flag(help: "Bootstrap a new cluster with this controller as the only voter.")
    var standalone = false

    @Option(
        help: ArgumentHelp(
            "Comma-separated initial voters of a new cluster, including this controller.",
            valueName: "id@host:port:directory-id,..."))
    var initialControllers: String?

    @Flag(help: "Join an existing cluster as an observer.")
    var noInitialControllers = false

    @Option(
        help: ArgumentHelp(
            "The ID of the metadata log directory. Defaults to this node's entry in"
                + " --initial-controllers, or a random ID.", valueName: "id"))
    var directoryID: String?

    @Option(
        help: ArgumentHelp(
            "The initial millrace.metadata.version of a new cluster. Defaults to the latest.",
            valueName: "n"))
    var metadataVersion: Int32?

    @Flag(help: "Skip directories that are already formatted.")
    var ignoreFormatted = false

    func validate() throws {
        if let clusterID, !MetaProperties.isValidClusterID(clusterID) {
            throw ValidationError(
                "--cluster-id must be 1 to 64 letters, digits, dots, dashes or underscores.")
        }
        guard bootstrapOptionCount <= 1 else {
            throw ValidationError(
                "Specify only one of --standalone, --initial-controllers and --no-initial-controllers."
            )
        }
        if let initialControllers { _ = try BootstrapMetadata.parseVoters(initialControllers) }
        if let directoryID, (DirectoryID(directoryID) ?? .zero) == .zero {
            throw ValidationError(
                "'\(directoryID)' is not a directory ID; generate one with `millrace storage random-id`."
            )
        }
        let levels = MetadataFeatures.supported
        if let metadataVersion, !levels.contains(metadataVersion) {
            throw ValidationError(
                "--metadata-version must be \(levels.lowerBound) to \(levels.upperBound) in this"
                    + " release.")
        }
        if noInitialControllers, metadataVersion != nil {
            throw ValidationError(
                "--metadata-version can't be used with --no-initial-controllers: a joining controller"
                    + " uses the cluster's millrace.metadata.version.")
        }
    }

    /// The number of quorum bootstrap options that were given.
    private var bootstrapOptionCount: Int {
        (standalone ? 1 : 0) + (initialControllers == nil ? 0 : 1) + (noInitialControllers ? 1 : 0)
    }

    func run() async throws {
        let configuration = try node.load()
        let plan = try plan(for: configuration)
        let found = try configuration.allDirectories.map {
            (directory: $0, properties: try MetaProperties.read(from: $0))
        }
        let cluster = try clusterID(of: found, configuration)
        for (directory, properties) in found where properties == nil {
            let logs = MetaProperties.logs(in: directory)
            guard logs.isEmpty else {
                throw CommandFailure(
                    "\(MetaPropertiesError.lost(directory: directory, logs: logs)); nothing was "
                        + "changed")
            }
        }
        for (directory, properties) in found {
            let isMetadata = directory == configuration.metadataLogDirectory
            if let properties {
                if isMetadata, let expectedID = plan.directory, expectedID != properties.directoryID
                {
                    throw CommandFailure(
                        "\(directory) is formatted with directory ID \(properties.directoryID), not"
                            + " \(expectedID); nothing was changed")
                }
                print("\(directory) was already formatted")
                continue
            }
            let id = isMetadata ? plan.directory ?? .random() : .random()
            if isMetadata, configuration.role == .controller {
                try checkNoExistingMetadata(in: directory)
                // Write the metadata first, because a directory with meta.properties counts as formatted.
                try plan.bootstrapMetadata(configuration, id).write(to: directory)
            }
            try MetaProperties(
                clusterID: cluster.id, nodeID: configuration.nodeID, directoryID: id
            ).write(to: directory)
            print(
                "Formatted \(directory) for node \(configuration.nodeID) of cluster \(cluster.id), "
                    + "directory \(id)")
        }
        if cluster.isNew { print("Format the other nodes with --cluster-id \(cluster.id)") }
    }

    /// How to bootstrap this controller's quorum.
    private struct Plan {
        /// The required ID of the metadata log directory, or `nil` for any.
        var directory: DirectoryID?
        var bootstrapMetadata: (NodeConfiguration, DirectoryID) throws -> BootstrapMetadata
    }

    private func plan(for configuration: NodeConfiguration) throws -> Plan {
        let directory = directoryID.flatMap { DirectoryID($0) }
        guard configuration.role == .controller else {
            guard bootstrapOptionCount == 0, directoryID == nil, metadataVersion == nil else {
                throw ValidationError(
                    "Node \(configuration.nodeID) is a broker, so the controller options do not apply: remove"
                        + " --standalone, --initial-controllers, --no-initial-controllers,"
                        + " --directory-id and --metadata-version.")
            }
            return Plan(directory: nil) { _, _ in BootstrapMetadata() }
        }
        let level = metadataVersion ?? MetadataFeatures.supported.upperBound
        if standalone {
            return Plan(directory: directory) { configuration, id in
                let listener = configuration.advertisedListener
                return BootstrapMetadata(
                    voters: VoterSet([
                        Voter(
                            id: configuration.nodeID, directory: id, host: listener.host,
                            port: listener.port)
                    ]), level: level)
            }
        }
        if noInitialControllers {
            return Plan(directory: directory) { _, _ in BootstrapMetadata() }
        }
        guard let initialControllers else {
            throw ValidationError(
                "Specify how controller \(configuration.nodeID) joins the quorum: --standalone for"
                    + " the first controller of a new cluster, --initial-controllers for a new cluster with"
                    + " several, or --no-initial-controllers to join an existing cluster.")
        }
        let voters = try BootstrapMetadata.parseVoters(initialControllers)
        guard let own = voters.voters.first(where: { $0.id == configuration.nodeID }) else {
            throw ValidationError(
                "--initial-controllers does not list this controller, node \(configuration.nodeID);"
                    + " to join an existing cluster, use --no-initial-controllers.")
        }
        guard own.port == configuration.advertisedListener.port else {
            throw ValidationError(
                "--initial-controllers lists \(own.host):\(own.port), but controller"
                    + " \(own.id) advertises \(configuration.advertisedListener); they must match.")
        }
        guard directory == nil || directory == own.directory else {
            throw ValidationError(
                "--directory-id differs from the entry for node \(own.id) in --initial-controllers;"
                    + " remove --directory-id.")
        }
        return Plan(directory: own.directory) { _, _ in
            BootstrapMetadata(voters: voters, level: level)
        }
    }

    private func clusterID(
        of found: [(directory: String, properties: MetaProperties?)],
        _ configuration: NodeConfiguration
    ) throws -> (id: String, isNew: Bool) {
        var id = clusterID
        for case (let directory, let properties?) in found {
            guard ignoreFormatted else {
                throw CommandFailure(
                    "\(directory) is already formatted for node \(properties.nodeID) of cluster "
                        + "\(properties.clusterID); nothing was changed (use --ignore-formatted to skip "
                        + "formatted directories)")
            }
            let checked = try MetaProperties.check(
                directory, nodeID: configuration.nodeID, clusterID: id)
            id = checked.clusterID
        }
        if let id { return (id, false) }
        // A node that joins an existing cluster must not get a random cluster ID.
        guard configuration.role == .controller, !noInitialControllers else {
            throw ValidationError(
                "A \(configuration.role.rawValue) that joins a cluster requires --cluster-id."
                    + " `millrace quorum status` shows the ID, and `millrace storage format` printed it"
                    + " for the first controller.")
        }
        return (UniqueID.random().description, true)
    }

    /// Throws if an unformatted directory contains metadata, which may belong to another node.
    private func checkNoExistingMetadata(in directory: String) throws {
        let folder = directory + "/" + LogDirectory.metadataFolder
        let fileSystem: any FileSystem = .local
        guard try fileSystem.isDirectory(folder) else { return }
        let others = try fileSystem.contents(of: folder).filter { !SnapshotFile.isBootstrap($0) }
        guard others.isEmpty else {
            throw CommandFailure(
                "\(folder) contains metadata (\(others.sorted().prefix(3).joined(separator: ", "))), but "
                    + "\(directory) has no \(MetaProperties.fileName); restore that file, or move "
                    + "the metadata directory elsewhere")
        }
    }
}

/// `millrace storage random-id`: generates a cluster ID or directory ID.
struct StorageRandomIDCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "random-id",
        abstract: "Generate a random cluster ID or directory ID.")

    func run() {
        print(UniqueID.random())
    }
}
