internal import Essentials
internal import HTTP2
package import NIOCore
internal import NIOHTTP1
package import Port

/// Serves the methods and pages of an `RPCDoor` over HTTP/1.1: to browsers, Prometheus and a plain `curl`.
///
/// Methods are called in JSON or protobuf, since gRPC needs HTTP/2.
package struct HTTP1Door: Door {
    let calls: RPCDoor

    package func recognizes(_ start: ByteBufferView) -> Recognition { .http1Request(start) }

    package func admit(_ connection: PortConnection) throws -> Admission {
        let channel = connection.channel
        let server = calls.makeServerConnection(for: connection)
        var limits = NIOHTTPDecoderLimitConfiguration()
        // A list that is a little too long still gets an answer that says so.
        limits.maxHeaderListSize = 2 * server.limits.maxHeaderListBytes
        limits.maxHeaderFieldSize = limits.maxHeaderListSize
        let decoder = HTTPRequestDecoder(limitConfiguration: limits)
        // All that one read brings is parsed at once, which for small requests takes many times its size.
        connection.readSize.maxBytes = ReadSize.small
        try channel.pipeline.syncOperations.addHandlers([
            server.unsent, HTTPResponseEncoder(), ByteToMessageHandler(decoder),
            HTTP1Connection(server),
        ])
        return .served(server)
    }
}
