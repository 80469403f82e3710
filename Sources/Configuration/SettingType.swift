import Essentials

/// The parser and formatter for the values of a setting.
struct SettingType<Value: Sendable>: Sendable {
    let format: ValueFormat
    /// Parses a value without checking its bounds, returning `nil` if it is malformed.
    let read: @Sendable (String) -> Value?
    /// Formats a value, returning `nil` if it means "not set".
    let write: @Sendable (Value) -> String?
}

extension SettingType where Value: FixedWidthInteger {
    static func integer(_ range: ClosedRange<Int64>, unit: String = "") -> Self {
        Self(
            format: .integer(range, unit: unit),
            read: { text in Int64(text).map { Value(clamping: $0) } }, write: { String($0) })
    }

    static func bytes(_ range: ClosedRange<Int64>) -> Self { .integer(range, unit: "bytes") }
}

extension SettingType where Value: Comparable {
    /// Accepts the same values, but reads those outside of `range` as its nearest bound.
    func clamped(to range: ClosedRange<Value>) -> Self {
        Self(
            format: format,
            read: { text in self.read(text).map { min(max($0, range.lowerBound), range.upperBound) }
            },
            write: write)
    }
}

extension SettingType<Duration> {
    static func milliseconds(_ range: ClosedRange<Int64>) -> Self {
        Self(
            format: .integer(range, unit: "milliseconds"),
            read: { text in Int64(text).map { .milliseconds($0) } },
            write: { String($0.wholeMilliseconds) })
    }
}

extension SettingType<Double> {
    static var ratio: Self { Self(format: .ratio, read: { Double($0) }, write: { String($0) }) }
}

extension SettingType<Bool> {
    static var boolean: Self {
        Self(format: .boolean, read: { Bool($0.lowercased()) }, write: { String($0) })
    }
}

extension SettingType<String> {
    static func oneOf(_ words: [String]) -> Self {
        Self(format: .oneOf(words), read: { $0 }, write: { $0 })
    }
}

extension SettingType where Value: RawRepresentable<String> & CaseIterable {
    static var choice: Self {
        Self(
            format: .oneOf(Value.allCases.map(\.rawValue)), read: { Value(rawValue: $0) },
            write: { $0.rawValue })
    }
}

extension SettingType {
    /// A comma-separated list of enum cases.
    static func list<Item: RawRepresentable<String> & CaseIterable & Sendable>() -> Self
    where Value == [Item] {
        Self(
            format: .listOf(Item.allCases.map(\.rawValue)),
            read: { text in
                let texts = ValueFormat.elements(of: text)
                let items = texts.compactMap { Item(rawValue: $0) }
                return items.count == texts.count ? items : nil
            },
            write: { $0.map(\.rawValue).joined(separator: ",") })
    }

    /// An optional value of another type.
    ///
    /// - Parameter none: The text that represents `nil`. Without it, `nil` can only be expressed by leaving the setting
    ///   unset.
    static func optional<Wrapped>(
        _ type: SettingType<Wrapped>, none: String? = nil
    ) -> Self where Value == Wrapped? {
        Self(
            format: type.format,
            read: { text in
                guard let value = type.read(text) else { return nil }
                return .some(type.write(value) == none ? nil : value)
            },
            write: { value in value.flatMap(type.write) ?? none })
    }

    static func text(
        _ description: String, read: @escaping @Sendable (String) -> Value?,
        write: @escaping @Sendable (Value) -> String?
    ) -> Self {
        Self(format: .text(description), read: read, write: write)
    }
}
