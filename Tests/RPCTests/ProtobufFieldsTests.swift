import NIOCore
import RPC
import Testing

@Suite struct ProtobufFieldsTests {
    @Test func varintsOfEveryLengthAreReadBack() {
        let values = (0..<64).flatMap { bit -> [UInt64] in [(1 << bit) - 1, 1 << bit] } + [.max]
        var buffer = ByteBuffer()
        for value in values { buffer.writeProtobufField(1, varint: Int64(bitPattern: value)) }
        var reader = ProtobufReader(buffer)
        var read: [UInt64] = []
        while case (1, .varint(let value))? = reader.nextField() { read.append(value) }
        #expect(read == values)
        #expect(!reader.isMalformed)
    }

    @Test func varintsHaveTheirShortestEncoding() {
        var buffer = ByteBuffer()
        for value: Int64 in [0, 127, 128, 150] { buffer.writeProtobufField(1, varint: value) }
        #expect(buffer == ByteBuffer(bytes: [8, 0, 8, 0x7f, 8, 0x80, 1, 8, 0x96, 1]))
    }

    @Test(arguments: [[], [0x80], [UInt8](repeating: 0x80, count: 10) + [0]] as [[UInt8]])
    func aTruncatedOrOverlongVarintIsMalformed(bytes: [UInt8]) {
        var reader = ProtobufReader(ByteBuffer(bytes: [8] + bytes))
        let field = reader.nextField()
        #expect(field == nil)
        #expect(reader.isMalformed)
    }
}
