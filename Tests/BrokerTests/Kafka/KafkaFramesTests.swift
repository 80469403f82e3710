import Essentials
import NIOCore
import Testing

@testable import KafkaServer

@Suite struct KafkaFramesTests {
    private var frames = KafkaFrames { key in key == 0 ? 1000 : 20 }

    /// A request to the API `key`, `size` bytes long.
    private func frame(_ key: Int16, size: Int32) -> ByteBuffer {
        var frame = ByteBuffer(integer: size)
        frame.writeInteger(key)
        for index in 0..<max(0, size - 2) { frame.writeInteger(UInt8(truncatingIfNeeded: index)) }
        return frame
    }

    @Test func requestsAreReassembledFromAnySplit() throws {
        let requests = [frame(0, size: 70), frame(1, size: 10)]
        let expected = requests.compactMap { $0.getSlice(at: 4, length: $0.readableBytes - 4) }
        var whole = ByteBuffer()
        for request in requests { whole.writeImmutableBuffer(request) }
        for split in 0...whole.readableBytes {
            var frames = frames
            var found: [ByteBuffer] = []
            for range in [0..<split, split..<whole.readableBytes] {
                var part = try #require(whole.getSlice(at: range.lowerBound, length: range.count))
                while let frame = try frames.next(from: &part, admit: { _ in true }) {
                    found.append(frame)
                }
                #expect(part.readableBytes == 0)
            }
            #expect(found == expected && frames.missingBytes == 0)
        }
    }

    @Test(
        arguments: [(0, 1001), (1, 21), (9, 1 << 30), (0, 9), (0, 0), (0, -5)] as [(Int16, Int32)])
    func anInvalidSizeIsRejectedBeforeTheBodyArrives(key: Int16, size: Int32) {
        var frames = frames
        var start = ByteBuffer(integer: size)
        start.writeInteger(key)
        #expect(throws: Failure.self) { _ = try frames.next(from: &start, admit: { _ in true }) }
    }
}
