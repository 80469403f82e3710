/// The syntax and bounds of a setting's values.
package enum ValueFormat: Equatable, Sendable {
    case integer(ClosedRange<Int64>, unit: String = "")
    /// A number from 0 to 1.
    case ratio
    case boolean
    case oneOf([String])
    /// A comma-separated list of the given values, which may be empty.
    case listOf([String])
    /// Any comma-separated list that the setting's parser accepts, with a description.
    case list(String)
    /// Any text that the setting's parser accepts, with a description.
    case text(String)

    /// A description of valid values for messages about dynamic configs.
    package var dynamicConfigDescription: String {
        switch self {
        case .integer(let range, let unit):
            Self.integerDescription(unit)
                + (range.upperBound == .max
                    ? ", \(range.lowerBound) or more"
                    : ", \(range.lowerBound) to \(range.upperBound)")
        case .ratio: "a number from 0 to 1"
        case .boolean: "true, false"
        case .oneOf(let allowed): allowed.joined(separator: ", ")
        case .listOf(let allowed): "a list of \(allowed.joined(separator: ", "))"
        case .list(let description), .text(let description): description
        }
    }

    /// A description of valid values for messages about the static configuration.
    package var staticConfigDescription: String {
        switch self {
        case .integer(let range, let unit):
            Self.integerDescription(unit)
                + (range.upperBound == .max
                    ? ", at least \(range.lowerBound)"
                    : " from \(range.lowerBound) to \(range.upperBound)")
        case .ratio: "a number from 0 to 1"
        case .boolean: "true or false"
        case .oneOf(let allowed): "one of \(allowed.joined(separator: ", "))"
        case .listOf(let allowed): "\(allowed.joined(separator: ", ")) or both"
        case .list(let description), .text(let description): description
        }
    }

    /// Whether items can be appended and subtracted.
    package var isList: Bool {
        switch self {
        case .listOf, .list: true
        case .integer, .ratio, .boolean, .oneOf, .text: false
        }
    }

    /// The maximum length of a dynamic value; for an open list, that of a string in Kafka's protocol.
    package var maxBytes: Int { if case .list = self { Int(Int16.max) } else { 1000 } }

    private static func integerDescription(_ unit: String) -> String {
        unit.isEmpty ? "an integer" : "a number of \(unit)"
    }

    func allows(_ text: String) -> Bool {
        switch self {
        case .integer(let range, _): return Int64(text).map(range.contains) ?? false
        case .ratio: return Double(text).map((0...1).contains) ?? false
        case .boolean: return Bool(text.lowercased()) != nil
        case .oneOf(let allowed): return allowed.contains(text)
        case .listOf(let allowed): return Self.elements(of: text).allSatisfy(allowed.contains)
        case .list, .text: return true
        }
    }

    /// Lowercases enum values, which are case-insensitive in the static configuration.
    func normalized(_ text: String) -> String {
        switch self {
        case .oneOf: allows(text) ? text : text.lowercased()
        case .integer, .ratio, .boolean, .listOf, .list, .text: text
        }
    }

    /// Returns the trimmed items of a comma-separated list; none if it is blank.
    package static func elements(of list: String) -> [String] {
        list.trimmingWhitespace.isEmpty ? [] : items(of: list)
    }

    /// Splits a comma-separated list into at least one trimmed, possibly empty item.
    package static func items(of list: String) -> [String] {
        list.split(separator: ",", omittingEmptySubsequences: false).map { $0.trimmingWhitespace }
    }
}
