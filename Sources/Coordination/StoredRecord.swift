package import Essentials
package import SwiftProtobuf

/// A coordinator record as stored in the compacted log, where the latest value of each key wins.
///
/// The first two bytes of the key identify the record kind. Coordinators skip unknown kinds.
package struct StoredRecord: Equatable, Sendable {
    package var key: [UInt8]
    /// `nil` is a tombstone.
    package var value: [UInt8]?
    /// The `topic-id` header of a committed offset, since Kafka's format has only topic names.
    package var topicID: TopicID?
    /// The `owner` header: the principal charged for the group or transactional id.
    package var owner = Principal.anonymous

    package init(key: [UInt8], value: [UInt8]?, topicID: TopicID? = nil) {
        self.key = key
        self.value = value
        self.topicID = topicID
    }

    /// - Parameter name: the rest of the key.
    package init(kind: UInt8, name: some Sequence<UInt8>, value: (some Message)?) {
        self.init(key: [0, kind] + name, value: value?.storedBytes)
    }

    package func owned(by owner: Principal) -> StoredRecord {
        var record = self
        record.owner = owner
        return record
    }

    /// The rest of the key, if the record is of this kind.
    package func name(ifKind kind: UInt8) -> ArraySlice<UInt8>? {
        key.starts(with: [0, kind]) ? key.dropFirst(2) : nil
    }
}

extension Message {
    /// The message serialized as a record value.
    package var storedBytes: [UInt8] {
        do {
            return try serializedBytes()
        } catch {
            // Encoding fails only for missing proto2 fields and for messages past 2 GiB.
            invariant(false, "can't encode \(self): \(error)")
            return []
        }
    }

    /// - Throws: `CORRUPT_MESSAGE`.
    package init(storedBytes: [UInt8]) throws(Failure) {
        do {
            try self.init(serializedBytes: storedBytes)
        } catch {
            throw Failure(.corruptMessage, "a record's value is not a \(Self.protoMessageName)")
        }
    }
}
