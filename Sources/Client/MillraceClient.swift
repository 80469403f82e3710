public import Logging
import NIOCore
import NIOPosix

/// The connections to one cluster, shared by any number of producers, consumers and admins.
///
/// The client discovers all brokers from the bootstrap servers, keeps one HTTP/2 connection to each broker in use, and
/// follows leader changes. It is thread-safe.
///
/// Producers, consumers and admins retain their client. They all stop at `close()`, or when the last reference is
/// released.
///
/// ```swift
/// let client = try MillraceClient(bootstrap: "127.0.0.1:9092")
/// let producer = try Producer(client: client)
/// let sent = try await producer.send(ProducerRecord(topic: "greetings", key: "en", value: "hello"))
///
/// let from = ConsumerAssignment(
///     topic: "greetings", partition: sent.partition, start: .offset(sent.offset))
/// let consumer = try Consumer(client: client, partitions: [from])
/// for try await records in consumer {
///     for record in try records.all() { print(record.offset, record.value ?? "none") }
/// }
/// ```
public final class MillraceClient: Sendable {
    public struct Configuration: Sendable {
        /// The bootstrap servers, of which at least one must be reachable.
        public var bootstrap: [BrokerAddress]
        /// The timeout of one request, including the replication wait of an `acks=all` write.
        public var requestTimeout: Duration = .seconds(30)
        /// How long to retry finding a reachable broker or a partition leader.
        public var metadataTimeout: Duration = .seconds(10)
        /// How long to retry an unknown topic, because a new topic takes a moment to reach all brokers.
        public var unknownTopicTimeout: Duration = .seconds(2)
        /// The interval at which the metadata is refreshed even without errors.
        public var metadataMaxAge: Duration = .seconds(60)
        /// The client id, which is used for quotas and shown in group descriptions.
        public var clientID = ""
        /// The TLS and authentication settings.
        public var security = ClientSecurity.plaintext
        /// Called with a description of the delay and the quota when a request was throttled; must not block.
        public var onThrottle: (@Sendable (String) -> Void)?
        /// Called with the error before each retry, on any thread; must not block.
        public var onRetry: (@Sendable (MillraceError) -> Void)?
        /// The logger for connection events, which discards them by default.
        public var logger = Logger(label: "millrace") { _ in SwiftLogNoOpLogHandler() }

        public init(bootstrap: [BrokerAddress]) {
            self.bootstrap = bootstrap
        }
    }

    let core: ClientCore

    public init(configuration: Configuration) {
        // The singleton group is never shut down, so clients, producers and consumers can be released in any order.
        core = ClientCore(
            configuration: configuration, eventLoop: MultiThreadedEventLoopGroup.singleton.next())
    }

    deinit {
        core.close()
    }

    /// Creates a client from comma-separated `host:port` bootstrap servers, without connecting yet.
    ///
    /// - Throws: `INVALID_ARGUMENT` if the list is empty or malformed.
    public convenience init(bootstrap: String) throws(MillraceError) {
        self.init(configuration: Configuration(bootstrap: try BrokerAddress.list(bootstrap)))
    }

    /// Closes all connections, producers and consumers of this client.
    ///
    /// Pending operations fail with `CLIENT_CLOSED`. Close producers first to flush their records.
    public func close() async {
        core.close()
        // The event loop runs tasks in order, so everything is closed once this one has run.
        await core.run {}
    }
}
