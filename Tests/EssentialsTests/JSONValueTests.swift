import Essentials
import Testing

@Suite struct JSONValueTests {
    @Test func indentationKeepsFlatListsAndEmptyObjectsOnOneLine() {
        let value = JSONValue.object([
            ("isr", .array([.integer(1), .string("[,\"")])), ("none", .object([])),
            ("raw", .raw(#"[{"a":-1.5e+3},[]]"#)),
        ])
        #expect(value.text() == #"{"isr": [1, "[,\""], "none": {}, "raw": [{"a":-1.5e+3},[]]}"#)
        let expected = #"""
            {
              "isr": [1, "[,\""],
              "none": {},
              "raw": [
                {
                  "a": -1.5e+3
                },
                []
              ]
            }
            """#
        #expect(value.text(isIndented: true) == expected)
    }

    @Test(arguments: ["]}", "\"\\", "[\"", "{"])
    func malformedRawTextKeepsItsCharacters(text: String) {
        let indented = JSONValue.raw(text).text(isIndented: true)
        #expect(indented.filter { !$0.isWhitespace } == text)
    }

    @Test func unpairedSurrogatesAreReplacedAndReported() {
        let text = Array(#"\ud83d\ude82\n\ud83d\u0041"#.utf8)
        var output = [UInt8](repeating: 0, count: text.count)
        let result = text.withUnsafeBytes { text in
            output.withUnsafeMutableBytes { JSONScanner.unescape(text, into: $0) }
        }
        #expect(Array(output.prefix(result?.count ?? 0)) == Array("🚂\n\u{fffd}A".utf8))
        #expect(result?.unpairedSurrogate == text.count)
    }
}
