/// A client's `traceparent` header, which identifies its call in other logs.
///
/// https://www.w3.org/TR/trace-context/#traceparent-header
package struct TraceContext: Sendable, Equatable {
    package static let header = "traceparent"

    /// The original header value, for propagation to downstream calls.
    package let text: String
    /// 32 hexadecimal digits.
    package var traceID: Substring { text.dropFirst(3).prefix(32) }

    /// Returns `nil` for an invalid header, which is ignored (section 3.2.2).
    package init?(_ text: String) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        // Later versions may add more at the end.
        guard text.utf8.count <= 256, parts.count >= 4, parts[0] != "ff",
            zip(parts, [2, 32, 16, 2]).allSatisfy({ $0.utf8.count == $1 && Self.isHex($0) }),
            parts[1].contains(where: { $0 != "0" }), parts[2].contains(where: { $0 != "0" }),
            parts.count == 4 || parts[0] != "00",
            parts.dropFirst(4).allSatisfy({ $0.utf8.allSatisfy { (0x21...0x7e) ~= $0 } })
        else { return nil }
        self.text = text
    }

    private static func isHex(_ text: Substring) -> Bool {
        text.utf8.allSatisfy {
            (UInt8(ascii: "0")...UInt8(ascii: "9")) ~= $0
                || (UInt8(ascii: "a")...UInt8(ascii: "f")) ~= $0
        }
    }
}
