/// The folder of one partition's log, named `topic-partition`.
package struct PartitionFolder: Hashable, Sendable {
    package var topic: String
    package var partition: Int32

    package init(topic: String, partition: Int32) {
        self.topic = topic
        self.partition = partition
    }

    /// Parses a folder name; returns `nil` if it is not a partition's.
    package init?(_ name: String) {
        guard let dash = name.lastIndex(of: "-"), dash != name.startIndex else { return nil }
        let digits = name[name.index(after: dash)...]
        guard let partition = Int32(digits), partition >= 0, String(partition) == digits else {
            return nil
        }
        topic = String(name[..<dash])
        self.partition = partition
    }

    package var name: String { "\(topic)-\(partition)" }
}

extension PartitionFolder: Comparable, CustomStringConvertible {
    package static func < (left: PartitionFolder, right: PartitionFolder) -> Bool {
        (left.topic, left.partition) < (right.topic, right.partition)
    }

    package var description: String { name }
}
