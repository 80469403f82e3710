import Essentials
import Testing

@Suite struct BackoffTests {
    @Test func pausesDoubleUpToTheLimit() {
        let backoff = Backoff(initial: .seconds(1), limit: .seconds(10))
        let pauses = [Int.min, 0, 1, 2, 3, 4, 5, .max].map(backoff.delay(after:))
        #expect(pauses == [1, 1, 1, 2, 4, 8, 10, 10].map { Duration.seconds($0) })
    }

    @Test func jitterOnlyShortensAPause() {
        let backoff = Backoff(initial: .seconds(2), limit: .seconds(2), jitter: 0.5)
        let pauses = Set((1...100).map(backoff.delay(after:)))
        #expect(pauses.count > 1)
        #expect(pauses.allSatisfy { $0 >= .seconds(1) && $0 <= .seconds(2) })
    }
}
