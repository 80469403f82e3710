package import Essentials

/// The names of one segment's files: the base offset in 20 digits, and a suffix.
package struct SegmentName: Hashable {
    let baseOffset: Offset

    package init(_ baseOffset: Offset) {
        self.baseOffset = baseOffset
    }

    /// Parses the name of any of a segment's files.
    init?(_ name: some StringProtocol) {
        let digits = name.prefix { $0 != "." }
        guard digits.utf8.count == 20, digits.utf8.allSatisfy({ (48...57).contains($0) }),
            let number = Int64(digits)
        else { return nil }
        baseOffset = Offset(number)
    }

    var digits: String {
        let number = String(baseOffset.rawValue)
        return String(repeating: "0", count: max(0, 20 - number.utf8.count)) + number
    }

    package var log: String { digits + ".log" }
    var offsetIndex: String { digits + ".index" }
    var timeIndex: String { digits + ".timeindex" }
    /// The output file of a compaction.
    var cleaned: String { digits + ".log.cleaned" }

    /// Returns the name of the marker that commits `cleaned` as the replacement of all segments up to `end`.
    func swap(to end: Offset) -> String { "\(digits)-\(SegmentName(end).digits).swap" }

    /// Parses a name returned by `swap`.
    static func parseSwap(_ name: String) -> (SegmentName, end: Offset)? {
        let parts = name.dropLast(5).split(separator: "-", omittingEmptySubsequences: false)
        guard name.hasSuffix(".swap"), parts.count == 2, let first = SegmentName(parts[0]),
            let end = SegmentName(parts[1]), first.swap(to: end.baseOffset) == name
        else { return nil }
        return (first, end.baseOffset)
    }
}
