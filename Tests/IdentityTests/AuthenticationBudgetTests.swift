import Essentials
import Identity
import Testing

@Suite struct AuthenticationBudgetTests {
    private final class Connection: Sendable {}

    private let root = Principal(name: "root")
    private let connections = (0..<100).map { _ in Connection() }
    private var budget = AuthenticationBudget()

    private func caller(_ connection: Int = 0, at host: String = "a") -> Caller {
        Caller(
            address: host + ":1", listener: "",
            connection: ObjectIdentifier(connections[connection]))
    }

    /// Returns `nil` if the guess is admitted.
    private mutating func guess(by caller: Caller, at now: MonotonicTime = .zero) -> Failure? {
        do {
            try budget.admitPasswordAttempt(for: root, by: caller, now: now)
            return nil
        } catch {
            return error
        }
    }

    private mutating func allowsCheck(from host: String, at now: MonotonicTime = .zero) -> Bool {
        (try? budget.admitCheck(of: caller(at: host), now: now)) != nil
    }

    @Test mutating func onlyFailingHostsAreThrottled() {
        var checks = 0
        for host in 1...50 {
            while allowsCheck(from: "\(host)") {
                budget.chargeFailedCheck(after: .milliseconds(2), host: "\(host)", now: .zero)
                checks += 1
            }
        }
        #expect(checks == 501 + 45)
        let results = [
            allowsCheck(from: "honest"), allowsCheck(from: "1", at: .zero + .seconds(1)),
        ]
        #expect(results == [true, true])
    }

    @Test mutating func aFloodOfNamesDoesNotClearTheGuessesAtOne() {
        for _ in 1...21 { budget.chargeWrongPassword(user: root, host: "a", now: .zero) }
        for name in 1...12_000 {
            budget.chargeWrongPassword(user: Principal(name: "\(name)"), host: "a", now: .zero)
        }
        let (same, other) = (guess(by: caller()), guess(by: caller(at: "b")))
        #expect(same != nil && other == nil)
    }

    /// Four connections guess without a pause, and four others at their address have the password.
    @Test mutating func guessesDelayTheRightPasswordAndDoNotLockItOut() {
        var due = [Int](repeating: 0, count: 8)
        var (guesses, successes) = (0, [Int](repeating: 0, count: 4))
        for time in 0..<60_000 {
            let now = MonotonicTime.zero + .milliseconds(time)
            for connection in due.indices where due[connection] <= time {
                if let failure = guess(by: caller(connection), at: now) {
                    #expect(failure.retryDelayMilliseconds != nil)
                    due[connection] = time + Int(failure.retryDelayMilliseconds ?? .max)
                } else if connection < 4 {
                    budget.chargeWrongPassword(user: root, host: "a", now: now)
                    guesses += 1
                } else {
                    successes[connection - 4] += 1
                    due[connection] = time + 100
                }
            }
        }
        #expect(
            guesses <= 21 + 2 * 60 && successes.allSatisfy { $0 >= 20 }, "\(guesses) \(successes)")
    }

    /// A hundred connections authenticate without a pause, so the queue would never be empty.
    @Test(arguments: [false, true])
    mutating func theQueueDrainsUnderLoadAfterFailures(ofChecks: Bool) {
        for _ in 1...21 {
            budget.chargeWrongPassword(user: root, host: "a", now: .zero)
            budget.chargeFailedCheck(after: .milliseconds(10), host: "a", now: .zero)
        }
        var due = [Int](repeating: 0, count: 100)
        var lastDelay = 0
        for time in stride(from: 0, to: 4_000, by: 5) {
            let now = MonotonicTime.zero + .milliseconds(time)
            for connection in due.indices where due[connection] <= time {
                do {
                    if ofChecks {
                        try budget.admitCheck(of: caller(connection), now: now)
                    } else {
                        try budget.admitPasswordAttempt(for: root, by: caller(connection), now: now)
                    }
                    due[connection] = time + 50
                } catch {
                    due[connection] = time + Int(error.retryDelayMilliseconds ?? 50)
                    lastDelay = time
                }
            }
        }
        #expect((1..<1_500).contains(lastDelay))
    }

    @Test mutating func theQueueIsBoundedAndForgetsClosedConnections() {
        for _ in 1...21 { budget.chargeWrongPassword(user: root, host: "a", now: .zero) }
        var queued = 0
        for connection in 0..<100 where guess(by: caller(connection))?.retryDelayMilliseconds != nil
        {
            queued += 1
        }
        let later = guess(by: caller(99), at: .zero + .seconds(2))
        #expect(queued == 64 && later == nil)
    }
}
