internal import Essentials
internal import KafkaWire
internal import NIOCore
internal import RPC

/// Which APIs of Kafka's protocol are served, in which versions, and by whom; filled before a broker starts.
///
/// Clients take the highest version that both sides know, and never fall back: a version belongs here only when
/// everything is done that it asks for. To add APIs, write a file beside this one with a type that has
/// `register(in:)`, and name it in `KafkaRoutes.init(_:)`.
struct KafkaRoutes: Sendable {
    /// A costlier request starts in a later turn of the event loop, so that a client cannot occupy the loop with a series.
    private static let maxBytesWithoutYielding = 128 * RequestCost.bytesPerElement
    /// A costlier request is handled on the `LargeRequestLoop`.
    private static let maxBytesOnConnectionLoop = 2_048 * RequestCost.bytesPerElement

    private var routes: [Int16: KafkaRoute] = [:]

    /// None yet.
    init() {}

    /// Everything that a broker serves.
    init(
        _ services: Services, createsTopicsAutomatically: Bool,
        admin: KafkaAdmin
    ) {
        let topics = KafkaTopics(
            metadata: services.metadata.metadata, admin: admin)
        KafkaMetadata(
            service: services.metadata, topics: createsTopicsAutomatically ? topics : nil
        ).register(in: &self)
        KafkaProduce(partitions: services.partitions).register(in: &self)
        KafkaFetch.register(services.partitions, in: &self)
        KafkaOffsets(partitions: services.partitions).register(in: &self)
        KafkaCoordinators(groups: services.groups, transactions: services.transactions).register(
            in: &self)
        KafkaTransactions(
            transactions: services.transactions, partitions: services.partitions
        ).register(in: &self)
        KafkaShareGroups(queues: admin.queues).register(in: &self)
        KafkaGroups(groups: services.groups, transactions: services.transactions).register(
            in: &self)
        topics.register(in: &self)
        admin.register(in: &self)
        KafkaSignIn.register(in: &self)
        // Last, since it tells of all others.
        KafkaVersions.register(in: &self) { [metadata = services.metadata.metadata] in
            metadata.current
        }
    }

    subscript(key: Int16) -> KafkaRoute? { routes[key] }

    /// What `KafkaRoute.number` stands for in metrics; 0 is for what is not served.
    var methodNames: [String] {
        ["unknown"] + routes.values.sorted { $0.number < $1.number }.map(\.name)
    }

    /// The keys of all APIs, and how they are served.
    var all: [(key: Int16, route: KafkaRoute)] {
        routes.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// Has `handler` answer requests, on `KafkaCall.eventLoop`.
    ///
    /// - Parameters:
    ///   - maxRequestBytes: the largest request, if that is less than the broker takes.
    ///   - isPipelined: such a request may begin while others of its kind before it wait for their answers, and takes
    ///     effect after them all the same. Other requests wait until those before them are answered.
    ///   - usesConnection: the handler uses `KafkaCall.exchange`, so it runs on the connection's event loop however large
    ///     the request is, and must yield that loop itself.
    mutating func serve<API: KafkaAPI>(
        _ api: API.Type, _ versions: ClosedRange<Int16>,
        maxRequestBytes: Int = Router.smallRequest, isPipelined: Bool = false,
        usesConnection: Bool = false,
        _ handler: @escaping @Sendable (API.Request, KafkaCall<API>) -> Void
    ) {
        add(
            api, versions, maxRequestBytes: maxRequestBytes, isPipelined: isPipelined,
            usesConnection: usesConnection, Self.auditing(handler))
    }

    private mutating func add<API: KafkaAPI>(
        _ api: API.Type, _ versions: ClosedRange<Int16>, maxRequestBytes: Int,
        isPipelined: Bool = false, usesConnection: Bool = false,
        _ handler: @escaping @Sendable (API.Request, KafkaCall<API>) -> Void
    ) {
        invariant(
            versions.clamped(to: api.versions) == versions,
            "\(api) can't be read in all of \(versions)")
        routes[api.key] = KafkaRoute(
            name: "\(api)", number: routes[api.key]?.number ?? routes.count + 1, versions: versions,
            maxRequestBytes: maxRequestBytes,
            isPipelined: isPipelined
        ) { exchange throws(KafkaWireError) in
            let (request, placeholders, bytes) = try api.request(
                from: exchange.body, version: exchange.header.version, charge: exchange.charge)
            let isLarge = bytes > Self.maxBytesOnConnectionLoop && !usesConnection
            let call = KafkaCall<API>(
                exchange, on: isLarge ? LargeRequestLoop.shared.eventLoop : exchange.eventLoop,
                placeholders: placeholders)
            // A pipelined request starts at once, because the next one must take effect after it.
            guard bytes > Self.maxBytesWithoutYielding, !isPipelined else {
                return handler(request, call)
            }
            let queued = QueuedHandler { handler(request, call) }
            exchange.onCancel = { queued.cancel() }
            call.eventLoop.executeYielding { queued.run() }
        }
    }

    /// Has the asynchronous `body` answer requests, off the event loop.
    ///
    /// It runs in a task that is cancelled when the client is gone.
    mutating func answer<API: KafkaAPI>(
        _ api: API.Type, _ versions: ClosedRange<Int16>,
        maxRequestBytes: Int = Router.smallRequest,
        _ body: @escaping @Sendable (API.Request, KafkaContext) async -> API.Response
    ) {
        let audited = api as? any AuditedAPI.Type
        add(api, versions, maxRequestBytes: maxRequestBytes) { request, call in
            let record = Self.auditor(of: request, call, as: audited)
            let context = KafkaContext(caller: call.caller, version: call.version)
            let task = Task(
                executorPreference: call.isOnConnectionLoop ? nil : LargeRequestLoop.shared
            ) {
                guard !Task.isCancelled else { return }
                let response = await body(request, context)
                // Only now, since the body may make changes after the client has left; its response is incomplete then.
                record?(Task.isCancelled ? nil : response)
                call.respond(response)
            }
            call.whenCancelled { task.cancel() }
        }
    }
}

/// One API that is served.
struct KafkaRoute: Sendable {
    let name: String
    /// Counts from 1.
    let number: Int
    let versions: ClosedRange<Int16>
    let maxRequestBytes: Int
    let isPipelined: Bool
    /// Reads the request, and has it answered.
    let begin: @Sendable (KafkaExchange) throws(KafkaWireError) -> Void
}

/// What an asynchronous handler may know of its call.
struct KafkaContext: Sendable {
    let caller: Caller
    let version: Int16
}
