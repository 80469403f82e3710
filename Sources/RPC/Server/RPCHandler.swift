import HTTP2
package import Logging
package import NIOCore
package import Network
package import Telemetry

/// Serves a router's methods and pages over HTTP/2: as gRPC, or as POST requests with JSON or protobuf.
package struct RPCHandler: ProtocolHandler {
    private let routes: RouteTable
    private let limits: RPCLimits
    /// The numbers of the routes that only nodes call.
    private let nodeRoutes: Set<Int>
    private let logger: Logger
    private let log: CallLog
    private let authenticator: (any CallAuthenticator)?
    /// The request metrics of this handler and of `http1`.
    package let meters: CallMeters

    /// - Parameters:
    ///   - log: logs slow and failed calls; by default, a call is slow after a second.
    ///   - authenticator: authenticates callers; without it, every caller is served anonymously.
    package init(
        _ router: Router, limits: RPCLimits = RPCLimits(),
        log: CallLog? = nil, authenticator: (any CallAuthenticator)? = nil, logger: Logger
    ) {
        self.log = log ?? CallLog(slowTime: .seconds(1), logger: logger)
        routes = RouteTable(router)
        self.limits = limits
        self.authenticator = authenticator
        nodeRoutes = Set(
            router.routes.values.filter { authenticator?.isNodeMethod($0.path) == true }.map(
                \.number))
        self.logger = logger
        meters = CallMeters(protocol: "http", methods: router.methodNames)
    }

    /// The same methods and pages, for clients that don't speak HTTP/2.
    package var http1: HTTP1Handler { HTTP1Handler(calls: self) }

    package func recognizes(_ start: ByteBufferView) -> ProtocolMatch {
        ProtocolMatch(start, beginsWith: HTTP2Connection.clientPreface)
    }

    package func admit(_ connection: PortConnection) throws -> Admission {
        let calls = makeServerConnection(for: connection)
        let http2 = HTTP2Connection(
            role: .server, settings: limits.http2, eventLoop: calls.eventLoop, delegate: calls)
        try connection.channel.pipeline.syncOperations.addHandlers(calls.unsent, http2)
        return .served(calls)
    }

    func makeServerConnection(for connection: PortConnection) -> ServerConnection {
        let eventLoop = connection.channel.eventLoop
        return ServerConnection(
            routes: routes, nodeRoutes: nodeRoutes, limits: limits,
            meter: meters.meter(of: eventLoop),
            log: log, authenticator: authenticator,
            port: connection, logger: logger)
    }
}
