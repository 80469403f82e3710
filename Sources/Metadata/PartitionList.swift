/// The partitions of one topic by number, stored in small chunks.
///
/// Changing one partition of a shared image copies only its chunk, not the whole list.
package struct PartitionList: Equatable, Sendable {
    private static let chunkSize = 32

    /// All but the last are full; none is empty.
    private var chunks: [[PartitionState]] = []

    package init() {}

    package mutating func append(_ state: PartitionState) {
        if let last = chunks.indices.last, chunks[last].count < Self.chunkSize {
            chunks[last].append(state)
        } else {
            chunks.append([state])
        }
    }
}

extension PartitionList: RandomAccessCollection, MutableCollection {
    package var startIndex: Int { 0 }

    package var endIndex: Int {
        guard let last = chunks.last else { return 0 }
        return (chunks.count - 1) * Self.chunkSize + last.count
    }

    package subscript(index: Int) -> PartitionState {
        get { chunks[index / Self.chunkSize][index % Self.chunkSize] }
        _modify { yield &chunks[index / Self.chunkSize][index % Self.chunkSize] }
    }
}

extension PartitionList: ExpressibleByArrayLiteral {
    package init(arrayLiteral elements: PartitionState...) {
        for element in elements { append(element) }
    }
}
