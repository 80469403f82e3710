import ArgumentParser
import CommandSupport
import Configuration
import Essentials
import FoundationEssentials
import Glibc
import Millrace
import Quorum
import Storage

/// `millrace storage restore`: recreates a missing or corrupt `meta.properties`.
struct StorageRestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Recreate a missing or corrupt meta.properties file, keeping the logs.",
        discussion: """
            The IDs are read from the cluster metadata. If the cluster is unreachable, pass --cluster-id and \
            --directory-id. No other file is modified. If the directory is empty, its logs are lost too: use \
            `millrace storage format` instead.
            """)

    @OptionGroup var node: NodeOptions

    @Option(help: ArgumentHelp("The cluster ID, if the cluster is unreachable.", valueName: "id"))
    var clusterID: String?

    @Option(
        help: ArgumentHelp(
            "The directory's original ID, if the cluster is unreachable or several directories are affected.",
            valueName: "id"))
    var directoryID: String?

    @OptionGroup var client: ClientOptions

    func validate() throws {
        if let clusterID, !MetaProperties.isValidClusterID(clusterID) {
            throw ValidationError("'\(clusterID)' is not a valid cluster ID.")
        }
        if let directoryID, (DirectoryID(directoryID) ?? .zero) == .zero {
            throw ValidationError("'\(directoryID)' is not a valid directory ID.")
        }
    }

    func run() async throws {
        let configuration = try node.load()
        let (lost, intact) = try scanDirectories(configuration)
        guard let directory = lost.first else {
            return print(
                "Nothing to restore: every directory with logs has a valid \(MetaProperties.fileName)."
            )
        }
        guard lost.count == 1 else {
            throw CommandFailure(
                "\(lost.joined(separator: ", ")) have all lost their \(MetaProperties.fileName), so their IDs can't be matched "
                    + "automatically; restore them one at a time, with --set log.dirs=DIRECTORY --directory-id ID"
            )
        }
        let isVoter = configuration.role == .controller
        if isVoter, access("\(directory)/\(QuorumNode.stateFileName)", F_OK) != 0 {
            throw CommandFailure(
                "\(directory) has also lost its \(QuorumNode.stateFileName), which records its vote; replace this "
                    + "controller: `millrace quorum remove-voter \(configuration.nodeID)`, move the "
                    + "directory away, and format it with --no-initial-controllers")
        }
        let (cluster, id) = try await resolveIDs(configuration, intact)
        let file = directory + "/" + MetaProperties.fileName
        // Keep the corrupt file for later inspection.
        if access(file, F_OK) == 0 { rename(file, file + ".damaged") }
        try MetaProperties(clusterID: cluster, nodeID: configuration.nodeID, directoryID: id)
            .write(to: directory)
        print(
            "Restored \(directory) for node \(configuration.nodeID) of cluster \(cluster), "
                + "directory \(id)")
    }

    /// Returns the directories whose `meta.properties` is missing or corrupt, and the properties of the others.
    private func scanDirectories(
        _ configuration: NodeConfiguration
    ) throws -> (lost: [String], intact: [MetaProperties]) {
        var (lost, intact): ([String], [MetaProperties]) = ([], [])
        for directory in configuration.allDirectories {
            do throws(MetaPropertiesError) {
                intact.append(try MetaProperties.check(directory, nodeID: configuration.nodeID))
            } catch {
                switch error {
                case .lost, .corrupt: lost.append(directory)
                case .notFormatted: break
                case .otherCluster, .otherNode, .otherVersion, .writtenByKafka, .failed:
                    throw CommandFailure("\(error)")
                }
            }
        }
        return (lost, intact)
    }

    private func resolveIDs(
        _ configuration: NodeConfiguration, _ intact: [MetaProperties]
    ) async throws -> (cluster: String, directory: DirectoryID) {
        let id = configuration.nodeID
        let given = directoryID.flatMap { DirectoryID($0) }
        if let given, let cluster = clusterID ?? intact.first?.clusterID { return (cluster, given) }
        return try await client.withClient(notice: nil) { client in
            let admin = Admin(client: client)
            let (cluster, controllers) = try await quorum(admin)
            if let expected = clusterID ?? intact.first?.clusterID, expected != cluster {
                throw CommandFailure(
                    "connected to cluster \(cluster), but expected \(expected); specify a node of that "
                        + "cluster with --bootstrap")
            }
            if let given { return (cluster, given) }
            let registered =
                configuration.role == .controller
                ? controllers.filter { $0.id == id.rawValue }.compactMap(\.directory)
                : try await registeredDirectories(of: id.rawValue, admin)
            let missing = Set(registered.compactMap { DirectoryID($0) })
                .subtracting(intact.map(\.directoryID))
            guard let found = missing.first, missing.count == 1 else {
                throw CommandFailure(
                    "the cluster metadata has \(missing.count) candidate directory IDs for node \(id) "
                        + "(\(missing.map(\.description).sorted().joined(separator: ", "))); specify "
                        + "one with --directory-id")
            }
            return (cluster, found)
        }
    }

    /// Returns the cluster ID and the metadata directory ID of each controller.
    private func quorum(
        _ admin: Admin
    ) async throws -> (cluster: String, controllers: [(id: Int32, directory: String?)]) {
        let result = try await ActiveControllerQuery(admin: admin).run {
            limit throws(MillraceError) in
            try await admin.describeQuorum(timeout: limit)
        }
        switch result {
        case .response(let quorum):
            let all = quorum.voters + quorum.observers
            return (quorum.clusterID, all.map { ($0.id, $0.directoryID) })
        case .leaderless(let clusterStatus):
            // The quorum may be leaderless because this very controller is down.
            return (
                clusterStatus.mostRecent?.clusterID ?? "",
                clusterStatus.voters.map { ($0.id, $0.directoryID) }
            )
        }
    }

    /// Returns the IDs of the log directories in a broker's latest registration.
    private func registeredDirectories(of id: Int32, _ admin: Admin) async throws -> [String] {
        struct Registration: Decodable {
            var logDirectoryIds: [String]
            var offlineLogDirectoryIds: [String]?
        }
        guard case .value(let json) = try await admin.showMetadata(at: "/brokers/\(id)").content
        else { return [] }
        let registration = try JSONDecoder().decode(Registration.self, from: Data(json.utf8))
        return registration.logDirectoryIds + (registration.offlineLogDirectoryIds ?? [])
    }
}
