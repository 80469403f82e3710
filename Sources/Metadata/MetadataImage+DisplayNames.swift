package import Essentials
import HashTreeCollections

extension MetadataImage {
    /// Names partitions for an operator, such as "5 partitions (a-0, a-1, b-0, ...)".
    package func names(of partitions: [TopicPartition]) -> String {
        let shown = partitions.sorted().prefix(3).map {
            "\(topics[$0.topic]?.name ?? "?")-\($0.partition)"
        }
        return counted(partitions.count, "partition")
            + " (\(shown.joined(separator: ", "))\(partitions.count > 3 ? ", ..." : ""))"
    }
}
