extension Sequence {
    /// Leaves out what has the same key as something before it.
    ///
    /// A request of a few bytes would else have an answer of any length, by naming the same thing often. Clients that
    /// do so get one answer for it.
    package func withoutRepetition<Key: Hashable>(by key: (Element) -> Key) -> [Element] {
        var known: Set<Key> = []
        return filter { known.insert(key($0)).inserted }
    }
}
