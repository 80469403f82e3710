import Essentials
import NIOCore
import NIOPosix
import Network
import Testing

@testable import RPC

@Suite("HTTP/1.1 on the same port")
struct HTTP1Tests {
    private static var router: Router {
        var router = Router.echo
        router.page("/page") { call in
            call.respond(page: ByteBuffer(string: "words"), contentType: "text/plain")
        }
        router.register("/test/Count", streaming: true) { call in
            for number in 1...3 { call.send([ByteBuffer(string: "\(number)")]) }
            call.eventLoop.execute {
                call.send([ByteBuffer(string: "4")])
                call.finish()
            }
        }
        return router
    }

    /// Returns all output until the server closes the connection.
    private func send(
        _ requests: String, limits: RPCLimits = RPCLimits()
    ) async throws -> String {
        try await Fixture.run(Self.router, limits: limits) { fixture in
            String(
                buffer: try await RawPeer.exchange(
                    Array(requests.utf8), port: fixture.server.port, group: fixture.group))
        }
    }

    private func post(_ path: String, _ body: String, _ fields: String = "") -> String {
        "POST \(path) HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\(fields)"
            + "Content-Length: \(body.utf8.count)\r\n\r\n\(body)"
    }

    private let last = "Connection: close\r\n"

    @Test("A connection serves calls and pages in order, also when they are pipelined")
    func pipelining() async throws {
        let count = 2_000
        let calls = (0..<count).map { post("/test/Echo", "\($0)") }.joined()
        let response = try await send(
            calls + "GET /page?x=1 HTTP/1.1\r\nHost: x\r\n\(last)\r\n")
        let parts = response.split(separator: "HTTP/1.1 ")
        #expect(parts.count == count + 1)
        for (number, part) in parts.dropLast().enumerated() {
            #expect(part.hasPrefix("200 OK\r\n") && part.hasSuffix("\r\n\r\n\(number)"))
        }
        #expect(parts.last?.contains("content-length: 5\r\n") == true)
        #expect(parts.last?.hasSuffix("\r\n\r\nwords") == true)
    }

    @Test func aRequestThatStopsArrivingDoesNotKeepItsConnection() async throws {
        var limits = RPCLimits()
        limits.requestStallTimeout = .milliseconds(20)
        let response = try await send(
            String(post("/test/Echo", "words").dropLast()), limits: limits)
        #expect(response.contains("has stopped arriving"))
    }

    @Test func aStreamingResponseIsChunked() async throws {
        let response = try await send(post("/test/Count", "", last))
        #expect(response.contains("transfer-encoding: chunked\r\n"))
        #expect(response.hasSuffix("1\r\n4\r\n1\r\n\n\r\n0\r\n\r\n"))
    }

    @Test func aHeadRequestGetsOnlyHeaders() async throws {
        let response = try await send("HEAD /page HTTP/1.1\r\nHost: x\r\n\(last)\r\n")
        #expect(response.contains("content-length: 5\r\n"))
        #expect(response.hasSuffix("\r\n\r\n"))
    }

    @Test func anHTTP10ResponseClosesTheConnection() async throws {
        let response = try await send("GET /page HTTP/1.0\r\n\r\n")
        #expect(response.hasPrefix("HTTP/1.0 200 OK\r\n"))
        #expect(response.hasSuffix("words"))
    }

    @Test func invalidRequestsAreRejectedWithAReason() async throws {
        var limits = RPCLimits()
        limits.maxMessageBytes = 1_000
        let cases: [(request: String, status: String, excerpt: String)] = [
            ("GET /nothing HTTP/1.1\r\nHost: x\r\n\(last)\r\n", "404", "no page"),
            ("GET /test/Echo HTTP/1.1\r\nHost: x\r\n\(last)\r\n", "405", "POST"),
            ("POST /page HTTP/1.1\r\nHost: x\r\n\(last)\r\n", "405", "GET"),
            (post("/test/Echo", String(repeating: "x", count: 100_000)), "413", "1000"),
            (
                "GET /page HTTP/1.1\r\nlong: \(String(repeating: "x", count: 20_000))\r\n\(last)\r\n",
                "431", "16384"
            ),
            (
                "GET /page HTTP/1.1\r\nlong: \(String(repeating: "x", count: 99_000))\r\n\r\n",
                "431", "too long"
            ),
            ("GET /page HTTP/1.1\r\nno colon\r\n\r\n", "400", "malformed HTTP"),
            (
                "POST /test/Echo HTTP/1.1\r\nContent-Type: application/grpc\r\n\(last)\r\n", "415",
                "HTTP/2"
            ),
        ]
        for (request, status, excerpt) in cases {
            let response = try await send(request, limits: limits)
            #expect(response.hasPrefix("HTTP/1.1 \(status) "), "\(response)")
            #expect(response.contains(excerpt), "\(response)")
        }
    }

    @Test func aClientThatLeavesCancelsItsCall() async throws {
        let began = Event<Void>()
        let isCancelled = Event<Void>()
        var router = Router()
        router.register("/test/Wait") { call in
            call.onCancel = { isCancelled.happen() }
            began.happen()
        }
        try await Fixture.run(router) { fixture in
            let (_, channel) = try await RawPeer.connect(
                to: fixture.server.port, group: fixture.group)
            try await channel.writeAndFlush(ByteBuffer(string: post("/test/Wait", "{}"))).get()
            await began.value
            try await channel.close().get()
            await isCancelled.value
        }
    }

    @Test func expect100ContinueIsHonored() async throws {
        let response = try await send(post("/test/Echo", "[1]", "Expect: 100-continue\r\n" + last))
        #expect(response.hasPrefix("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n"))
        #expect(response.hasSuffix("[1]"))
    }
}
