package import Essentials
import HTTP2
package import NIOCore
package import SwiftProtobuf

/// Maps method paths to handlers; filled before a server starts.
package struct Router: Sendable {
    private(set) var routes: [String: Route] = [:]

    /// A request size limit for methods without records or partition lists, small enough to parse on an event loop.
    package static let smallRequestBytes = 1 << 20
    /// Enough for a list of all the partitions that one broker can have.
    package static let largeRequestBytes = 16 << 20

    /// The metrics label for calls to an unknown method.
    private static let noMethod = "unknown"

    package init() {
        register(HealthService.checkPath, maxRequestBytes: 4096, HealthService.check)
    }

    /// Registers `handler` for `path`, replacing any earlier one; it runs on the connection's event loop.
    ///
    /// - Parameters:
    ///   - streaming: whether the response is a stream of messages, in gRPC framing or as JSON lines.
    ///   - maxRequestBytes: the request size limit, if below the server's; a quarter of it for JSON, which parses
    ///     slower.
    package mutating func register(
        _ path: String, streaming: Bool = false, maxRequestBytes: Int = .max,
        _ handler: @escaping @Sendable (ServerCall) -> Void
    ) {
        add(
            Route(
                path: path, number: number(for: path), isStreaming: streaming,
                maxRequestBytes: maxRequestBytes, handler: handler))
    }

    /// Registers `handler` for GET requests to `path`; it responds with `ServerCall.respond(page:)`.
    package mutating func page(
        _ path: String, _ handler: @escaping @Sendable (ServerCall) -> Void
    ) {
        add(
            Route(
                path: path, number: number(for: path), isPage: true, maxRequestBytes: 0,
                handler: handler))
    }

    package typealias Handler = @Sendable (ServerCall) -> Void

    /// Replaces each registered handler by the result of `wrap`.
    package mutating func intercept(
        _ wrap: (_ path: String, _ isStreaming: Bool, @escaping Handler) -> Handler
    ) {
        routes = routes.mapValues { route in
            Route(
                path: route.path, number: route.number, isPage: route.isPage,
                isStreaming: route.isStreaming, isBidirectional: route.isBidirectional,
                maxRequestBytes: route.maxRequestBytes,
                handler: wrap(route.path, route.isStreaming, route.handler))
        }
    }

    private mutating func add(_ route: Route) { routes[route.path] = route }

    /// Returns the route number for metrics; 0 is reserved for unknown methods.
    private func number(for path: String) -> Int { routes[path]?.number ?? routes.count + 1 }

    /// The paths of all methods and pages, in no particular order.
    package var paths: [String] { Array(routes.keys) }

    /// The metrics labels, indexed by `Route.number`.
    var methodNames: [String] {
        let paths = routes.values.sorted { $0.number < $1.number }.map(\.path)
        return [Self.noMethod] + paths.map { String($0.dropFirst()) }
    }

    /// Registers `handler` for a bidirectional streaming method.
    ///
    /// The handler gets the first message as the call's request; later ones go to `onMessage`. The call ends when the
    /// caller has sent its last message.
    package mutating func registerBidirectional(
        _ path: String, maxRequestBytes: Int = .max,
        _ handler: @escaping @Sendable (ServerCall) -> Void
    ) {
        add(
            Route(
                path: path, number: number(for: path), isStreaming: true, isBidirectional: true,
                maxRequestBytes: maxRequestBytes, handler: handler))
    }

    /// Registers an asynchronous unary handler, which runs off the event loop.
    ///
    /// Its task is cancelled when the caller cancels. An error that is not a `Failure` becomes an internal error.
    package mutating func unary<Request: Message & Sendable, Response: Message & Sendable>(
        _ path: String,
        _ body: @escaping @Sendable (Request, CallContext) async throws -> Response
    ) {
        register(path, maxRequestBytes: Self.smallRequestBytes) { call in
            let bytes = call.request
            do throws(Failure) {
                try call.encoding.scan(Request.self, in: bytes, cost: call.requestCost)
            } catch {
                return call.fail(error)
            }
            let context = CallContext(call)
            let task = Task {
                let result = await Result {
                    let request = try context.encoding.decode(Request.self, from: bytes)
                    return try context.encoding.encode(try await body(request, context))
                }
                call.eventLoop.execute { call.end(with: result) }
            }
            call.onCancel = { task.cancel() }
        }
    }
}

