import Essentials
import Testing

@Suite struct DurationHistogramTests {
    @Test func boundsAreInclusive() {
        var histogram = DurationHistogram(bounds: [10, 20])
        for time in [-1, 10, 11, 20, 21] { histogram.add(.nanoseconds(time)) }
        #expect(histogram.counts == [2, 2, 1])
        #expect(histogram.sum == .nanoseconds(62))
        let bounds = [2, 3, 5].map { histogram.bound(atRank: $0).nanoseconds }
        #expect(bounds == [10, 20, 20])
    }

    @Test func logLinearBucketsWidenWithEachDoubling() {
        let histogram = DurationHistogram(bucketsPerDoubling: 2, limit: .microseconds(16))
        let ends = histogram.bounds.map { ($0 + 1) / 1_000 }
        #expect(ends == [1, 2, 3, 4, 6, 8, 12, 16])
    }
}
