/// A sorted set of offsets, each under a rank such as a due time.
///
/// It is a B-tree of two levels: an operation takes two binary searches, and moves at most one chunk of items.
struct OffsetIndex: Sendable {
    struct Item: Comparable, Sendable {
        var rank: Int64
        var offset: Int64

        static func < (left: Item, right: Item) -> Bool {
            left.rank < right.rank || left.rank == right.rank && left.offset < right.offset
        }
    }

    /// Sorted and non-empty.
    private var chunks: [[Item]] = []
    private(set) var count = 0

    private static let chunkSize = 256

    var first: Item? { chunks.first?.first }

    /// The lowest offset of this rank that is not below `start`.
    func firstOffset(rank: Int64, from start: Int64 = .min) -> Int64? {
        guard let (chunk, index) = position(of: Item(rank: rank, offset: start)) else { return nil }
        let item = chunks[chunk][index]
        return item.rank == rank ? item.offset : nil
    }

    /// Counts the items with a rank of at most `rank`, in time linear in the number of chunks.
    func count(throughRank rank: Int64) -> Int {
        guard let (chunk, index) = position(of: Item(rank: rank, offset: .max)) else {
            return count
        }
        return chunks[..<chunk].reduce(index) { $0 + $1.count }
    }

    var offsets: [Int64] { chunks.joined().map(\.offset) }

    /// Inserts or removes an item.
    ///
    /// - Returns: whether that changed the set.
    @discardableResult
    mutating func set(_ item: Item, isMember: Bool) -> Bool {
        guard let (chunk, index) = position(of: item) else {
            if isMember { append(item) }
            return isMember
        }
        guard (chunks[chunk][index] == item) != isMember else { return false }
        if isMember {
            count += 1
            chunks[chunk].insert(item, at: index)
            if chunks[chunk].count > Self.chunkSize {
                chunks.insert(Array(chunks[chunk][(Self.chunkSize / 2)...]), at: chunk + 1)
                chunks[chunk] = Array(chunks[chunk][..<(Self.chunkSize / 2)])
            }
        } else {
            count -= 1
            chunks[chunk].remove(at: index)
            if chunks[chunk].isEmpty { chunks.remove(at: chunk) } else { chunks[chunk].shrink() }
        }
        return true
    }

    private mutating func append(_ item: Item) {
        count += 1
        if chunks.isEmpty || chunks[chunks.count - 1].count >= Self.chunkSize {
            chunks.append([item])
        } else {
            chunks[chunks.count - 1].append(item)
        }
    }

    /// Returns the position of the first item not less than `item`, if any.
    private func position(of item: Item) -> (chunk: Int, index: Int)? {
        var (low, high) = (0, chunks.count - 1)
        guard high >= 0, !(chunks[high][chunks[high].count - 1] < item) else { return nil }
        while low < high {
            let middle = (low + high) / 2
            if chunks[middle][chunks[middle].count - 1] < item {
                low = middle + 1
            } else {
                high = middle
            }
        }
        let chunk = low
        (low, high) = (0, chunks[chunk].count - 1)
        while low < high {
            let middle = (low + high) / 2
            if chunks[chunk][middle] < item { low = middle + 1 } else { high = middle }
        }
        return (chunk, low)
    }
}

extension Array {
    /// Frees unused capacity, so that a few long-lived elements do not keep the memory of many.
    mutating func shrink() {
        guard capacity > 4 * count else { return }
        var smaller: [Element] = []
        smaller.reserveCapacity(count)
        smaller.append(contentsOf: self)
        self = smaller
    }
}
