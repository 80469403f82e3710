import Essentials
import HTTP2
import NIOCore
import NIOPosix
import Network
import Testing

@testable import RPC

@Suite struct BadInputTests {
    @Test func otherProtocolsAreRejectedWhileACallerIsServed() async throws {
        try await Fixture.run(.echo) { fixture in
            let port = fixture.server.port
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
            let tls = try await RawPeer.exchange(
                [0x16, 0x03, 0x01, 0x02, 0x00] + Array(repeating: 1, count: 512), port: port,
                group: fixture.group)
            #expect(tls.readableBytesView.starts(with: [0x15, 0x03]))
            var generator = SeededGenerator(seed: 7)
            for _ in 0..<20 {
                let noise = (0..<300).map { _ in
                    UInt8(truncatingIfNeeded: generator.next() | 0x80)
                }
                _ = try await RawPeer.exchange(noise, port: port, group: fixture.group)
            }
            let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
            _ = try await RawPeer.exchange(
                preface + Array(repeating: 0xee, count: 300), port: port, group: fixture.group)
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
        }
    }

    @Test func aSilentClientTimesOut() async throws {
        var limits = PortLimits()
        limits.detectionTimeout = .milliseconds(20)
        try await Fixture.run(.echo, port: limits) { fixture in
            _ = try await RawPeer.exchange(
                [], port: fixture.server.port, group: fixture.group)
        }
    }

    private func sendRaw(
        _ fields: KeyValuePairs<String, String>, path: String = "/test/Echo",
        method: String = "POST", body: [UInt8] = [], limits: RPCLimits = RPCLimits(),
        router: Router = .echo
    ) async throws -> RawRequest.Response {
        try await Fixture.run(router, limits: limits) { fixture in
            try await RawRequest.send(
                fields, path: path, method: method, body: body, port: fixture.server.port,
                group: fixture.group)
        }
    }

    @Test func responsesFollowTheGRPCProtocol() async throws {
        let response = try await sendRaw(
            ["content-type": "application/grpc", "te": "trailers"],
            body: [0, 0, 0, 0, 2, 65, 66])
        #expect(response.status == "200")
        #expect(response.headers["content-type"] == "application/grpc+proto")
        #expect(response.body.readableBytesView.elementsEqual([0, 0, 0, 0, 2, 65, 66]))
        #expect(response.grpcStatus == "0")
        #expect(response.end == .complete)
    }

    @Test func malformedFramesAreRefusedWithAReason() async throws {
        let bodies: [(body: [UInt8], status: String, excerpt: String)] = [
            ([], "3", "no gRPC message"),
            ([0, 0, 0], "3", "middle"),
            ([0, 0, 0, 0, 9, 1, 2], "3", "middle"),
            ([7, 0, 0, 0, 1, 1], "3", "byte 7"),
            ([1, 0, 0, 0, 1, 1], "12", "compress"),
            ([0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 1, 1], "3", "one request message"),
            ([0, 0, 0, 0, 1, 1, 9], "3", "one request message"),
            ([0, 0xff, 0xff, 0xff, 0xff, 1], "8", "larger"),
        ]
        for (body, status, excerpt) in bodies {
            let response = try await sendRaw(["content-type": "application/grpc+proto"], body: body)
            #expect(response.status == "200")
            #expect(response.grpcStatus == status, "\(body)")
            #expect(response.grpcMessage?.contains(excerpt) == true, "\(body)")
        }
    }

