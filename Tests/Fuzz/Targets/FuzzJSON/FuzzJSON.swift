import CLibFuzzer
import Essentials
import NIOCore
@testable internal import RPC

@main
enum FuzzJSON {
    static func main() {
        var count = CommandLine.argc
        var arguments: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = CommandLine.unsafeArgv
        _ = LLVMFuzzerRunDriver(&count, &arguments, fuzz)
    }
}

/// Reads the input as JSON in each way that `JSONReader` offers; they have to agree.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let input = ByteBuffer(bytes: UnsafeRawBufferPointer(start: data, count: count))
    let compact = try? JSONReader.read(input) { reader throws(Failure) in try reader.readText() }
    guard let rewritten = try? JSONReader.read(input, rewrite) else { return 0 }
    invariant(compact != nil, "a value can be read, but not skipped")
    for text in [compact ?? input, ByteBuffer(string: rewritten)] {
        let again = try? JSONReader.read(text, rewrite)
        invariant(
            again?.hasSameBytes(as: rewritten) == true,
            "a value changes when it is written and read")
    }
    return 0
}

/// Reads the next value part by part, and returns it as JSON.
private func rewrite(_ reader: inout JSONReader) throws(Failure) -> String {
    var parts: [String] = []
    switch try reader.peek() {
    case .object:
        try reader.readObject { reader, name throws(Failure) in
            parts.append(try jsonString(name) + ":" + rewrite(&reader))
        }
        return "{" + parts.joined(separator: ",") + "}"
    case .array:
        try reader.readArray { reader throws(Failure) in parts.append(try rewrite(&reader)) }
        return "[" + parts.joined(separator: ",") + "]"
    case .string:
        let characters = try reader.readString()
        invariant(characters.isUTF8, "a string is not UTF-8")
        return jsonString(String(buffer: characters))
    case .number, .boolean, .null:
        return String(buffer: try reader.readText())
    }
}
