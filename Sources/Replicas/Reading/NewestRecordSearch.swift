/// Finds the record with the largest timestamp, using only lookups of the first record at or after a timestamp.
///
/// Three lookups are enough if the records are in timestamp order, as they usually are.
struct NewestRecordSearch {
    enum Question: Equatable {
        /// The last record of the log.
        case last
        /// The first record at or after this timestamp, in milliseconds since 1970.
        case since(Int64)
    }

    /// The next lookup; `nil` when the last record found has the largest timestamp, or there is none.
    private(set) var question: Question? = .last
    /// The largest timestamp found so far.
    private var newest: Int64?
    /// An exclusive upper bound on all timestamps.
    private var bound: Int64?
    private var step: Int64 = 1

    /// Records the timestamp that the lookup found; `nil` if it found no record.
    mutating func heard(_ timestamp: Int64?) {
        switch question {
        case .last?:
            // An earlier record may have the same timestamp. Records without a timestamp do not count.
            question = .since(max(0, timestamp ?? 0))
        case .since(let time)?:
            if let timestamp {
                newest = timestamp
            } else {
                bound = time
            }
            question = next()
        case nil: break
        }
    }

    private mutating func next() -> Question? {
        guard let newest else { return nil }
        if let bound { return bound - newest > 1 ? .since(newest + (bound - newest) / 2) : nil }
        let (time, isTooLate) = newest.addingReportingOverflow(step)
        if isTooLate { return newest < .max ? .since(.max) : nil }
        step = min(step, 1 << 61) * 2
        return .since(time)
    }
}
