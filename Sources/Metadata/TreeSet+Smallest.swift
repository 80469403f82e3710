package import HashTreeCollections

extension TreeSet where Element: Comparable {
    /// The `count` smallest elements, in order; all of them if there are fewer.
    package func smallest(_ count: Int) -> [Element] {
        guard count > 0 else { return [] }
        var chosen: [Element] = []
        for element in self {
            chosen.append(element)
            // Trimming in batches bounds both the memory and the amortized cost per element.
            if chosen.count >= 2 * count + 64 {
                chosen.sort()
                chosen.removeLast(chosen.count - count)
            }
        }
        return Array(chosen.sorted().prefix(count))
    }
}
