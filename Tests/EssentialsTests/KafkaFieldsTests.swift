import Essentials
import Testing

@Suite struct KafkaFieldsTests {
    @Test(arguments: [false, true])
    func fieldsHaveKafkasLayout(isFlexible: Bool) throws {
        var writer = KafkaFieldWriter(isFlexible: isFlexible)
        writer.writeCount(1)
        writer.write("a")
        writer.write(Int16(-2))
        let expected: [UInt8] =
            isFlexible ? [2, 2, 97, 255, 254] : [0, 0, 0, 1, 0, 1, 97, 255, 254]
        #expect(writer.bytes == expected)
        var reader = KafkaFieldReader(expected, isFlexible: isFlexible)
        let fields = (
            try reader.readCount(minSize: 1), try reader.readString(), try reader.readInt16()
        )
        #expect(fields == (1, "a", -2))
        #expect(reader.isAtEnd)
    }

    @Test(arguments: [[], [0], [3, 97], [2, 255], [255, 255, 255, 255, 15]] as [[UInt8]])
    func invalidStringsAreRejected(bytes: [UInt8]) {
        var reader = KafkaFieldReader(bytes, isFlexible: true)
        #expect(throws: Failure.self) { try reader.readString() }
    }
}
