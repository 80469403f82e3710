import Essentials
import NIOCore
import Raft
import Records

/// A Raft control record in the metadata log or a snapshot.
///
/// Types and layouts are Kafka's: KIP-595 (leader change), KIP-630 (snapshot header and footer) and KIP-853 (voters). A
/// version above 0 may only add tagged fields, which are skipped.
enum ControlRecord: Hashable, Sendable {
    case leaderChange(leader: NodeID, voters: [NodeID], grantingVoters: [NodeID])
    /// The first record of a snapshot, with the append time of the last record it replaces.
    case snapshotHeader(lastContainedTimestamp: Int64)
    /// The last record of a snapshot; a file without it is incomplete.
    case snapshotFooter
    case voters(VoterSet)
    /// A type that this release does not know.
    case other(type: Int16)

    struct Malformed: Error, Hashable, CustomStringConvertible {
        var description: String
    }

    /// Kafka's control record type ids.
    private enum Kind: Int16 {
        case leaderChange = 2
        case snapshotHeader = 3
        case snapshotFooter = 4
        case voters = 6
    }

    /// The listener name under which a voter's endpoint is kept.
    private static let listenerName = "CONTROLLER"
    /// The versions of the voter protocol (`kraft.version`) that this release supports.
    private static let supportedVersions: ClosedRange<Int16> = 0...1
    /// A record with more voters is rejected.
    static let maxVoters = 1_000
    private static let maxEndpoints = 16
    private static let maxHostBytes = 1_024

    init(key: ByteBuffer?, value: ByteBuffer?) throws(Malformed) {
        guard var key, let version = key.readInteger(as: Int16.self), version >= 0,
            let type = key.readInteger(as: Int16.self)
        else { throw Malformed(description: "a control record has no type") }
        guard let kind = Kind(rawValue: type) else {
            self = .other(type: type)
            return
        }
        var reader = KafkaFieldReader(Array(buffer: value ?? ByteBuffer()), isFlexible: true)
        guard let version = try? reader.readInt16(), version >= 0,
            let record = try? Self.read(kind, from: &reader),
            (try? reader.skipTaggedFields()) != nil, reader.isAtEnd
        else {
            throw Malformed(description: "a control record of type \(type) is malformed")
        }
        self = record
    }

    private static func read(
        _ kind: Kind, from reader: inout KafkaFieldReader
    ) throws(Failure) -> ControlRecord? {
        switch kind {
        case .leaderChange:
            .leaderChange(
                leader: NodeID(try reader.readInt32()), voters: try ids(&reader),
                grantingVoters: try ids(&reader))
        case .snapshotHeader: .snapshotHeader(lastContainedTimestamp: try reader.readInt64())
        case .snapshotFooter: .snapshotFooter
        case .voters: try voters(&reader).map { .voters($0) }
        }
    }

    private static func ids(_ reader: inout KafkaFieldReader) throws(Failure) -> [NodeID] {
        var ids: [NodeID] = []
        for _ in 0..<(try reader.readCount(minSize: 5, limit: maxVoters)) {
            ids.append(NodeID(try reader.readInt32()))
            try reader.skipTaggedFields()
        }
        return ids
    }

    private static func voters(_ reader: inout KafkaFieldReader) throws(Failure) -> VoterSet? {
        var voters: [Voter] = []
        // The minimum size: node id, directory id, endpoint count, two versions and two empty tag buffers.
        for _ in 0..<(try reader.readCount(minSize: 27, limit: maxVoters)) {
            let (id, directory) = (try reader.readInt32(), try reader.readID())
            guard id >= 0, let endpoint = try endpoint(&reader) else { return nil }
            // The range of supported versions, which is a structure of its own.
            _ = (try reader.readInt16(), try reader.readInt16())
            try reader.skipTaggedFields()
            try reader.skipTaggedFields()
            voters.append(
                Voter(
                    id: NodeID(id), directory: directory == .zero ? nil : directory,
                    host: endpoint.host, port: endpoint.port))
        }
        return VoterSet(voters)
    }

    /// The endpoint for controllers, or else the first; `nil` if there is none.
    private static func endpoint(
        _ reader: inout KafkaFieldReader
    ) throws(Failure) -> (host: String, port: Int)? {
        var chosen: (name: String, host: String, port: Int)?
        for _ in 0..<(try reader.readCount(minSize: 5, limit: maxEndpoints)) {
            let name = try reader.readString(maxBytes: 255)
            let host = try reader.readString(maxBytes: maxHostBytes)
            let port = UInt16(bitPattern: try reader.readInt16())
            try reader.skipTaggedFields()
            if chosen == nil || (name == listenerName && chosen?.name != listenerName) {
                chosen = (name, host, Int(port))
            }
        }
        return chosen.map { ($0.host, $0.port) }
    }