extension Result where Failure == any Error {
    fileprivate init(_ body: () async throws -> Success) async {
        do {
            self = .success(try await body())
        } catch {
            self = .failure(error)
        }
    }
}

extension ServerCall {
    fileprivate func end(with result: Result<ByteBuffer, any Error>) {
        switch result {
        case .success(let response):
            respond(encoded: response)
        case .failure(let error as Failure):
            fail(error)
        case .failure(let error):
            fail(Failure(.unknownServerError, "\(error)"))
        }
    }
}

/// The information about a call that an asynchronous handler can use.
package struct CallContext: Sendable {
    package let path: String
    package let encoding: PayloadEncoding
    package let deadline: NIODeadline?
    package let caller: Caller
    private let headers: @Sendable (String) -> String?

    init(_ call: ServerCall) {
        path = call.path
        encoding = call.encoding
        deadline = call.deadline
        caller = call.caller
        let list = call.stream.headers
        headers = { list[$0] }
    }

    /// The value of a request header; `name` is in lower case.
    package func header(_ name: String) -> String? { headers(name) }
}

/// One method and its handler.
final class Route: Sendable {
    let path: String
    /// Counts from 1 in each router.
    let number: Int
    /// Whether the route is requested with GET.
    let isPage: Bool
    let isStreaming: Bool
    /// Whether the request is a stream of messages too.
    let isBidirectional: Bool
    let maxRequestBytes: Int
    let handler: @Sendable (ServerCall) -> Void
    fileprivate let bytes: [UInt8]

    init(
        path: String, number: Int, isPage: Bool = false, isStreaming: Bool = false,
        isBidirectional: Bool = false, maxRequestBytes: Int,
        handler: @escaping @Sendable (ServerCall) -> Void
    ) {
        self.path = path
        self.number = number
        self.isPage = isPage
        self.maxRequestBytes = maxRequestBytes
        self.isStreaming = isStreaming
        self.isBidirectional = isBidirectional
        self.handler = handler
        bytes = Array(path.utf8)
    }
}

/// Finds routes by the bytes of a path, without making a string of them.
struct RouteTable: Sendable {
    /// Open addressing; at most half full, so a search always meets an empty slot.
    private var slots: [Route?]

    init(_ router: Router) {
        var size = 16
        while size < router.routes.count * 2 { size *= 2 }
        slots = Array(repeating: nil, count: size)
        for route in router.routes.values {
            var slot = route.bytes.withUnsafeBytes { Self.hash($0) } & (size - 1)
            while slots[slot] != nil { slot = (slot + 1) & (size - 1) }
            slots[slot] = route
        }
    }

    /// - Parameter path: a query string is ignored.
    func find(_ path: UnsafeRawBufferPointer) -> Route? {
        if let route = findWhole(path) { return route }
        guard let end = path.firstIndex(of: UInt8(ascii: "?")) else { return nil }
        return findWhole(UnsafeRawBufferPointer(rebasing: path[..<end]))
    }

    private func findWhole(_ path: UnsafeRawBufferPointer) -> Route? {
        var slot = Self.hash(path) & (slots.count - 1)
        while let route = slots[slot] {
            if route.bytes.count == path.count, route.bytes.elementsEqual(path) { return route }
            slot = (slot + 1) & (slots.count - 1)
        }
        return nil
    }

    /// FNV-1a; peers cannot add entries, so they cannot force collisions.
    private static func hash(_ bytes: UnsafeRawBufferPointer) -> Int {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        for byte in bytes {
            hash = (hash ^ UInt64(byte)) &* 0x0000_0100_0000_01b3
        }
        return Int(truncatingIfNeeded: hash)
    }
}
