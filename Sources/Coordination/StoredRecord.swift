package import Essentials
package import SwiftProtobuf

/// A record of a coordinator as it lies in the log: the newest of each key counts.
///
/// A key begins with two bytes that say what kind of record it is. Coordinators pass over kinds that they do not know.
package struct StoredRecord: Equatable, Sendable {
    package var key: [UInt8]
    /// `nil` removes the key.
    package var value: [UInt8]?
    /// For committed offsets, whose format is Kafka's and has names only; kept in the header `topic-id`.
    package var topicID: TopicID?
    /// Who is charged for the group or transactional id; kept in the header `owner`.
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
    /// The message as the value of a record.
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
