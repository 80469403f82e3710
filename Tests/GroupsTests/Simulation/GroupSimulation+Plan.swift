import Essentials

extension GroupSimulation {
    /// The parameters of a run, derived from the seed.
    struct Plan {
        var clientCount: Int
        var groupCount: Int
        var topicCount: Int
        var sessionTimeout: Duration
        var rebalanceTimeout: Duration
        var meanTimeBetweenFaults: Duration
        /// How often messages and commits are slow.
        var delayRate: Double
        var slowHandlerRate: Double
        /// How many of the clients speak Kafka's classic protocol.
        var classicRate: Double
        var faultTime: Duration

        init(using generator: inout SeededGenerator) {
            func pick<Value>(_ values: [Value], _ fallback: Value) -> Value {
                values.randomElement(using: &generator) ?? fallback
            }
            clientCount = pick([1, 2, 3, 4, 5, 6], 3)
            groupCount = pick([1, 1, 1, 2], 1)
            topicCount = pick([1, 2, 3], 2)
            sessionTimeout = .milliseconds(pick([2_000, 3_000, 5_000], 3_000))
            rebalanceTimeout = .milliseconds(pick([5_500, 8_000], 8_000))
            meanTimeBetweenFaults = .milliseconds(pick([200, 700, 2_000], 700))
            delayRate = pick([0, 0.01, 0.1], 0.01)
            slowHandlerRate = pick([0, 0.01, 0.1], 0.01)
            classicRate = pick([0.1, 0.1, 0.5], 0.1)
            faultTime = .seconds(Int.random(in: 8...25, using: &generator))
        }

        /// The time after the last fault, in which sessions and rebalances may have to time out in sequence.
        var timeToSettle: Duration { sessionTimeout * 3 + rebalanceTimeout * 3 + .seconds(10) }
    }
}
