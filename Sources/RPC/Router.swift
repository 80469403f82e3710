package import Essentials
internal import HTTP2
package import NIOCore
package import SwiftProtobuf

/// Which handler answers which method; filled before a server starts.
package struct Router: Sendable {
    private(set) var routes: [String: Route] = [:]

    /// Enough for every method that carries no records and no lists of partitions, and little to read for
    /// an event loop.
    package static let smallRequest = 1 << 20
    /// Enough for a list of all the partitions that one broker can have.
    package static let partitionList = 16 << 20

    /// What calls to no method are measured as.
    private static let noMethod = "unknown"

    package init() {
        register(HealthService.checkPath, maxRequestBytes: 4096, HealthService.check)
    }

    /// Has `handler` answer calls to `path`, on the event loop of their connection.
    ///
    /// A path that is registered twice is answered by the last handler.
    /// - Parameters:
    ///   - streaming: the answer is any number of messages, in gRPC's framing or as lines of JSON.
    ///   - maxRequestBytes: the largest request, if that is less than the server takes; a quarter in JSON,
    ///     which takes longer to read.
    package mutating func register(
        _ path: String, streaming: Bool = false, maxRequestBytes: Int = .max,
        _ handler: @escaping @Sendable (ServerCall) -> Void
    ) {
        add(
            Route(
                path: path, number: number(for: path), isStreaming: streaming,
                maxRequestBytes: maxRequestBytes, handler: handler))
    }

    /// Has `handler` answer GET requests for `path`, as browsers and monitoring send them, with
    /// `ServerCall.respond(page:)`.
    package mutating func page(
        _ path: String, _ handler: @escaping @Sendable (ServerCall) -> Void
    ) {
        add(
            Route(
                path: path, number: number(for: path), isPage: true, maxRequestBytes: 0,
                handler: handler))
    }

    package typealias Handler = @Sendable (ServerCall) -> Void

    /// Replaces each handler that there is so far by what `wrap` makes of it.
    package mutating func intercept(
        _ wrap: (_ path: String, _ isStreaming: Bool, @escaping Handler) -> Handler
    ) {
        routes = routes.mapValues { route in
            Route(
                path: route.path, number: route.number, isPage: route.isPage,
                isStreaming: route.isStreaming, isDialogue: route.isDialogue,
                maxRequestBytes: route.maxRequestBytes,
                handler: wrap(route.path, route.isStreaming, route.handler))
        }
    }

    private mutating func add(_ route: Route) { routes[route.path] = route }

    /// Under which calls to `path` are counted; 0 is for what there is no route for.
    private func number(for path: String) -> Int { routes[path]?.number ?? routes.count + 1 }

    /// What `Route.number` stands for in metrics.
    var methodNames: [String] {
        let paths = routes.values.sorted { $0.number < $1.number }.map(\.path)
        return [Self.noMethod] + paths.map { String($0.dropFirst()) }
    }

    /// Has `handler` answer calls to `path` in which both sides send messages for as long as they want.
    ///
    /// The handler gets the call with its first message as the request; the others come to `onMessage`. When
    /// the caller has sent its last one, the call ends.
    package mutating func registerDialogue(
        _ path: String, maxRequestBytes: Int = .max,
        _ handler: @escaping @Sendable (ServerCall) -> Void
    ) {
        add(
            Route(
                path: path, number: number(for: path), isStreaming: true, isDialogue: true,
                maxRequestBytes: maxRequestBytes, handler: handler))
    }

    /// Has the asynchronous `body` answer calls to `path`, off the event loop.
    ///
    /// It runs in a task that is cancelled when the caller gives up. An error that is no `Failure`
    /// becomes an internal one.
    package mutating func unary<Request: Message & Sendable, Answer: Message & Sendable>(
        _ path: String,
        _ body: @escaping @Sendable (Request, CallContext) async throws -> Answer
    ) {
        register(path, maxRequestBytes: Self.smallRequest) { call in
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
        case .success(let answer):
            respond(encoded: answer)
        case .failure(let error as Failure):
            fail(error)
        case .failure(let error):
            fail(Failure(.unknownServerError, "\(error)"))
        }
    }
}

/// What an asynchronous handler may know of its call.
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
    /// It is asked for by GET.
    let isPage: Bool
    let isStreaming: Bool
    /// The request is a stream of messages, too.
    let isDialogue: Bool
    let maxRequestBytes: Int
    let handler: @Sendable (ServerCall) -> Void
    fileprivate let bytes: [UInt8]

    init(
        path: String, number: Int, isPage: Bool = false, isStreaming: Bool = false,
        isDialogue: Bool = false, maxRequestBytes: Int,
        handler: @escaping @Sendable (ServerCall) -> Void
    ) {
        self.path = path
        self.number = number
        self.isPage = isPage
        self.maxRequestBytes = maxRequestBytes
        self.isStreaming = isStreaming
        self.isDialogue = isDialogue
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

    /// - Parameter path: what follows a question mark is not looked at.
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

    /// FNV-1a: the table never grows by a peer's doing, so collisions can't be forced.
    private static func hash(_ bytes: UnsafeRawBufferPointer) -> Int {
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        for byte in bytes {
            hash = (hash ^ UInt64(byte)) &* 0x0000_0100_0000_01b3
        }
        return Int(truncatingIfNeeded: hash)
    }
}
