extension Sequence {
    /// Returns the first element for each key, in order.
    ///
    /// X4: without it, a small request could get a huge response by naming the same resource repeatedly.
    package func withoutRepetition<Key: Hashable>(by key: (Element) -> Key) -> [Element] {
        var known: Set<Key> = []
        return filter { known.insert(key($0)).inserted }
    }
}
