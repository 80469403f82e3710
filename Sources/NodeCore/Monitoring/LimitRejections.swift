import Configuration
import CoreMetrics
package import Essentials
package import Logging
import Synchronization
package import Telemetry

/// Counts and logs requests rejected by a limit on client state, and reports recent ones as health findings.
package final class LimitRejections: Sendable {
    private struct Rejection {
        var time: MonotonicTime
        var message: String
    }

    /// At most one rejection per setting is logged in this interval.
    private static let logInterval = Duration.seconds(10)
    private static let findingLifetime = Duration.seconds(30)

    private let counters: [String: Counter]
    private let logger: Logger
    // A lock, because requests are rejected on all event loops.
    private let lastLogged = Mutex<[String: Rejection]>([:])

    package init(registry: MetricsRegistry, logger: Logger) {
        let all = Settings.all
        let settings = [
            all.groupStateMaxBytes, all.shareStateMaxBytes, all.transactionStateMaxBytes,
            all.producerStateMaxBytes, all.maxBrokerPartitions,
        ]
        // Created eagerly, so that Prometheus sees the first rejection as a change from 0.
        counters = Dictionary(
            uniqueKeysWithValues: settings.map { setting in
                (
                    setting.name,
                    registry.counter(NodeMetrics.limitRejections, [("setting", setting.name)])
                )
            })
        self.logger = logger
    }

    package func add(_ failure: Failure, setting: String) {
        counters[setting]?.increment()
        let now = SystemClock.now
        let isLogged = lastLogged.withLock { lastLogged in
            if let last = lastLogged[setting], now < last.time + Self.logInterval { return false }
            lastLogged[setting] = Rejection(time: now, message: failure.message)
            return true
        }
        guard isLogged else { return }
        logger.warning(
            "rejected a request that would exceed a limit",
            metadata: ["setting": "\(setting)", "reason": "\(failure.message)"])
    }

    package var problems: [String] {
        let now = SystemClock.now
        return lastLogged.withLock { $0 }.values.filter { now < $0.time + Self.findingLifetime }
            .map { "a request was recently rejected: \($0.message)" }.sorted()
    }
}
