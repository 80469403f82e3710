import Essentials
import NIOCore
import Testing

@testable import RPC

@Suite struct JSONReaderTests {
    /// What `readText` makes of `text`.
    private func stored(_ text: String) throws -> String {
        try String(
            buffer: JSONReader.read(ByteBuffer(string: text)) { reader throws(Failure) in
                try reader.readText()
            })
    }

    private func string(_ text: String) throws -> String {
        try String(
            buffer: JSONReader.read(ByteBuffer(string: text)) { reader throws(Failure) in
                try reader.readString()
            })
    }

    @Test(arguments: [
        "12", "-0.50e+3", "123456789012345678901234567890", "null", "true", "\"\\u00e9\\/ \\\" \"",
        #"{"b":1,"a":2,"b":[{},[]]}"#, "{}", "[]", #""é 🚂""#,
    ])
    func aValuesTextIsKeptAsItWasWritten(text: String) throws {
        #expect(try stored(text) == text)
        #expect(try stored(" \n[\t" + text + " , 1 ]\r\n") == "[" + text + ",1]")
    }

    @Test func onlySpaceOutsideStringsIsLeftOut() throws {
        #expect(try stored("{ \"a b\" : \"c \\\" d\" ,\n \"e\": 1 }") == #"{"a b":"c \" d","e":1}"#)
    }

    @Test func escapesInStringsAreRead() throws {
        #expect(try string(#""a\n\t\"\\\/\u00e9\ud83d\ude82b""#) == "a\n\t\"\\/é🚂b")
        #expect(throws: Failure.self) { try string(#""\ud83d""#) }
        #expect(throws: Failure.self) { try string(#""\ud83dx""#) }
    }

    @Test(arguments: [
        "", " ", "{", "[1,]", "{\"a\":1,}", "{a:1}", "{'a':1}", "[1 2]", "01", "1.", "-", "1e",
        "tru",
        "nul", "\"", "\"\\x\"", "\"\\u12\"", "\"a\nb\"", "{} {}", "{\"a\" 1}", "+1", ".5", "NaN",
    ])
    func invalidJSONIsRejected(text: String) {
        #expect(throws: Failure.self) { try stored(text) }
    }

    @Test func errorsHaveLineAndColumn() {
        do {
            _ = try stored("{\"a\": 1,\n \"b\" 2}")
            Issue.record("invalid JSON was accepted")
        } catch {
            #expect("\(error)".contains("line 2, column 6"))
        }
    }

    @Test func nestingIsBounded() throws {
        let depth = JSONReader.maxDepth
        let deepest = String(repeating: "[", count: depth) + String(repeating: "]", count: depth)
        #expect(try stored(deepest) == deepest)
        #expect(throws: Failure.self) { try stored("[" + deepest + "]") }
        #expect(throws: Failure.self) { try stored(String(repeating: "[", count: 1_000_000)) }
    }

    @Test func invalidUTF8IsRejected() {
        #expect(throws: Failure.self) {
            try JSONReader.read(ByteBuffer(bytes: [0x22, 0xff, 0x22])) { reader throws(Failure) in
                try reader.readText()
            }
        }
    }
}
