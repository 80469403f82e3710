/// The syntax and bounds of a setting's values.
package enum ValueFormat: Equatable, Sendable {
    case integer(ClosedRange<Int64>, unit: String = "")
    /// A number from 0 to 1.
    case ratio
    case boolean
    case oneOf([String])
    /// A comma-separated list of one or more of the given values.
    case listOf([String])
    /// Any text that the setting's parser accepts, with a description.
    case text(String)

    /// A description of valid values for messages about dynamic configs.
    package var dynamicConfigDescription: String {
        switch self {
        case .integer(let range, let unit):
            Self.number(unit)
                + (range.upperBound == .max
                    ? ", \(range.lowerBound) or more"
                    : ", \(range.lowerBound) to \(range.upperBound)")
        case .ratio: "a number from 0 to 1"
        case .boolean: "true, false"
        case .oneOf(let allowed): allowed.joined(separator: ", ")
        case .listOf(let allowed): "a list of \(allowed.joined(separator: ", "))"
        case .text(let description): description
        }
    }

    /// A description of valid values for messages about the static configuration.
    package var staticConfigDescription: String {
        switch self {
        case .integer(let range, let unit):
            Self.number(unit)
                + (range.upperBound == .max
                    ? ", at least \(range.lowerBound)"
                    : " from \(range.lowerBound) to \(range.upperBound)")
        case .ratio: "a number from 0 to 1"
        case .boolean: "true or false"
        case .oneOf(let allowed): "one of \(allowed.joined(separator: ", "))"
        case .listOf(let allowed): "\(allowed.joined(separator: ", ")) or both"
        case .text(let description): description
        }
    }

    private static func number(_ unit: String) -> String {
        unit.isEmpty ? "an integer" : "a number of \(unit)"
    }

    func allows(_ text: String) -> Bool {
        switch self {
        case .integer(let range, _): return Int64(text).map(range.contains) ?? false
        case .ratio: return Double(text).map((0...1).contains) ?? false
        case .boolean: return text == "true" || text == "false"
        case .oneOf(let allowed): return allowed.contains(text)
        case .listOf(let allowed): return Self.items(of: text).allSatisfy(allowed.contains)
        case .text: return true
        }
    }

    /// Lowercases flags and enum values, which are case-insensitive in the static configuration.
    func normalized(_ text: String) -> String {
        switch self {
        case .boolean, .oneOf: allows(text) ? text : text.lowercased()
        case .integer, .ratio, .listOf, .text: text
        }
    }

    /// Splits a comma-separated list into at least one trimmed, possibly empty item.
    package static func items(of list: String) -> [String] {
        list.split(separator: ",", omittingEmptySubsequences: false).map { $0.trimmingWhitespace }
    }
}
