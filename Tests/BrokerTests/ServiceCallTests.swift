import Essentials
import NIOCore
import NIOEmbedded
import Testing

@testable import NodeCore

/// Completion and cancellation of service calls.
@Suite struct ServiceCallTests {
    static let caller = Caller(
        address: "127.0.0.1:1", listener: "PLAINTEXT", connection: ObjectIdentifier(Responses.self))

    private final class Responses {
        var received: [Int] = []
        var cancelled = 0
    }

    private let eventLoop = EmbeddedEventLoop()
    private let responses = Responses()

    private func makeCall() -> ServiceCall<Int> {
        ServiceCall(from: Self.caller, on: eventLoop) { [responses] result in
            responses.received.append((try? result.get()) ?? -1)
        }
    }

    @Test func onlyTheFirstResponseCounts() {
        let call = makeCall()
        call.succeed(1)
        call.succeed(2)
        call.fail(Failure(.unknownServerError, "late"))
        #expect(responses.received == [1])
    }

    @Test func cancellingStopsTheWorkAndDropsTheResponse() {
        let call = makeCall()
        let responses = NIOLoopBound(responses, eventLoop: eventLoop)
        call.whenCancelled { responses.value.cancelled += 1 }
        call.cancel()
        call.cancel()
        call.succeed(1)
        #expect(responses.value.received == [] && responses.value.cancelled == 1)
    }

    @Test func workStartedAfterCancellationStopsImmediately() {
        let call = makeCall()
        let responses = NIOLoopBound(responses, eventLoop: eventLoop)
        call.cancel()
        call.whenCancelled { responses.value.cancelled += 1 }
        #expect(responses.value.cancelled == 1)
    }

    @Test func completedCallIsNotCancelled() {
        let call = makeCall()
        let responses = NIOLoopBound(responses, eventLoop: eventLoop)
        call.whenCancelled { responses.value.cancelled += 1 }
        call.succeed(1)
        call.cancel()
        #expect(responses.value.received == [1] && responses.value.cancelled == 0)
    }
}
