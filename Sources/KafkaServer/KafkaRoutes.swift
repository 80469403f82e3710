package import BrokerServices
package import Configuration
import Essentials
import KafkaWire
import Metadata
import NIOCore
package import NodeCore
import RPC

/// Dispatches Kafka requests: the APIs of `KafkaAPITable`, bound to the handlers of one node.
package struct KafkaRoutes: Sendable {
    typealias AsyncHandler<API: KafkaAPI> =
        @Sendable (API.Request, KafkaContext) async -> API.Response

    /// X4: a costlier request yields before it starts, so that a series of them cannot occupy the event loop.
    private static let maxBytesWithoutYielding = 128 * RequestCost.bytesPerElement
    /// A costlier request is handled on the `LargeRequestLoop`.
    private static let maxBytesOnConnectionLoop = 2_048 * RequestCost.bytesPerElement

    private var routes: [Int16: KafkaRoute] = [:]

    /// Creates routes for the APIs that these handlers serve.
    init(handlers: [any Sendable], entries: [KafkaAPITable.Entry] = KafkaAPITable.entries) {
        for entry in entries {
            for handler in handlers { entry.bind(handler, &self) }
        }
    }

    /// Creates a broker's routes, for all APIs.
    package init(
        _ services: Services, propagation: MetadataPropagation, configuration: NodeConfiguration
    ) {
        let metadata = services.metadata.metadata
        let admin = KafkaAdmin(
            services: AdminServices(
                clusterID: services.metadata.clusterID, cluster: services.cluster,
                node: .broker(services)), propagation: propagation, configuration: configuration)
        let topics = KafkaTopicCreation(admin: admin)
        let shareGroups = KafkaShareGroups(service: services.shareGroups, groups: services.groups)
        let shareAdmin = KafkaShareGroupAdmin(
            consumers: shareGroups, partitions: services.partitions)
        self.init(handlers: [
            admin, topics, KafkaReplicaAdmin(services: services),
            KafkaMetadata(
                service: services.metadata,
                topics: configuration.createsTopicsAutomatically ? topics : nil),
            KafkaProduce(partitions: services.partitions),
            KafkaFetch.Handler(partitions: services.partitions),
            KafkaListOffsets(partitions: services.partitions),
            KafkaFindCoordinator(groups: services.groups, transactions: services.transactions),
            KafkaGroups(
                groups: services.groups, transactions: services.transactions,
                shareGroups: shareAdmin),
            KafkaTransactions(transactions: services.transactions, partitions: services.partitions),
            shareGroups, shareAdmin,
            KafkaAuthentication.Handler(),
            KafkaApiVersions(image: { metadata.current }),
        ])
        let missing = KafkaAPITable.entries.filter { routes[$0.key] == nil }.map(\.name)
        invariant(missing.isEmpty, "no handler was created for \(missing)")
    }

    /// Creates a controller's routes (KIP-919).
    package init(
        clusterID: String, cluster: ClusterService, propagation: MetadataPropagation,
        configuration: NodeConfiguration,
        quorum: @escaping @Sendable () async -> ControllerEndpoints
    ) {
        let entries = KafkaAPITable.controllerEntries
        let admin = KafkaAdmin(
            services: AdminServices(
                clusterID: clusterID, cluster: cluster, node: .controller(quorum: quorum)),
            propagation: propagation, configuration: configuration)
        self.init(
            handlers: [
                admin, KafkaTopicCreation(admin: admin), KafkaAuthentication.Handler(),
                KafkaApiVersions(image: cluster.metadata, entries: entries),
            ], entries: entries)
        invariant(
            routes.count == entries.count, "a controller has handlers only for \(methodNames)")
    }

    subscript(key: Int16) -> KafkaRoute? { routes[key] }

    /// The metric label for each `KafkaRoute.metricIndex`; 0 is for unsupported APIs.
    var methodNames: [String] {
        ["unknown"] + routes.values.sorted { $0.metricIndex < $1.metricIndex }.map(\.name)
    }

    /// Serves an API with a handler that runs on `KafkaCall.eventLoop`.
    mutating func serve<API: KafkaAPI>(
        _ api: API.Type, _ versions: ClosedRange<Int16>, _ options: KafkaRoute.Options = .init(),
        _ handler: @escaping @Sendable (API.Request, KafkaCall<API>) -> Void
    ) {
        add(api, versions, options, Self.auditing(handler))
    }

    private mutating func add<API: KafkaAPI>(
        _ api: API.Type, _ versions: ClosedRange<Int16>, _ options: KafkaRoute.Options,
        _ handler: @escaping @Sendable (API.Request, KafkaCall<API>) -> Void
    ) {
        invariant(
            versions.clamped(to: api.versions) == versions,
            "\(api) cannot be decoded in all of \(versions)")
        routes[api.key] = KafkaRoute(
            name: "\(api)", metricIndex: routes[api.key]?.metricIndex ?? routes.count + 1,
            versions: versions,
            options: options
        ) { exchange throws(KafkaWireError) in
            let (request, placeholders, bytes) = try api.request(
                from: exchange.body, version: exchange.header.version, charge: exchange.charge)
            let isLarge = bytes > Self.maxBytesOnConnectionLoop && !options.usesConnection
            let call = KafkaCall<API>(
                exchange, on: isLarge ? LargeRequestLoop.shared.eventLoop : exchange.eventLoop,
                placeholders: placeholders)
            // A pipelined request starts at once, because the next one must take effect after it.
            guard bytes > Self.maxBytesWithoutYielding, !options.isPipelined else {
                return handler(request, call)
            }
            let queued = QueuedHandler { handler(request, call) }
            exchange.onCancel = { queued.cancel() }
            call.eventLoop.executeYielding { queued.run() }
        }
    }

    /// Serves an API with a handler that runs in a task, which is cancelled if the client disconnects.
    mutating func serveInTask<API: KafkaAPI>(
        _ api: API.Type, _ versions: ClosedRange<Int16>, _ options: KafkaRoute.Options,
        _ body: @escaping AsyncHandler<API>
    ) {
        let audited = api as? any AuditedAPI.Type
        add(api, versions, options) { request, call in
            let record = Self.auditor(of: request, call, as: audited)
            let context = KafkaContext(caller: call.caller, version: call.version)
            let task = Task(
                executorPreference: call.isOnConnectionLoop ? nil : LargeRequestLoop.shared
            ) {
                guard !Task.isCancelled else { return }
                let response = await body(request, context)
                // Audit only now: the body may make changes after a disconnect, and its response is then incomplete.
                record?(Task.isCancelled ? nil : response)
                call.respond(response)
            }
            call.whenCancelled { task.cancel() }
        }
    }
}

struct KafkaRoute: Sendable {
    struct Options: Sendable {
        /// The size limit of a request, unless `socket.request.max.bytes` is lower.
        var maxRequestBytes = Router.smallRequestBytes
        /// Whether a request may start while earlier pipelined ones await their responses; effects stay in order.
        var isPipelined = false
        /// Whether the handler uses `KafkaCall.exchange`, and so must run on the connection's loop and yield it itself.
        var usesConnection = false

        /// For requests that may list many partitions.
        static let large = Self(maxRequestBytes: Router.largeRequestBytes)
        static let produce = Self(maxRequestBytes: .max, isPipelined: true, usesConnection: true)
        static let fetch = Self(maxRequestBytes: Router.largeRequestBytes, usesConnection: true)
        static let sasl = Self(maxRequestBytes: KafkaAuthentication.maxRequestBytes)
    }

    let name: String
    /// Counts from 1.
    let metricIndex: Int
    let versions: ClosedRange<Int16>
    let options: Options
    /// Decodes the request and starts its handler.
    let begin: @Sendable (KafkaExchange) throws(KafkaWireError) -> Void
}

/// The request details available to an asynchronous handler.
struct KafkaContext: Sendable {
    let caller: Caller
    let version: Int16
}
