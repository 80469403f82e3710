import Storage
import Synchronization

/// This broker's temporarily unreadable logs, for `millrace cluster health`; usable from any thread.
package final class UnreadableLogs: Sendable {
    /// How many logs are named; a disk may have thousands.
    private static let limit = 5
    /// The last error, by partition name.
    private let errors = Mutex<[String: LogError]>([:])

    /// Records why a partition's log is unreadable; `nil` once it is readable or removed.
    func set(_ error: LogError?, for partition: String) {
        errors.withLock { $0[partition] = error }
    }

    package var findings: [String] {
        let all = errors.withLock { $0 }.sorted { $0.key < $1.key }
        let named = all.prefix(Self.limit).map { partition, error in
            "\(partition) is temporarily unreadable (\(error)); no corruption was found, and the broker keeps"
                + " retrying: check the disk with `dmesg`"
        }
        guard all.count > Self.limit else { return named }
        return named + [
            "\(all.count - Self.limit) more logs are temporarily unreadable; check the disk with `dmesg`"
        ]
    }
}