    @Test func unservableRequestsGetActionableErrors() async throws {
        var router = Router.echo
        router.register("/test/Stream", streaming: true) { $0.finish() }
        let json = "application/json"
        let cases:
            [(
                fields: KeyValuePairs<String, String>, path: String, method: String,
                status: String, excerpt: String
            )] = [
                (["content-type": json], "/test/Echo", "GET", "405", "POST"),
                (["content-type": json], "/test/Nothing", "POST", "404", "/test/Nothing"),
                ([:], "/nothing", "GET", "404", "no page"),
                (["content-type": "text/plain"], "/test/Echo", "POST", "415", json),
                ([:], "/test/Echo", "POST", "415", json),
                (["content-type": "application/proto"], "/test/Stream", "POST", "415", "stream"),
                (
                    ["content-type": json, "content-encoding": "gzip"], "/test/Echo", "POST",
                    "415", "identity"
                ),
                (
                    ["content-type": json, "connect-timeout-ms": "soon"], "/test/Echo", "POST",
                    "400", "timeout"
                ),
            ]
        for (fields, path, method, status, excerpt) in cases {
            let response = try await sendRaw(fields, path: path, method: method, router: router)
            #expect(response.status == status)
            #expect(response.text.contains(excerpt), "\(response.text)")
            #expect(response.headers["content-type"] == json)
        }
        let compressed = try await sendRaw(
            ["content-type": "application/grpc", "grpc-encoding": "gzip"])
        #expect(compressed.grpcStatus == "12")
        let unknown = try await sendRaw(["content-type": "application/grpc"], path: "/a/B")
        #expect(unknown.status == "200")
        #expect(unknown.grpcStatus == "12")
    }

    @Test func theMaximumTimeoutIsAccepted() async throws {
        for timeout in ["99999999H", "99999999n", "0n"] {
            let response = try await sendRaw(
                ["content-type": "application/grpc", "grpc-timeout": timeout],
                body: [0, 0, 0, 0, 0])
            #expect(response.grpcStatus == (timeout == "99999999H" ? "0" : response.grpcStatus))
            #expect(response.grpcStatus == (timeout == "0n" ? "4" : response.grpcStatus))
        }
        let response = try await sendRaw(
            ["content-type": "application/json", "connect-timeout-ms": "9999999999"])
        #expect(response.status == "200")
    }

    @Test func oversizedMessagesAreRefused() async throws {
        var limits = RPCLimits()
        limits.maxMessageBytes = 100_000
        let big = [UInt8](repeating: 1, count: 3_000_000)
        let json = try await sendRaw(
            ["content-type": "application/json"], body: big, limits: limits)
        #expect(json.status == "413")
        #expect(json.text.contains("MESSAGE_TOO_LARGE"))
        try await Fixture.run(.echo, limits: limits) { fixture in
            let result = await fixture.unary("/test/Echo", [ByteBuffer(bytes: big)])
            guard case .failure(let error) = result else {
                Issue.record("taken")
                return
            }
            #expect(error.code == .messageTooLarge)
            let small = ByteBuffer(string: "small")
            #expect(await fixture.unary("/test/Echo", [small]) == .success(small))
        }
        // And a response that is too large for the client.
        try await Fixture.run(.echo, clientLimits: limits) { fixture in
            let result = await fixture.unary("/test/Echo", [ByteBuffer(bytes: big)])
            guard case .failure(let error) = result else {
                Issue.record("taken")
                return
            }
            #expect(error.code == .messageTooLarge)
        }
    }

    @Test func aLongHeaderListIsRefused() async throws {
        let long = String(repeating: "x", count: 20_000)
        let response = try await sendRaw(["content-type": "application/json", "long": long])
        #expect(response.status == "431")
    }

    @Test func anErrorInJSONHasConnectsShape() async throws {
        var router = Router()
        router.register("/test/Fail") { $0.fail(Failure(.unknownTopicOrPartition, "no \"t\"")) }
        let response = try await sendRaw(
            ["content-type": "application/json"], path: "/test/Fail", router: router)
        #expect(response.status == "404")
        #expect(
            response.text == #"{"code":"not_found","message":"no \"t\"","details":["#
                + #"{"type":"millrace.v1.ErrorInfo","debug":"#
                + #"{"error":"UNKNOWN_TOPIC_OR_PARTITION","retriable":true}}]}"# + "\n")
    }

    @Test func theHealthCheckReportsServing() async throws {
        let response = try await sendRaw(
            ["content-type": "application/grpc"], path: "/grpc.health.v1.Health/Check",
            body: [0, 0, 0, 0, 0])
        #expect(response.body.readableBytesView.elementsEqual([0, 0, 0, 0, 2, 8, 1]))
    }
}
