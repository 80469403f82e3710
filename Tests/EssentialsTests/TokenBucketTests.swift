import Essentials
import Testing

@Suite struct TokenBucketTests {
    private func time(_ seconds: Int) -> MonotonicTime { .zero + .seconds(seconds) }

    @Test func usesQueueUpAndIdleTimeIsNotSaved() {
        var bucket = TokenBucket()
        let starts = [10, 10, 11, 100].map { bucket.take(.seconds(2), now: time($0)) }
        #expect(starts == [10, 12, 14, 100].map(time))
        #expect(bucket.debt(now: time(101)) == .seconds(1))
        #expect(bucket.debt(now: time(200)) == .zero)
    }

    @Test func oneEventIsAdmittedPerInterval() {
        var bucket = TokenBucket()
        let admitted = [0, 9, 10, 19, 50, 59].filter {
            bucket.admit(oncePer: .seconds(10), now: time($0))
        }
        #expect(admitted == [0, 10, 50])
    }
}
