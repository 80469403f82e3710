import DataProtos
import Essentials
import NIOCore
import Synchronization
import Testing

@testable import RPC

@Suite struct UnaryTests {
    @Test func aCallReturnsTheHandlersResponse() async throws {
        try await Fixture.run(.echo) { fixture in
            let sent = ByteBuffer(string: "hello")
            #expect(await fixture.unary("/test/Echo", [sent]) == .success(sent))
        }
    }

    @Test func aHandlerReceivesTheCaller() async throws {
        let callers = Mutex<[Caller]>([])
        var router = Router()
        router.register("/test/Who") { call in
            callers.withLock { $0.append(call.caller) }
            call.respond([])
        }
        try await Fixture.run(router) { fixture in
            _ = await fixture.unary("/test/Who", [])
            _ = await fixture.unary("/test/Who", [], encoding: .json)
        }
        let caller = try #require(callers.withLock { $0.first })
        #expect(callers.withLock { $0.map(\.address) } == [caller.address, caller.address])
        #expect(callers.withLock { $0.last?.connection } == caller.connection)
        #expect(caller.address.hasPrefix("127.0.0.1:"))
        #expect(caller.principal == .anonymous)
        #expect(caller.listener == "PLAINTEXT")
    }

    @Test func anEmptyMessageIsAMessage() async throws {
        try await Fixture.run(.echo) { fixture in
            #expect(await fixture.unary("/test/Echo", []) == .success(ByteBuffer()))
        }
    }

    @Test func manyCallsShareOneConnection() async throws {
        try await Fixture.run(.echo) { fixture in
            try await withThrowingTaskGroup(of: Bool.self) { group in
                for number in 0..<3000 {
                    group.addTask {
                        let sent = ByteBuffer(string: "call \(number)")
                        return try await fixture.unary("/test/Echo", [sent]).get() == sent
                    }
                }
                for try await isEqual in group { #expect(isEqual) }
            }
        }
    }

    @Test func twentyMebibytesPassBothWays() async throws {
        try await Fixture.run(.echo) { fixture in
            var generator = SeededGenerator(seed: 20)
            let words = (0..<(20 << 17)).map { _ in generator.next() }
            let sent = words.withUnsafeBytes { ByteBuffer(bytes: $0) }
            let half = sent.readableBytes / 2
            let pieces = [
                try #require(sent.getSlice(at: 0, length: half)),
                try #require(sent.getSlice(at: half, length: sent.readableBytes - half)),
            ]
            let received = try await fixture.unary("/test/Echo", pieces).get()
            #expect(received == sent)
        }
    }

    @Test func anErrorArrivesWithItsKafkaNameAndMessage() async throws {
        var router = Router()
        let error = Failure(.unknownTopicOrPartition, "no topic „ä\"%“\nnext line")
        router.register("/test/Fail") { $0.fail(error) }
        try await Fixture.run(router) { fixture in
            #expect(await fixture.unary("/test/Fail", []) == .failure(error))
            #expect(await fixture.unary("/test/Fail", [], encoding: .json) == .failure(error))
        }
    }

    @Test func aRejectionNamesTheLeader() async throws {
        for host in ["10.0.0.2", "fe80::1", "a \"host\" in „Köln“, 100%"] {
            var router = Router()
            let error = Failure(
                .notLeaderOrFollower, "go there",
                currentLeader: CurrentLeader(
                    id: 2, epoch: 7, host: host, port: 9092, topic: TopicID(high: 1, low: 2)))
            router.register("/test/Fail") { $0.fail(error) }
            try await Fixture.run(router) { fixture in
                #expect(await fixture.unary("/test/Fail", []) == .failure(error))
                #expect(await fixture.unary("/test/Fail", [], encoding: .json) == .failure(error))
            }
        }
    }

    @Test(
        arguments: [
            "", "{}", "[1]", #"{"id":1,"epoch":1,"host":"h","port":0}"#,
            #"{"id":1,"epoch":1,"host":"","port":1}"#,
            #"{"id":1e300,"epoch":1,"host":"h","port":1}"#,
            #"{"id":1,"epoch":1.5,"host":"h","port":1}"#,
            #"{"id":-1,"epoch":1,"host":"h","port":1}"#,
            #"{"id":1,"host":"h","port":1}"#,
        ])
    func anInvalidLeaderHintIsIgnored(text: String) {
        #expect(CurrentLeader(json: text) == nil)
    }

    @Test func anyTextMayBeAnErrorsMessage() async throws {
        for text in ["", " ", " padded ", "100%", "%20", "\u{0}\u{7f}\r\n\t", "日本語 🙂"] {
            var router = Router()
            let error = Failure(.invalidRequest, text)
            router.register("/test/Fail") { $0.fail(error) }
            try await Fixture.run(router) { fixture in
                #expect(await fixture.unary("/test/Fail", []) == .failure(error))
                #expect(await fixture.unary("/test/Fail", [], encoding: .json) == .failure(error))
            }
        }
    }

    @Test func aVeryLongErrorMessageIsTruncated() async throws {
        var router = Router()
        let text = String(repeating: "é", count: 100_000)
        router.register("/test/Fail") { $0.fail(Failure(.invalidRequest, text)) }
        try await Fixture.run(router) { fixture in
            guard case .failure(let error) = await fixture.unary("/test/Fail", []) else {
                Issue.record("succeeded")
                return
            }
            #expect(error.code == .invalidRequest)
            #expect(error.message.count > 500)
            #expect(text.hasPrefix(error.message))
        }
    }

    @Test func anUnknownMethodIsReported() async throws {
        try await Fixture.run(.echo) { fixture in
            for encoding in [PayloadEncoding.protobuf, .json] {
                let result = await fixture.unary("/test/None", [], encoding: encoding)
                guard case .failure(let error) = result else {
                    Issue.record("the call succeeded")
                    continue
                }
                #expect(error.status == .unimplemented)
                #expect(error.message.contains("/test/None"))
            }
        }
    }

    @Test func typedCallsWorkInBothEncodings() async throws {
        var router = Router()
        router.unary("/test/Typed") { (request: WireMetadataRequest, _) in
            var response = WireMetadataResponse()
            response.clusterID = request.topics.joined(separator: "+")
            return response
        }
        try await Fixture.run(router) { fixture in
            var request = WireMetadataRequest()
            request.topics = ["a", "b"]
            let response = try await fixture.client.call(
                "/test/Typed", request, returning: WireMetadataResponse.self,
                timeout: .seconds(30))
            #expect(response.clusterID == "a+b")
            let json = try await fixture.unary(
                "/test/Typed", [ByteBuffer(string: #"{"topics":["x"]}"#)], encoding: .json
            ).get()
            #expect(String(buffer: json) == "{\"clusterId\":\"x\"}\n")
            let bad = await fixture.unary(
                "/test/Typed", [ByteBuffer(string: #"{"topicz":["x"]}"#)], encoding: .json)
            guard case .failure(let error) = bad else {
                Issue.record("accepted an unknown field")
                return
            }
            #expect(error.status == .invalidArgument)
            #expect(error.message.contains("topicz"))
        }
    }
}
