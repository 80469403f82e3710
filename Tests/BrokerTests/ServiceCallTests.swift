import Essentials
import NIOCore
import NIOEmbedded
import Testing

@testable import NodeCore

/// Completion and cancellation of service calls.
@Suite struct ServiceCallTests {
    static let caller = Caller(
        address: "127.0.0.1:1", listener: "PLAINTEXT", connection: ObjectIdentifier(Answers.self))

    private final class Answers {
        var taken: [Int] = []
        var cancelled = 0
    }

    private let eventLoop = EmbeddedEventLoop()
    private let answers = Answers()

    private func makeCall() -> ServiceCall<Int> {
        ServiceCall(from: Self.caller, on: eventLoop) { [answers] result in
            answers.taken.append((try? result.get()) ?? -1)
        }
    }

    @Test func onlyTheFirstAnswerCounts() {
        let call = makeCall()
        call.succeed(1)
        call.succeed(2)
        call.fail(Failure(.unknownServerError, "late"))
        #expect(answers.taken == [1])
    }

    @Test func whoeverGivesUpHearsNothingAndEndsTheWork() {
        let call = makeCall()
        let answers = NIOLoopBound(answers, eventLoop: eventLoop)
        call.whenCancelled { answers.value.cancelled += 1 }
        call.cancel()
        call.cancel()
        call.succeed(1)
        #expect(answers.value.taken == [] && answers.value.cancelled == 1)
    }

    @Test func workThatBeginsTooLateEndsAtOnce() {
        let call = makeCall()
        let answers = NIOLoopBound(answers, eventLoop: eventLoop)
        call.cancel()
        call.whenCancelled { answers.value.cancelled += 1 }
        #expect(answers.value.cancelled == 1)
    }

    @Test func whatIsAnsweredIsNotCancelled() {
        let call = makeCall()
        let answers = NIOLoopBound(answers, eventLoop: eventLoop)
        call.whenCancelled { answers.value.cancelled += 1 }
        call.succeed(1)
        call.cancel()
        #expect(answers.value.taken == [1] && answers.value.cancelled == 0)
    }
}
