import Testing

@testable import HTTP2

@Suite struct FrameValidatorTests {
    private typealias Kind = FrameHeader.Kind

    private func frame(
        _ type: UInt8, stream: Int32 = 0, length: Int = 0, ends: Bool = false
    ) -> FrameHeader {
        FrameHeader(length: length, type: type, flags: ends ? 1 : 0, streamID: stream)
    }

    private func makeValidator() -> FrameValidator {
        FrameValidator(maxHeaderListBytes: 16 << 10, now: .zero)
    }

    @Test func headersAreFoundInFragmentedInput() {
        let payloads = [0, 1, 9, 300, 0, 70_000]
        var bytes = [UInt8](repeating: 0, count: 24)
        for (number, length) in payloads.enumerated() {
            bytes += [
                UInt8(length >> 16), UInt8(length >> 8 & 0xff), UInt8(length & 0xff), 0x4, 0x1,
                0x80, 0, 1, UInt8(number),
            ]
            bytes += [UInt8](repeating: 0xee, count: length)
        }
        for size in [1, 2, 7, 9, 10, 1_000, bytes.count] {
            var scanner = FrameScanner(preface: 24)
            var found: [FrameHeader] = []
            for start in stride(from: 0, to: bytes.count, by: size) {
                Array(bytes[start..<min(start + size, bytes.count)]).withUnsafeBytes { piece in
                    var index = 0
                    while let header = scanner.next(piece, &index) { found.append(header) }
                    #expect(index == piece.count)
                }
            }
            #expect(found.map(\.length) == payloads)
            #expect(found.map(\.streamID) == payloads.indices.map { Int32(256 + $0) })
            #expect(found.allSatisfy { $0.type == 4 && $0.flags == 1 })
        }
    }

    @Test(arguments: [0x0, 0x2, 0x4, 0x6, 0x8, 0x77] as [UInt8])
    func idleFramesAreRateLimited(type: UInt8) {
        var validator = makeValidator()
        var taken = 0
        while validator.validate(frame(type, stream: 1), now: { .seconds(0) }) == .handle,
            taken <= FrameValidator.maxCredit
        {
            taken += 1
        }
        #expect(taken == FrameValidator.maxCredit)
        // The client earns more with time, and with each frame that it is sent.
        #expect(validator.validate(frame(type, stream: 1), now: { .seconds(1) }) == .handle)
        for _ in 0..<(FrameValidator.creditPerSecond - 1) {
            #expect(validator.validate(frame(type, stream: 1), now: { .seconds(1) }) == .handle)
        }
        validator.sent()
        #expect(validator.validate(frame(type, stream: 1), now: { .seconds(1) }) == .handle)
    }

    @Test func aBusyClientIsNeverRefused() {
        var validator = makeValidator()
        for number in 0..<100_000 as Range<Int32> {
            // A request with a separate END_STREAM frame, two response frames, and two window updates.
            let id = number * 2 + 1
            let frames = [
                frame(Kind.headers, stream: id, length: 40),
                frame(Kind.data, stream: id, length: 9),
                frame(Kind.data, stream: id, ends: true), frame(0x8, length: 4),
                frame(0x8, stream: id, length: 4),
            ]
            for frame in frames {
                let decision = validator.validate(frame) { .zero }
                #expect(decision == .handle || decision == .handleIfOpen)
            }
            validator.sent()
            validator.sent()
        }
    }

    @Test func framesForClosedStreamsAreRejected() {
        var validator = makeValidator()
        for id in [1, 3, 9] as [Int32] {
            #expect(validator.validate(frame(Kind.headers, stream: id), now: { .zero }) == .handle)
        }
        #expect(validator.validate(frame(Kind.headers, stream: 5), now: { .zero }) == .handleIfOpen)
        guard case .refuse(.protocolError, _) = validator.validateClosed(5) else {
            Issue.record("the skipped stream 5 was accepted")
            return
        }
        guard case .refuse(.streamClosed, _) = validator.validateClosed(3) else {
            Issue.record("a frame for the closed stream 3 was accepted")
            return
        }
        // After a reset by the server, frames may still be in flight.
        validator.sentReset(of: 3)
        #expect(validator.validateClosed(3) == .handle)
        for id in 0..<1_000 as Range<Int32> { validator.sentReset(of: 11 + 2 * id) }
        #expect(validator.validateClosed(3) == .handle)
    }

    @Test func theHighestStreamIDsAreAccepted() {
        var validator = makeValidator()
        for id in [Int32.max - 1, Int32.max] {
            #expect(validator.validate(frame(Kind.headers, stream: id), now: { .zero }) == .handle)
        }
        #expect(
            validator.validate(frame(Kind.headers, stream: .max), now: { .zero }) == .handleIfOpen)
    }

    @Test func headerFramesAreBoundedByTheHeaderListLimit() {
        var validator = makeValidator()
        #expect(
            validator.validate(frame(Kind.headers, stream: 1, length: 16_384), now: { .zero })
                == .handle)
        for type in [Kind.headers, Kind.continuation] {
            guard
                case .refuse(.frameSizeError, _) = validator.validate(
                    frame(type, stream: 3, length: 16_385), now: { .zero })
            else {
                Issue.record("taken")
                return
            }
        }
    }
}
