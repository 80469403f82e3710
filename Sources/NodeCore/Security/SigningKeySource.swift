import Configuration
import Essentials
import FoundationEssentials
import Identity
import NIOCore
import NIOHTTP1
import NIOPosix
import Network
import Synchronization

/// Loads the token issuer's signing keys (JWKS) from a file or URL, and keeps the last valid ones if a reload fails.
package final class SigningKeySource: Sendable {
    private enum Location {
        case file(String)
        case web(Endpoint, target: String, TLSContext?)
    }

    private struct State {
        var keys: SigningKeys?
        var lastAttempt: MonotonicTime?
        var isRefreshRequested = false
    }

    private static let refreshInterval = Duration.seconds(300)
    private static let minRefreshInterval = Duration.seconds(5)

    private let location: Location
    // A lock, because tokens are checked on all event loops.
    private let state = Mutex(State())

    /// - Parameter caFile: the CA certificates for the issuer's endpoint; `nil` for the system's trust store.
    init(_ address: String, caFile: String?) throws {
        let url = URL(string: address)
        if address.hasPrefix("/") || url?.scheme == "file" {
            let path = url?.path(percentEncoded: false) ?? address
            location = .file(path)
            let keys = try SigningKeys(json: Array(try readFile(path).utf8))
            state.withLock { $0.keys = keys }
            return
        }
        // Remote keys require TLS: an attacker who replaced them could authenticate as any user.
        guard let url, let host = url.host(),
            url.scheme == "https"
                || url.scheme == "http" && ["localhost", "127.0.0.1", "::1"].contains(host)
        else {
            throw Failure(
                .invalidConfig,
                "sasl.oauthbearer.jwks.endpoint.url must be an absolute path, an https URL, or an http "
                    + "URL on localhost")
        }
        let tls =
            url.scheme == "https"
            ? try TLSContext(.client(protocol: "http/1.1"), caFile: caFile) : nil
        location = .web(
            Endpoint(host: host, port: url.port ?? (tls == nil ? 80 : 443)),
            target: (url.path().isEmpty ? "/" : url.path()) + (url.query().map { "?" + $0 } ?? ""),
            tls)
    }

    func current() throws(Failure) -> SigningKeys {
        guard let keys = state.withLock({ $0.keys }) else {
            throw Failure(
                status: .unavailable, code: .brokerNotAvailable,
                "this node has not loaded the token issuer's signing keys yet; see its log for the reason",
                isUnprocessed: true)
        }
        return keys
    }

    func refreshSoon() { state.withLock { $0.isRefreshRequested = true } }

    /// Reloads the keys; a URL is fetched only when a refresh is due.
    package func refresh() async throws {
        let json: [UInt8]
        switch location {
        case .file(let path): json = Array(try readFile(path).utf8)
        case .web(let server, let target, let tls):
            guard startAttemptIfDue() else { return }
            json = try await Download.get(target, from: server, tls: tls)
        }
        let keys = try SigningKeys(json: json)
        state.withLock { ($0.keys, $0.isRefreshRequested) = (keys, false) }
    }

    private func startAttemptIfDue() -> Bool {
        state.withLock { state in
            let interval =
                state.isRefreshRequested || state.keys == nil
                ? Self.minRefreshInterval : Self.refreshInterval
            if let last = state.lastAttempt, SystemClock.now - last < interval { return false }
            state.lastAttempt = SystemClock.now
            return true
        }
    }
}

/// An HTTP/1.1 GET request for a small document.
private final class Download: ChannelInboundHandler {
    typealias InboundIn = NIOHTTPClientResponseFull

    private static let timeout = TimeAmount.seconds(5)
    private let body: EventLoopPromise<[UInt8]>

    private init(_ body: EventLoopPromise<[UInt8]>) { self.body = body }

    static func get(_ target: String, from server: Endpoint, tls: TLSContext?) async throws
        -> [UInt8]
    {
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(timeout).connect(host: server.host, port: server.port).get()
        defer { channel.close(promise: nil) }
        let body = channel.eventLoop.makePromise(of: [UInt8].self)
        channel.eventLoop.scheduleTask(in: timeout) {
            body.fail(
                Failure(
                    .requestTimedOut,
                    "timed out waiting for a complete response of at most 1 MiB from \(server)"))
        }
        try await channel.eventLoop.submit {
            let pipeline = channel.pipeline.syncOperations
            func send() {
                let host = [80, 443].contains(server.port) ? server.host : "\(server)"
                let head = HTTPRequestHead(
                    version: .http1_1, method: .GET, uri: target,
                    headers: ["host": host, "user-agent": "millrace", "connection": "close"])
                pipeline.write(NIOAny(HTTPClientRequestPart.head(head)), promise: nil)
                pipeline.writeAndFlush(NIOAny(HTTPClientRequestPart.end(nil)), promise: nil)
            }
            // The URL may contain a secret, so it is sent only to a verified server.
            try tls?.secure(channel, host: server.host) { handshake in
                switch handshake {
                case .success: send()
                case .failure(let failure): body.fail(failure)
                }
            }
            try pipeline.addHTTPClientHandlers()
            try pipeline.addHandlers(
                NIOHTTPClientResponseAggregator(maxContentLength: 1 << 20), Download(body))
            if tls == nil { send() }
        }.get()
        return try await body.futureResult.get()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let response = unwrapInboundIn(data)
        guard response.head.status == .ok else {
            return body.fail(
                Failure(.networkException, "unexpected HTTP status \(response.head.status)"))
        }
        body.succeed(Array((response.body ?? ByteBuffer()).readableBytesView))
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { body.fail(error) }
}
