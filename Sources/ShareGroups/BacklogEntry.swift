import Essentials
import NIOCore
package import Records

/// The delivery state of a record that a share group has read and not finished.
struct BacklogEntry: Equatable, Sendable {
    /// The payloads are boxed because most entries of a large backlog have none.
    enum State: Equatable, Sendable {
        case available
        /// `since` is in milliseconds since 1970. `until`, the lock expiry, is not stored.
        indirect case acquired(by: String, since: Int64, until: MonotonicTime)
        /// `isBeingWritten` refers to the dead-letter topic, and is not stored.
        indirect case dead(reason: String, isBeingWritten: Bool)
    }

    /// The `keyHash` of a record whose key is unknown until it is fetched.
    static let unknownKey: Int64 = 0
    static let noKey: Int64 = 1

    var offset: Offset
    var state = State.available
    /// The earliest delivery time, in milliseconds since 1970; 0 once it has passed.
    var dueAt: Int64 = 0
    var keyHash = unknownKey
    var deliveryCount: Int32 = 0
    /// The size of its record if that is cached, else 0; not stored.
    var cachedBytes: Int32 = 0

    var consumer: String? {
        if case .acquired(let consumer, _, _) = state { consumer } else { nil }
    }
    var isAvailable: Bool { if case .available = state { true } else { false } }
}

extension Record {
    /// The estimated memory of the record, in bytes.
    package var size: Int {
        headers.reduce(64 + (key?.readableBytes ?? 0) + (value?.readableBytes ?? 0)) {
            $0 + 32 + $1.name.utf8.count + ($1.value?.readableBytes ?? 0)
        }
    }

    /// The header `deliver-after`, in milliseconds since 1970; 0 without a valid one.
    var notBefore: Int64 {
        let text = headers.last { $0.name == "deliver-after" }?.value
        return text.flatMap { $0.readableBytes < 20 ? Int64(String(buffer: $0)) : nil } ?? 0
    }

    /// The 64-bit FNV-1a hash of the key, which is stored and so must be the same in every process.
    ///
    /// Keys that collide are ordered as if they were one, which is safe.
    var keyHash: Int64 {
        guard let key else { return BacklogEntry.noKey }
        let hash = key.withUnsafeReadableBytes { bytes in
            bytes.reduce(0xcbf2_9ce4_8422_2325 as UInt64) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
        }
        return Int64(bitPattern: max(2, hash))
    }
}
