import Essentials
import Synchronization

/// Counts and times the requests of one event loop.
///
/// Only that loop writes, so an update needs no lock or atomic read-modify-write and is as cheap as a plain increment.
/// Any thread may read, even while the loop is stalled.
///
/// `@unchecked Sendable`: the cells are atomic, and everything else is constant.
package final class CallMeter: @unchecked Sendable {
    private typealias Cell = Atomic<Int>

    /// Each method has one cell per bucket of `DurationHistogram.prometheus`, one for the total latency in nanoseconds,
    /// and one for the number of open streams.
    private static let cellsPerMethod = bucketCount + 2
    private static let bucketCount = DurationHistogram.prometheus.counts.count

    private let cells: UnsafeMutablePointer<Cell>
    private let methodCount: Int
    // Errors are counted by name, which needs a lock. They should be rare.
    private let errors = Mutex<[Int: [String: Int]]>([:])

    init(methodCount: Int) {
        self.methodCount = methodCount
        let count = methodCount * Self.cellsPerMethod
        cells = .allocate(capacity: count)
        for index in 0..<count { (cells + index).initialize(to: Cell(0)) }
    }

    deinit {
        cells.deinitialize(count: methodCount * Self.cellsPerMethod)
        cells.deallocate()
    }

    /// Records a completed request; like all updates, only on the meter's event loop.
    package func recordCompletion(_ method: Int, nanoseconds: Int64) {
        let first = method * Self.cellsPerMethod
        add(1, to: first + DurationHistogram.prometheus.bucket(of: nanoseconds))
        add(Int(max(0, nanoseconds)), to: first + Self.bucketCount)
    }

    /// Counts a failed request under the name of its error.
    package func recordError(_ method: Int, _ error: String) {
        errors.withLock { $0[method, default: [:]][error, default: 0] += 1 }
    }

    package func streamBegan(_ method: Int) { add(1, to: openStreamsIndex(method)) }
    package func streamEnded(_ method: Int) { add(-1, to: openStreamsIndex(method)) }

    private func openStreamsIndex(_ method: Int) -> Int {
        method * Self.cellsPerMethod + Self.bucketCount + 1
    }

    private func add(_ count: Int, to index: Int) {
        cells[index].store(cells[index].load(ordering: .relaxed) &+ count, ordering: .relaxed)
    }

    // MARK: On any thread

    func latencies(of method: Int) -> DurationHistogram {
        let first = method * Self.cellsPerMethod
        var histogram = DurationHistogram.prometheus
        for bucket in 0..<Self.bucketCount {
            histogram.counts[bucket] = cells[first + bucket].load(ordering: .relaxed)
        }
        histogram.sum = .nanoseconds(cells[first + Self.bucketCount].load(ordering: .relaxed))
        return histogram
    }

    func openStreamCount(of method: Int) -> Int {
        cells[openStreamsIndex(method)].load(ordering: .relaxed)
    }

    func errors(of method: Int) -> [String: Int] { errors.withLock { $0[method] ?? [:] } }
}
