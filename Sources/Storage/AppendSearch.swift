/// Loads the file and index of the active segment, which the first append after a start needs.
struct AppendSearch: LogSearch {
    let segmentsPerColdRead = 1

    var failure: LogError? { nil }

    func restart(in log: Log) throws(LogError) -> LogRead<Bool> { try log.prepareAppend() }
    func isInRange(_ log: Log) -> Bool { true }
    func endSegmentIndex(in log: Log, from first: Int) -> Int { log.segments.count }
    func mayHaveResult(_ segment: Segment) -> Bool { true }
    func start(in index: SegmentIndex) -> BatchLocation { index.lastLocation }

    func scan(in segment: SegmentReader) throws(LogError) -> Bool? {
        try segment.prepareAppend()
        return true
    }
}

extension Log {
    /// Whether an append needs no disk read.
    package var isAppendable: Bool { unavailableReason != nil || active.isAppendable }

    /// Loads what an append needs, or returns a `ColdRead` that does.
    package func prepareAppend() throws(LogError) -> LogRead<Bool> {
        if unavailableReason == .closed { throw .closed }
        return try runSearch(for: AppendSearch(), from: segments.count - 1)
    }
}
