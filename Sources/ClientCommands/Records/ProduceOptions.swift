import ArgumentParser
import Millrace
import NIOCore

/// The input format of `millrace produce`.
enum RecordInput: String, ExpressibleByArgument, CaseIterable {
    case lines
    case json
}

/// The `--partitioner` option.
struct PartitionerOption: ExpressibleByArgument {
    let partitioner: Partitioner

    init?(argument: String) {
        switch argument {
        case "key-hash": partitioner = .keyHash
        case "sticky": partitioner = .sticky
        case "round-robin": partitioner = .roundRobin
        default: return nil
        }
    }

    static var allValueStrings: [String] { ["key-hash", "sticky", "round-robin"] }
}

/// An argument that may contain the escapes \n, \r, \t, \0, \\ and \xHH.
struct EscapedText: ExpressibleByArgument {
    private(set) var bytes: [UInt8] = []

    init?(argument: String) {
        var rest = Array(argument.utf8)[...]
        while let byte = rest.popFirst() {
            guard let plain = byte == UInt8(ascii: "\\") ? Self.parseEscape(&rest) : byte else {
                return nil
            }
            bytes.append(plain)
        }
        if bytes.isEmpty { return nil }
    }

    /// Consumes the escape sequence after a backslash from `rest`, and returns its byte.
    static func parseEscape(_ rest: inout ArraySlice<UInt8>) -> UInt8? {
        switch rest.popFirst() {
        case UInt8(ascii: "n"): return 0x0A
        case UInt8(ascii: "r"): return 0x0D
        case UInt8(ascii: "t"): return 0x09
        case UInt8(ascii: "0"): return 0
        case UInt8(ascii: "\\"): return UInt8(ascii: "\\")
        case UInt8(ascii: "x") where rest.count >= 2:
            defer { rest = rest.dropFirst(2) }
            return UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
        default: return nil
        }
    }
}

/// The `--header name=value` option.
struct HeaderOption: ExpressibleByArgument {
    let header: RecordHeader

    init?(argument: String) {
        guard let equals = argument.firstIndex(of: "="), equals > argument.startIndex else {
            return nil
        }
        let value = argument[argument.index(after: equals)...]
        header = RecordHeader(
            name: String(argument[..<equals]), value: ByteBuffer(string: String(value)))
    }
}
