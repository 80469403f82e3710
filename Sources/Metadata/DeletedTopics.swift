package import Essentials
import HashTreeCollections

/// The ids of the most recently deleted topics.
///
/// They distinguish a log that may be deleted from one whose topic the metadata has lost, as after the loss of all
/// controllers. Forgetting an id only costs disk space until an operator removes the log.
package struct DeletedTopics: Equatable, Sendable {
    /// How many are remembered.
    package static let limit = 100_000
    /// How many go into one record of a snapshot.
    private static let chunk: Int64 = 1_000

    /// The sequence number of each deletion, counted from the cluster's first.
    private(set) var numbers: TreeDictionary<TopicID, Int64> = [:]
    private var ids: TreeDictionary<Int64, TopicID> = [:]
    /// The keys of `ids`, which are contiguous.
    private var range: Range<Int64> = 0..<0

    package init() {}

    package var isEmpty: Bool { range.isEmpty }
    package var count: Int { range.count }

    package func contains(_ id: TopicID) -> Bool { numbers[id] != nil }

    /// Remembers a deletion, and forgets the oldest if there are too many.
    mutating func insert(_ id: TopicID) {
        guard numbers[id] == nil, range.upperBound < .max else { return }
        numbers[id] = range.upperBound
        ids[range.upperBound] = id
        range = range.lowerBound..<range.upperBound + 1
        guard range.count > Self.limit, let oldest = ids.removeValue(forKey: range.lowerBound)
        else { return }
        numbers[oldest] = nil
        range = range.lowerBound + 1..<range.upperBound
    }

    /// Adds the ids of a snapshot record.
    mutating func append(_ new: [TopicID], first: Int64) throws(MetadataError) {
        if isEmpty, first >= 0 { range = first..<first }
        guard first == range.upperBound else {
            throw .invalidField(record: "DeletedTopics", field: "first")
        }
        for id in new { insert(id) }
    }

    /// The range of sequence numbers for each snapshot record.
    var chunks: [Range<Int64>] {
        stride(from: range.lowerBound, to: range.upperBound, by: Int(Self.chunk)).map {
            $0..<min($0 + Self.chunk, range.upperBound)
        }
    }

    subscript(_ numbers: Range<Int64>) -> [TopicID] { numbers.compactMap { ids[$0] } }
}
