import Essentials

/// The fetch offset of an adding replica, and the leader's log end offset in the response.
struct CatchUpProgress {
    let offset: Offset
    let end: Offset

    /// Returns whether the leader's log grew by more than half of what was fetched since `earlier`.
    func isOutpaced(since earlier: CatchUpProgress?) -> Bool {
        guard let earlier, offset > earlier.offset else { return false }
        // Wrapping arithmetic, because the leader's end offset is untrusted.
        return end.rawValue &- earlier.end.rawValue > (offset - earlier.offset) / 2
    }
}
