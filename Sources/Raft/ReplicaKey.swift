package import Essentials

/// Identifies a replica of the metadata log by node id and directory id (KIP-853).
///
/// A node with a new disk is a different replica. The directory is `nil` if unknown.
package struct ReplicaKey: Hashable, Sendable {
    package var id: NodeID
    package var directory: DirectoryID?

    package init(id: NodeID, directory: DirectoryID? = nil) {
        self.id = id
        self.directory = directory
    }

    /// Whether the node ids are equal, and the directories are equal or unknown.
    package func matches(_ other: ReplicaKey) -> Bool {
        guard id == other.id else { return false }
        guard let directory, let otherDirectory = other.directory else { return true }
        return directory == otherDirectory
    }
}

extension ReplicaKey: Comparable, CustomStringConvertible {
    package static func < (left: ReplicaKey, right: ReplicaKey) -> Bool {
        (left.id, left.directory ?? .zero) < (right.id, right.directory ?? .zero)
    }

    package var description: String {
        directory.map { "\(id)/\($0)" } ?? "\(id)"
    }
}
