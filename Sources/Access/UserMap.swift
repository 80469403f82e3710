import Essentials
import HashTreeCollections

/// A value for each user, whose name is compared by its bytes (X9).
package struct UserMap<Value: Equatable & Sendable>: Equatable, Sendable {
    /// Canonically equivalent names share a bucket, so that `storedName(of:)` needs no scan.
    private var buckets: TreeDictionary<String, [Principal: Value]> = [:]
    package private(set) var count = 0

    package var isEmpty: Bool { count == 0 }

    package internal(set) subscript(user: String) -> Value? {
        // No stored name is this long, and normalizing a hostile one takes quadratic time.
        get { user.utf8.count > 2_048 ? nil : buckets[user]?[Principal(name: user)] }
        set {
            var bucket = buckets[user] ?? [:]
            count -= bucket.count
            bucket[Principal(name: user)] = newValue
            count += bucket.count
            buckets[user] = bucket.isEmpty ? nil : bucket
        }
    }

    /// All entries, in the order of their names' bytes.
    package var sorted: [(user: String, value: Value)] {
        buckets.values.joined().sorted { $0.key < $1.key }.map { ($0.key.name, $0.value) }
    }

    /// The name of the entry that is canonically equivalent to `user`; `user` if there is none.
    func storedName(of user: String) -> String { buckets[user]?.keys.min()?.name ?? user }
}
