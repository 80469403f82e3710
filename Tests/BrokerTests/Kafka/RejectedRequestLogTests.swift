import Essentials
import Testing

@testable import KafkaServer

@Suite struct RejectedRequestLogTests {
    private typealias Limiter = RejectedRequestLog.Limiter

    @Test func aRetryingClientDoesNotHideAnother() {
        var limiter = Limiter()
        let results = ["a", "a", "a", "b"].map { limiter.admit($0, now: .zero) }
        #expect(results == [0, nil, nil, 2])
    }

    @Test func distinctLinesAreLimitedPerInterval() {
        var limiter = Limiter()
        let admitted = (0..<100).compactMap { limiter.admit($0, now: .zero) }
        #expect(admitted.count == Limiter.maxLines)
        let later = limiter.admit(0, now: MonotonicTime.zero + Limiter.interval)
        #expect(later == 100 - Limiter.maxLines)
    }
}
