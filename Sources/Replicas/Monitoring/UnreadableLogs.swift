import Storage
import Synchronization

/// The logs of this broker that are unreadable for now, for `millrace cluster health`; any thread.
package final class UnreadableLogs: Sendable {
    /// How many logs are named; a disk may have thousands.
    private static let limit = 5
    /// The last error, by the name of the partition.
    private let errors = Mutex<[String: LogError]>([:])

    /// Records why a partition's log can't be read; `nil` once it can, or is gone.
    func set(_ error: LogError?, for partition: String) {
        errors.withLock { $0[partition] = error }
    }

    package var findings: [String] {
        let all = errors.withLock { $0 }.sorted { $0.key < $1.key }
        let named = all.prefix(Self.limit).map { partition, error in
            "\(partition) is unreadable for now (\(error)); no corruption was found, and the broker keeps"
                + " retrying: check the disk with `dmesg`"
        }
        guard all.count > Self.limit else { return named }
        return named + [
            "\(all.count - Self.limit) more logs are unreadable for now; check the disk with `dmesg`"
        ]
    }
}
