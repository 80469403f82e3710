import ArgumentParser
import Configuration
import Essentials
import FoundationEssentials
import Glibc
import Millrace
import Quorum
import Storage

/// `millrace storage restore`: writes a lost `meta.properties` again.
struct StorageRestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Write a lost or damaged meta.properties again, beside the logs that are there.",
        discussion: """
            The ids come from the cluster, which remembers them. Without a cluster that answers, give \
            --cluster-id and --directory-id. Nothing else is touched. A directory that is empty has lost \
            its logs too: format it as a new one.
            """)

    @OptionGroup var node: NodeOptions

    @Option(help: ArgumentHelp("The cluster's id, if it can't be asked.", valueName: "id"))
    var clusterID: String?

    @Option(
        help: ArgumentHelp(
            "The id that the directory had, if the cluster can't be asked, or several lost theirs.",
            valueName: "id"))
    var directoryID: String?

    @OptionGroup var client: ClientOptions

    func validate() throws {
        if let clusterID, !MetaProperties.isValidClusterID(clusterID) {
            throw ValidationError("'\(clusterID)' is not a cluster's id.")
        }
        if let directoryID, (DirectoryID(directoryID) ?? .zero) == .zero {
            throw ValidationError("'\(directoryID)' is not a directory's id.")
        }
    }

    func run() async throws {
        let configuration = try node.load()
        let (lost, known) = try survey(configuration)
        guard let directory = lost.first else {
            return print(
                "Nothing is lost: every directory with logs has its \(MetaProperties.fileName).")
        }
        guard lost.count == 1 else {
            throw CommandFailure(
                "\(lost.joined(separator: ", ")) have all lost their \(MetaProperties.fileName), and only you may know which had which "
                    + "id; restore one after the other, with --set log.dirs=DIRECTORY --directory-id ID"
            )
        }
        let isVoter = configuration.role == .controller
        if isVoter, access("\(directory)/\(QuorumNode.stateFileName)", F_OK) != 0 {
            throw CommandFailure(
                "\(directory) has also lost its \(QuorumNode.stateFileName), and with it for whom it voted; replace this "
                    + "controller: `millrace quorum remove-voter \(configuration.nodeID)`, move the "
                    + "directory away, and format it with --no-initial-controllers")
        }
        let (cluster, id) = try await identity(configuration, known)
        let file = directory + "/" + MetaProperties.fileName
        // The damaged file is kept, because a person may still learn something from it.
        if access(file, F_OK) == 0 { rename(file, file + ".damaged") }
        try MetaProperties(clusterID: cluster, nodeID: configuration.nodeID, directoryID: id)
            .write(to: directory)
        print(
            "\(directory) belongs to node \(configuration.nodeID) of cluster \(cluster) again, as "
                + "directory \(id)")
    }

    /// The directories with logs that don't say whose they are, and what the others say.
    private func survey(
        _ configuration: NodeConfiguration
    ) throws -> (lost: [String], known: [MetaProperties]) {
        var (lost, known): ([String], [MetaProperties]) = ([], [])
        for directory in configuration.allDirectories {
            do throws(MetaPropertiesError) {
                known.append(try MetaProperties.check(directory, nodeID: configuration.nodeID))
            } catch {
                switch error {
                case .lost, .damaged: lost.append(directory)
                case .notFormatted: break
                case .otherCluster, .otherNode, .otherVersion, .failed:
                    throw CommandFailure("\(error)")
                }
            }
        }
        return (lost, known)
    }

    private func identity(
        _ configuration: NodeConfiguration, _ known: [MetaProperties]
    ) async throws -> (cluster: String, directory: DirectoryID) {
        let id = configuration.nodeID
        let given = directoryID.flatMap { DirectoryID($0) }
        if let given, let cluster = clusterID ?? known.first?.clusterID { return (cluster, given) }
        return try await client.withClient(notice: nil) { client in
            let admin = Admin(client: client)
            let (cluster, controllers) = try await quorum(admin)
            if let expected = clusterID ?? known.first?.clusterID, expected != cluster {
                throw CommandFailure(
                    "the cluster that answers is \(cluster), not \(expected); name a node of the right "
                        + "one with --bootstrap")
            }
            if let given { return (cluster, given) }
            let remembered =
                configuration.role == .controller
                ? controllers.filter { $0.id == id.rawValue }.compactMap(\.directory)
                : try await registeredDirectories(of: id.rawValue, admin)
            let missing = Set(remembered.compactMap { DirectoryID($0) })
                .subtracting(known.map(\.directoryID))
            guard let found = missing.first, missing.count == 1 else {
                throw CommandFailure(
                    "the cluster remembers \(missing.count) directories of node \(id) that could be this "
                        + "one (\(missing.map(\.description).sorted().joined(separator: ", "))); say "
                        + "which with --directory-id")
            }
            return (cluster, found)
        }
    }

    /// The cluster's id, and the metadata log directories of its controllers.
    private func quorum(
        _ admin: Admin
    ) async throws -> (cluster: String, controllers: [(id: Int32, directory: String?)]) {
        let finding = try await LeaderInquiry(admin: admin).ask { limit throws(MillraceError) in
            try await admin.describeQuorum(timeout: limit)
        }
        switch finding {
        case .answered(let quorum):
            let all = quorum.voters + quorum.observers
            return (quorum.clusterID, all.map { ($0.id, $0.directoryID) })
        case .leaderless(let survey):
            // This controller may be the voter that the quorum lacks.
            return (survey.best?.clusterID ?? "", survey.voters.map { ($0.id, $0.directoryID) })
        }
    }

    /// The ids of all log directories that a broker had when it last registered.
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
