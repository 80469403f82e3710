import Essentials
import Millrace

// How every command words counts, sizes, lists and errors. `ClockText` does the same for times.

/// Such as "1,2,3" for a cell of a table, and "-" if the list is empty.
func idList(_ ids: [some CustomStringConvertible]) -> String {
    ids.isEmpty ? "-" : ids.map(\.description).joined(separator: ",")
}

/// A number of bytes for people to read.
func byteText(_ bytes: Int64) -> String {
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

/// Such as "12%".
func percentText(_ share: Double) -> String { "\(Int((share * 100).rounded()))%" }

/// A number with so many places after the point.
func rounded(_ value: Double, _ places: Int) -> String {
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
    /// What happened and what to do, followed by the code that programs and Kafka's documents use.
    var text: String { "\(message) (\(code))" }
}