    // MARK: Writing

    var key: ByteBuffer {
        let type: Int16 =
            switch self {
            case .leaderChange: Kind.leaderChange.rawValue
            case .snapshotHeader: Kind.snapshotHeader.rawValue
            case .snapshotFooter: Kind.snapshotFooter.rawValue
            case .voters: Kind.voters.rawValue
            case .other(let type): type
            }
        var key = ByteBuffer()
        key.writeInteger(Int16(0))
        key.writeInteger(type)
        return key
    }

    var value: ByteBuffer {
        var value = KafkaFieldWriter(isFlexible: true)
        value.write(Int16(0))
        switch self {
        case .leaderChange(let leader, let voters, let grantingVoters):
            value.write(leader.rawValue)
            for ids in [voters, grantingVoters] {
                value.writeCount(ids.count)
                for id in ids {
                    value.write(id.rawValue)
                    value.writeEmptyTaggedFields()
                }
            }
        case .snapshotHeader(let timestamp):
            value.write(timestamp)
        case .snapshotFooter, .other:
            break
        case .voters(let set):
            value.writeCount(set.voters.count)
            for voter in set.voters { Self.write(voter, to: &value) }
        }
        value.writeEmptyTaggedFields()
        return ByteBuffer(bytes: value.bytes)
    }

    private static func write(_ voter: Voter, to value: inout KafkaFieldWriter) {
        value.write(voter.id.rawValue)
        value.write(voter.directory ?? UniqueID.zero)
        value.writeCount(1)
        value.write(listenerName)
        value.write(voter.host)
        value.write(UInt16(clamping: voter.port))
        value.writeEmptyTaggedFields()
        value.write(supportedVersions.lowerBound)
        value.write(supportedVersions.upperBound)
        value.writeEmptyTaggedFields()
        value.writeEmptyTaggedFields()
    }

    /// Returns a control batch that contains only this record.
    func batch(timestamp: Int64) -> RecordBatchBuilder {
        var builder = RecordBatchBuilder(isControl: true)
        builder.append(key: key, value: value, timestamp: timestamp)
        return builder
    }

    /// The records of one control batch.
    static func all(in batch: ByteBuffer) throws(QuorumRecordError) -> [ControlRecord] {
        var records: [ControlRecord] = []
        do throws(RecordError) {
            var reader = RecordReader(batch, includesControlBatches: true, checksCRC: false)
            while let record = try reader.next() {
                do throws(Malformed) {
                    records.append(try ControlRecord(key: record.key, value: record.value))
                } catch {
                    throw RecordError.invalidHeader(error.description)
                }
            }
        } catch {
            throw QuorumRecordError(reason: "\(error)")
        }
        return records
    }
}

/// A batch has a valid checksum but malformed records.
struct QuorumRecordError: Error, Hashable {
    var reason: String
}

// MARK: Dumps

extension ControlRecord {
    /// The type name in dumps.
    var typeName: String {
        switch self {
        case .leaderChange: "leaderChange"
        case .snapshotHeader: "snapshotHeader"
        case .snapshotFooter: "snapshotFooter"
        case .voters: "voters"
        case .other(let type): "control\(type)"
        }
    }

    var json: String {
        switch self {
        case .leaderChange(let leader, let voters, let grantingVoters):
            let list = { (ids: [NodeID]) in ids.map(\.description).joined(separator: ",") }
            return "{\"leader\":\(leader),\"voters\":[\(list(voters))],"
                + "\"grantingVoters\":[\(list(grantingVoters))]}"
        case .snapshotHeader(let timestamp):
            return "{\"lastContainedTimestamp\":\(timestamp)}"
        case .snapshotFooter, .other:
            return "{}"
        case .voters(let set):
            let voters = set.voters.map { voter in
                "{\"id\":\(voter.id),\"directory\":\"\(voter.directory?.description ?? "")\","
                    + "\"host\":\(jsonString(voter.host)),\"port\":\(voter.port)}"
            }
            return "{\"voters\":[\(voters.joined(separator: ","))]}"
        }
    }
}
