package import NIOCore
import NIOHTTP1
package import Network

/// Serves the methods and pages of an `RPCHandler` over HTTP/1.1, for browsers, Prometheus and `curl`.
///
/// Methods are called with JSON or protobuf, since gRPC needs HTTP/2.
package struct HTTP1Handler: ProtocolHandler {
    let calls: RPCHandler

    package func recognizes(_ start: ByteBufferView) -> ProtocolMatch { .http1Request(start) }

    package func admit(_ connection: PortConnection) throws -> Admission {
        let channel = connection.channel
        let server = calls.makeServerConnection(for: connection)
        var limits = NIOHTTPDecoderLimitConfiguration()
        // A header list slightly above the limit still gets an error response.
        limits.maxHeaderListSize = 2 * server.limits.maxHeaderListBytes
        limits.maxHeaderFieldSize = limits.maxHeaderListSize
        let decoder = HTTPRequestDecoder(limitConfiguration: limits)
        // Each read is parsed at once, and small requests take many times their size in memory.
        connection.readSize.maxBytes = ReadSize.small
        try channel.pipeline.syncOperations.addHandlers([
            server.unsent, HTTPResponseEncoder(), ByteToMessageHandler(decoder),
            HTTP1Connection(server),
        ])
        return .served(server)
    }
}
