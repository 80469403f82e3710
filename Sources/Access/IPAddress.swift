import Essentials

/// An IPv4 or IPv6 address, which is equal in all its spellings (RFC 4291, section 2.2).
struct IPAddress: Hashable, Sendable {
    private static let maxTextBytes = 45

    /// The eight groups of IPv6; an IPv4 address is mapped.
    private let groups: [UInt16]

    init?(_ text: String) {
        guard text.utf8.count <= Self.maxTextBytes,
            text.allSatisfy({ $0.isHexDigit || $0 == ":" || $0 == "." }),
            text.contains(":") || text.contains(".")
        else { return nil }
        var full = text.contains(":") ? text : "::ffff:" + text
        if full.hasPrefix("::") { full.removeFirst() }
        if text.hasSuffix("::") { full.removeLast() }
        var fields = full.fields(separatedBy: ":")
        if let last = fields.last, last.contains(".") {
            let parts = fields.removeLast().fields(separatedBy: ".")
            let bytes = parts.compactMap { UInt8($0) }.map { Int($0) }
            guard parts.count == 4, bytes.count == 4 else { return nil }
            for index in [0, 2] {
                fields.append(String(bytes[index] * 256 + bytes[index + 1], radix: 16))
            }
        }
        let hasGap = zip(text, text.dropFirst()).contains { $0 == ":" && $1 == ":" }
        if hasGap || !text.contains(":"), fields.count <= 8, let gap = fields.firstIndex(of: "") {
            fields.replaceSubrange(gap...gap, with: repeatElement("0", count: 9 - fields.count))
        }
        groups = fields.compactMap { UInt16($0, radix: 16) }
        guard fields.count == 8, groups.count == 8 else { return nil }
    }
}
