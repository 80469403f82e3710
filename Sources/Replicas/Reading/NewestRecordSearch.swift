/// Finds the record with the largest timestamp, given only which is the first one of some time or later.
///
/// Records are mostly in the order of their timestamps: then three questions are enough.
struct NewestRecordSearch {
    enum Question: Equatable {
        /// The last record there is.
        case last
        /// The first record with this timestamp or a later one, in milliseconds since 1970.
        case since(Int64)
    }

    /// What has to be asked next; `nil` when the record that was found last is the newest, or there is none.
    private(set) var question: Question? = .last
    /// The largest timestamp that was found.
    private var newest: Int64?
    /// No record has this timestamp or a later one.
    private var bound: Int64?
    private var step: Int64 = 1

    /// Takes the timestamp of the record that was asked for; `nil` if there is none.
    mutating func heard(_ timestamp: Int64?) {
        switch question {
        case .last?:
            // An earlier one may have the same timestamp. Those without a timestamp do not count.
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
