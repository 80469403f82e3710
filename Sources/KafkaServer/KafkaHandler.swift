import Essentials
package import Logging
import NIOCore
package import NodeCore
import Network
package import RPC
package import Telemetry

/// The protocol handler for unmodified Kafka clients; `KafkaAPITable` lists the supported APIs.
package struct KafkaHandler: ProtocolHandler {
    let routes: KafkaRoutes
    /// `socket.request.max.bytes`.
    let maxRequestBytes: Int
    let security: NodeSecurity
    let logger: Logger
    package let meters: CallMeters
    let log: CallLog
    let rejections: RejectedRequestLog

    package init(
        routes: KafkaRoutes, maxRequestBytes: Int, security: NodeSecurity,
        log: CallLog? = nil,
        logger: Logger
    ) {
        self.log = log ?? CallLog(slowTime: .seconds(1), logger: logger)
        self.routes = routes
        self.maxRequestBytes = maxRequestBytes
        self.security = security
        self.logger = logger
        rejections = RejectedRequestLog(logger: logger)
        meters = CallMeters(protocol: "kafka", methods: routes.methodNames)
    }

    /// Matches the high byte of a small request's size prefix, with which no other protocol starts.
    func recognizes(_ start: ByteBufferView) -> ProtocolMatch {
        guard let first = start.first else { return .undecided }
        return first <= 0x06 ? .yes : .no
    }

    func admit(_ connection: PortConnection) throws -> Admission {
        let served = KafkaConnection(
            self, caller: connection.caller, memory: connection.memory,
            readSize: connection.readSize, on: connection.channel.eventLoop)
        try connection.channel.pipeline.syncOperations.addHandlers(served.unsent, served)
        // Connections on probation are admitted only for nodes, which do not use this protocol.
        if connection.isOnProbation { served.shutDownGracefully() }
        return .served(served)
    }
}
