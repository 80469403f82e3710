import Essentials
import FoundationEssentials
import Raft
import Records
import Storage

/// The `quorum-state` file: a replica's epoch and vote as JSON, replaced atomically.
///
/// The last field is a checksum of the others; files from earlier releases lack it.
struct QuorumStateFile: Sendable {
    static let name = "quorum-state"
    private static let maxSize = 1 << 16

    let directory: String
    let fileSystem: any FileSystem

    var path: String { "\(directory)/\(Self.name)" }

    private struct Content: Codable {
        var dataVersion = 1
        var clusterId: String
        var leaderEpoch: Int32
        /// -1 for none.
        var leaderId: Int32
        /// Absent if there is no vote; -1 for an unknown vote that counts as cast.
        var votedId: Int32?
        var votedDirectoryId: String?
        /// The raw `VoterIntegrity`; absent if the state is intact.
        var past: String?
    }

    enum ReadResult {
        case missing
        /// The file is unreadable or corrupt.
        case corrupt(reason: String)
        case state(ElectionState)
    }

    /// Reads the last persisted state.
    ///
    /// - Throws: if the file is valid but has an unknown version or another cluster's id.
    func read(clusterID: String) throws(QuorumError) -> ReadResult {
        let bytes: [UInt8]?
        do throws(FileError) {
            guard let size = try fileSystem.size(of: path) else { return .missing }
            // An oversized file counts as corrupt, not as missing.
            bytes = size <= Self.maxSize ? try fileSystem.readFile(path) : nil
        } catch {
            return .corrupt(reason: "\(error)")
        }
        guard let bytes else { return .corrupt(reason: "the file is too large") }
        guard Self.hasValidChecksum(bytes) else {
            return .corrupt(reason: "checksum mismatch")
        }
        guard let content = try? JSONDecoder().decode(Content.self, from: Data(bytes)) else {
            return .corrupt(reason: "malformed JSON")
        }
        guard content.dataVersion == 1 else {
            throw .corruptState(path: path, reason: "unknown version \(content.dataVersion)")
        }
        guard content.clusterId == clusterID else {
            throw .corruptState(
                path: path, reason: "it belongs to cluster \(content.clusterId)")
        }
        guard content.leaderEpoch >= 0, LeaderEpoch(content.leaderEpoch) <= ElectionState.maxEpoch
        else { return .corrupt(reason: "epoch \(content.leaderEpoch)") }
        var votedFor: ReplicaKey?
        if let id = content.votedId {
            votedFor = ReplicaKey(id: NodeID(id))
            if let directory = content.votedDirectoryId {
                guard let directory = DirectoryID(directory) else {
                    return .corrupt(reason: "directory id \(directory)")
                }
                votedFor?.directory = directory
            }
        }
        guard let past = content.past.map({ VoterIntegrity(rawValue: $0) }) ?? .known else {
            return .corrupt(reason: "unknown value of \"past\": \(content.past ?? "")")
        }
        return .state(
            ElectionState(
                epoch: LeaderEpoch(content.leaderEpoch), votedFor: votedFor,
                leader: content.leaderId < 0 ? nil : NodeID(content.leaderId), integrity: past))
    }

    /// Renames a corrupt file, keeping it for inspection.
    func quarantine() throws(FileError) {
        try fileSystem.rename(path, to: path + ".damaged")
        try fileSystem.syncDirectory(directory)
    }

    private static let checksumKey = Array(#","checksum":""#.utf8)

    private static func hasValidChecksum(_ bytes: [UInt8]) -> Bool {
        let text = bytes.last == UInt8(ascii: "\n") ? bytes.dropLast() : bytes[...]
        // Eight digits, a quote and a brace follow the key.
        let start = text.count - checksumKey.count - 10
        guard start >= 0, text[start...].starts(with: checksumKey) else { return true }
        return Array(text) == adding(checksum: Array(text[..<start]) + [UInt8(ascii: "}")])
    }

    /// Returns the JSON object with its checksum appended as the last field.
    private static func adding(checksum object: [UInt8]) -> [UInt8] {
        let digits = String(object.withUnsafeBytes { CRC32C.checksum($0) }, radix: 16)
        let padding = String(repeating: "0", count: max(0, 8 - digits.utf8.count))
        return object.dropLast() + checksumKey + Array("\(padding)\(digits)\"}".utf8)
    }

    /// Replaces the file; it is durable when this returns.
    func write(_ state: ElectionState, clusterID: String) throws(LogError) {
        let content = Content(
            clusterId: clusterID, leaderEpoch: state.epoch.rawValue,
            leaderId: state.leader?.rawValue ?? -1, votedId: state.votedFor?.id.rawValue,
            votedDirectoryId: state.votedFor?.directory?.description,
            past: state.integrity == .known ? nil : state.integrity.rawValue)
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        let bytes: [UInt8]
        do {
            bytes =
                Self.adding(checksum: Array(try encoder.encode(content))) + [UInt8(ascii: "\n")]
        } catch {
            throw .offline("the quorum state can't be written as JSON: \(error)")
        }
        do throws(FileError) {
            try fileSystem.replaceFile(Self.name, in: directory, with: bytes)
        } catch {
            throw .io(error)
        }
    }
}
