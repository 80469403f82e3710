import Essentials
import Millrace

// Formatting of lists, sizes, numbers and errors, shared by all commands. See `TimeFormat` for times.

/// Formats a table cell as "1,2,3", or as "-" if the list is empty.
package func idList(_ ids: [some CustomStringConvertible]) -> String {
    ids.isEmpty ? "-" : ids.map(\.description).joined(separator: ",")
}

/// Formats a size in decimal units, such as "1.5 MB".
package func byteText(_ bytes: Int64) -> String {
    let units = ["kB", "MB", "GB", "TB"]
    guard bytes >= 1_000 else { return counted(bytes, "byte") }
    var value = Double(bytes) / 1_000
    var unit = 0
    while value >= 999.95, unit < units.count - 1 {
        value /= 1_000
        unit += 1
    }
    return rounded(value, 1) + " " + units[unit]
}

/// Formats a fraction as a percentage, such as "12%".
package func percentText(_ share: Double) -> String { "\(Int((share * 100).rounded()))%" }

/// Formats a number with a fixed number of decimal places.
package func rounded(_ value: Double, _ places: Int) -> String {
    guard value.isFinite else { return "-" }
    var scale = 1.0
    for _ in 0..<places { scale *= 10 }
    let scaled = (value * scale).rounded()
    guard abs(scaled) < 1e18 else { return "\(value)" }
    let whole = Int64(scaled.magnitude)
    let sign = scaled < 0 ? "-" : ""
    guard places > 0 else { return sign + "\(whole)" }
    let digits = "\(whole % Int64(scale))"
    let padding = String(repeating: "0", count: places - digits.count)
    return sign + "\(whole / Int64(scale)).\(padding)\(digits)"
}

extension MillraceError {
    /// The message, followed by the Kafka error name.
    package var text: String { "\(message) (\(code))" }
}
