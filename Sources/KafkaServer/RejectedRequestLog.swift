import Access
import Essentials
import KafkaWire
import Logging
import Synchronization

/// Warns of requests that close their connection, since the protocol cannot tell the client the reason.
final class RejectedRequestLog: Sendable {
    /// Admits each distinct line once per interval, so that a client in a retry loop does not hide the others.
    struct Limiter {
        static let interval = Duration.seconds(60)
        static let maxLines = 20

        private var resetTimer = TokenBucket()
        private var loggedKeys: Set<Int> = []
        private var suppressed = 0

        /// Returns the number of lines suppressed since the last admitted one, or `nil` to suppress this one.
        mutating func admit(_ key: some Hashable, now: MonotonicTime) -> Int? {
            if resetTimer.admit(oncePer: Self.interval, now: now) { loggedKeys = [] }
            guard loggedKeys.count < Self.maxLines, loggedKeys.insert(key.hashValue).inserted else {
                suppressed += 1
                return nil
            }
            defer { suppressed = 0 }
            return suppressed
        }
    }

    private let logger: Logger
    private let limiter = Mutex(Limiter())

    init(logger: Logger) {
        self.logger = logger
    }

    /// - Parameter header: `nil` if the request was rejected before its header was read.
    func warn(_ failure: Failure, header: KafkaRequestHeader?, peer: String) {
        let client = header?.clientID?.truncated ?? ""
        let key = header.map { "\($0.apiKey) \($0.version) \(client)" }
        guard let suppressed = limiter.withLock({ $0.admit(key, now: SystemClock.now) }) else {
            return
        }
        var metadata: Logger.Metadata = ["peer": "\(peer)", "reason": "\(failure.message)"]
        if let header {
            let name = KafkaAPITable.entries.first { $0.key == header.apiKey }?.name
            metadata["client"] = "\(client)"
            metadata["api"] = "\(name ?? String(header.apiKey))"
            metadata["version"] = "\(header.version)"
        }
        if suppressed > 0 { metadata["suppressed"] = "\(suppressed)" }
        let kind = failure.code == .unsupportedVersion ? "Unsupported" : "Invalid"
        logger.warning("\(kind) Kafka request; closing the connection", metadata: metadata)
    }
}
