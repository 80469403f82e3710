import ArgumentParser
import Configuration
import Essentials
import Metadata
import Quorum
import Raft
import Storage

/// The contents of a new controller's bootstrap snapshot.
struct BootstrapMetadata {
    /// The initial voters of a new cluster, or `nil` for a controller that joins an existing one.
    var voters: VoterSet?
    /// The initial `millrace.metadata.version`, or `nil` for a controller that joins an existing cluster.
    var level: Int32?

    /// Writes the bootstrap snapshot, replacing any files left by an interrupted format.
    func write(to metadataLogDirectory: String) throws {
        let records = level.map {
            MetadataRecord.featureLevel(name: MetadataFeatures.metadataVersion, level: $0).encoded()
        }
        try BootstrapSnapshot.write(
            to: metadataLogDirectory, voters: voters, records: records.map { [$0] } ?? [],
            timestamp: SystemClock.unixMilliseconds)
    }

    /// Parses a list of `id@host:port:directory-id`.
    static func parseVoters(_ text: String) throws(ValidationError) -> VoterSet {
        var voters: [Voter] = []
        for entry in text.split(separator: ",", omittingEmptySubsequences: false) {
            let entry = entry.filter { $0 != " " }
            let malformed = ValidationError(
                "'\(entry)' is not id@host:port:directory-id, for example"
                    + " 1001@c1.example.com:9093:AAAAAAAAAAAAAAAAAAAAAQ. Generate a directory ID with"
                    + " `millrace storage random-id` for each controller.")
            guard let at = entry.firstIndex(of: "@"), let colon = entry.lastIndex(of: ":"),
                at < colon, let id = Int32(entry[..<at]), id >= 0,
                let endpoint = Endpoint(String(entry[entry.index(after: at)..<colon])),
                endpoint.isReachable,
                let directory = DirectoryID(String(entry[entry.index(after: colon)...])),
                directory != .zero
            else { throw malformed }
            if voters.contains(where: { $0.id.rawValue == id || $0.directory == directory }) {
                throw ValidationError(
                    "--initial-controllers lists node \(id) or its directory ID twice; every"
                        + " controller needs a unique node ID and directory ID.")
            }
            voters.append(
                Voter(
                    id: NodeID(id), directory: directory, host: endpoint.host,
                    port: endpoint.port))
        }
        guard let set = VoterSet(voters) else {
            throw ValidationError("--initial-controllers must list at least one controller.")
        }
        return set
    }
}

extension SnapshotFile {
    /// Returns whether `name` is a complete or partial bootstrap snapshot.
    static func isBootstrap(_ name: String) -> Bool {
        let own = SnapshotFile.name(of: BootstrapSnapshot.id)
        return name == own || name == own + ".part"
    }
}
