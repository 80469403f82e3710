import ArgumentParser

/// A size argument, such as `50MB`, `1.5 GB`, `64MiB` or `1000000`.
///
/// A kB is 1,000 bytes, and a KiB is 1,024 bytes.
package struct ByteCount: ExpressibleByArgument, Equatable {
    package let bytes: Int64

    init?(argument: String) {
        let text = argument.lowercased().filter { !$0.isWhitespace }
        let digits = text.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
        let units: [String: Double] = [
            "": 1, "b": 1, "k": 1e3, "kb": 1e3, "m": 1e6, "mb": 1e6, "g": 1e9, "gb": 1e9, "t": 1e12,
            "tb": 1e12, "kib": 1_024, "mib": 1_048_576, "gib": 1_073_741_824,
            "tib": 1_099_511_627_776,
        ]
        var unit = text.dropFirst(digits.count)
        if unit.hasSuffix("/s") { unit = unit.dropLast(2) }
        guard let number = Double(digits), let size = units[String(unit)] else { return nil }
        let bytes = (number * size).rounded()
        guard bytes >= 1, bytes < 1e18 else { return nil }
        self.bytes = Int64(bytes)
    }
}
