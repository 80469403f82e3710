import Coordination
package import Essentials
import FoundationEssentials
package import StateProtos
import SwiftProtobuf

extension Transaction {
    /// Distinct from kind 0, which Kafka uses for its own transaction record format.
    private static let kind: UInt8 = 200

    /// - Parameter transaction: `nil` for a tombstone.
    static func record(_ transaction: Transaction?, of id: String) -> StoredRecord {
        StoredRecord(kind: kind, name: id.utf8, value: transaction?.wire)
    }

    /// Decodes the result of `record`; returns `nil` for another record kind.
    static func read(_ record: StoredRecord) throws(Failure) -> (String, Transaction?)? {
        guard let name = record.name(ifKind: kind) else { return nil }
        let id = String(decoding: name, as: UTF8.self)
        guard let value = record.value else { return (id, nil) }
        return (id, try Transaction(try WireTransactionValue(storedBytes: value)))
    }

    private var wire: WireTransactionValue {
        var wire = WireTransactionValue()
        wire.producer = producer.wire
        wire.timeoutMs = Int32(clamping: timeout.milliseconds)
        wire.transactionNumber = number
        wire.startedAt = startedAt
        wire.changedAt = changedAt
        switch phase {
        case .empty: wire.phase = 0
        case .open: wire.phase = 1
        case .ending(let decision): (wire.phase, wire.decision) = (2, decision.wire)
        case .ended(let decision): (wire.phase, wire.decision) = (3, decision.wire)
        }
        var last: TopicID?
        for participant in participants.sorted() {
            switch participant {
            case .group(let group):
                wire.groups.append(group)
            case .partition(let partition):
                if partition.topic != last {
                    wire.topics.append(.with { $0.topicID = Data(partition.topic.bytes) })
                }
                last = partition.topic
                wire.topics[wire.topics.count - 1].partitions.append(partition.partition)
            }
        }
        if let previous {
            wire.previous = previous.producer.wire
            wire.previousOutcome = previous.outcome.rawValue
            wire.isReinitialized = previous.isReinitialized
        }
        return wire
    }

    private init(_ wire: WireTransactionValue) throws(Failure) {
        guard wire.timeoutMs > 0, (0..<Int64.max / 2).contains(wire.transactionNumber),
            wire.startedAt >= 0,
            wire.changedAt >= 0
        else { throw .malformed }
        self.init(
            producer: try ProducerEpoch(wire.producer), timeout: .milliseconds(wire.timeoutMs))
        number = wire.transactionNumber
        startedAt = wire.startedAt
        changedAt = wire.changedAt
        switch wire.phase {
        case 0: phase = .empty
        case 1: phase = .open
        case 2: phase = .ending(try Decision(wire.decision))
        case 3: phase = .ended(try Decision(wire.decision))
        default: throw .malformed
        }
        participants = Set(wire.groups.map(Participant.group))
        for topic in wire.topics {
            guard let id = TopicID(bytes: topic.topicID) else { throw .malformed }
            participants.formUnion(
                topic.partitions.map { .partition(TopicPartition(topic: id, partition: $0)) })
        }
        if let outcome = EpochOutcome(rawValue: wire.previousOutcome) {
            previous = PreviousEpoch(
                producer: try ProducerEpoch(wire.previous), outcome: outcome,
                isReinitialized: wire.isReinitialized)
        }
    }
}

extension ProducerEpoch {
    package var wire: WireStoredProducer { .with { ($0.id, $0.epoch) = (id, Int32(epoch)) } }

    package init(_ wire: WireStoredProducer) throws(Failure) {
        try self.init(checking: wire.id, wire.epoch)
    }

    /// - Throws: `INVALID_REQUEST` if the id or the epoch is out of range.
    package init(checking id: Int64, _ epoch: Int32) throws(Failure) {
        guard id >= 0, epoch >= 0, let epoch = Int16(exactly: epoch) else {
            throw Failure(
                .invalidRequest,
                "there is no producer \(id) with epoch \(epoch); use the values from the last response"
            )
        }
        self.init(id: id, epoch: epoch)
    }
}

extension Decision {
    package var wire: WireStoredDecision {
        .with { ($0.isCommit, $0.producer, $0.keepsEpoch) = (commits, producer.wire, keepsEpoch) }
    }

    package init(_ wire: WireStoredDecision) throws(Failure) {
        self.init(
            commits: wire.isCommit, producer: try ProducerEpoch(wire.producer),
            keepsEpoch: wire.keepsEpoch)
    }
}

extension Participant {
    package var wire: WireParticipant {
        switch self {
        case .partition(let partition):
            .with {
                $0.topicID = Data(partition.topic.bytes)
                $0.partition = partition.partition
            }
        case .group(let group): .with { $0.group = group }
        }
    }

    package init(_ wire: WireParticipant) {
        self =
            TopicID(bytes: wire.topicID).map {
                .partition(TopicPartition(topic: $0, partition: wire.partition))
            } ?? .group(wire.group)
    }
}

extension Failure {
    fileprivate static var malformed: Failure {
        Failure(.corruptMessage, "a transaction record is malformed")
    }
}
