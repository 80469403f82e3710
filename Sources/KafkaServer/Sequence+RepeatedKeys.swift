extension Sequence {
    /// Returns the keys that more than one element has.
    func repeatedKeys<Key: Hashable>(by key: (Element) -> Key) -> Set<Key> {
        var known: Set<Key> = []
        return Set(map(key).filter { !known.insert($0).inserted })
    }
}
