import Essentials

/// Where the copy of a log was when it asked, and where the leader's log ended when it answered.
struct CopyProgress {
    let offset: Offset
    let end: Offset

    /// Whether clients have written more than half as much since `earlier` as was copied, so that it may never come to
    /// the end.
    func isOutrun(since earlier: CopyProgress?) -> Bool {
        guard let earlier, offset > earlier.offset else { return false }
        // The leader may tell any end.
        return end.rawValue &- earlier.end.rawValue > (offset - earlier.offset) / 2
    }
}
