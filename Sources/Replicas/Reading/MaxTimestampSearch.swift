/// Finds the record with the largest timestamp, using only lookups of the first record at or after a timestamp.
///
/// Three lookups are enough if the records are in timestamp order, as they usually are.
struct MaxTimestampSearch {
    enum Lookup: Equatable {
        /// The last record of the log.
        case last
        /// The first record at or after this timestamp, in milliseconds since 1970.
        case since(Int64)
    }

    /// The next lookup; `nil` when the last record found has the largest timestamp, or there is none.
    private(set) var nextLookup: Lookup? = .last
    /// The largest timestamp found so far.
    private var newest: Int64?
    /// An exclusive upper bound on all timestamps.
    private var bound: Int64?
    private var step: Int64 = 1

    /// Records the timestamp that the lookup found; `nil` if it found no record.
    mutating func record(_ timestamp: Int64?) {
        switch nextLookup {
        case .last?:
            // An earlier record may have the same timestamp. Records without a timestamp do not count.
            nextLookup = .since(max(0, timestamp ?? 0))
        case .since(let time)?:
            if let timestamp {
                newest = timestamp
            } else {
                bound = time
            }
            nextLookup = next()
        case nil: break
        }
    }

    private mutating func next() -> Lookup? {
        guard let newest else { return nil }
        if let bound { return bound - newest > 1 ? .since(newest + (bound - newest) / 2) : nil }
        let (time, overflows) = newest.addingReportingOverflow(step)
        if overflows { return newest < .max ? .since(.max) : nil }
        step = min(step, 1 << 61) * 2
        return .since(time)
    }
}
