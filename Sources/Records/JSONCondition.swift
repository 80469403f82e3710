package import Essentials

/// Tests whether a JSON text has any value, or a specific value, at a path.
///
/// The text is scanned once, without building values. Anything off the path is skipped unvalidated, and a text that is
/// malformed before the path is reached does not match.
package struct JSONCondition: Sendable {
    enum Step: Equatable, Sendable {
        case member([UInt8])
        case element(Int)
        /// Any member or element.
        case any
    }

    /// The path as the user wrote it.
    package let path: String
    /// A string's contents, or a number, `true`, `false` or `null` as written; `nil` matches any value.
    package let value: String?
    let steps: [Step]
    private let valueBytes: [UInt8]?
    /// Byte sequences that every matching text contains, unless it escapes them with `\u`.
    private let needles: [[UInt8]]

    /// Bounds the stack depth, since matching recurses once per step.
    private static let maxSteps = 32

    /// - Parameter path: such as `customer.id`, `$.items[0].sku`, `items[*].sku` or `["a.b"]`.
    /// - Throws: `INVALID_REQUEST` if the path is invalid.
    package init(path: String, value: String?) throws(Failure) {
        guard let steps = Self.steps(of: path), steps.count <= Self.maxSteps else {
            throw Failure(
                .invalidRequest,
                "'\(path.prefix(100))' is not a JSON path: use up to \(Self.maxSteps) steps, as in customer.id,"
                    + #" items[0].sku, items[*].sku or ["a.b"]"#)
        }
        self.path = path
        self.value = value
        self.steps = steps
        valueBytes = value.map { Array($0.utf8) }
        var needles = valueBytes.map { [$0] } ?? []
        if case .member(let name)? = steps.last { needles.append(name) }
        self.needles = needles.filter { needle in
            !needle.contains { $0 < 0x20 || $0 == .quote || $0 == .backslash || $0 == .slash }
        }
    }

    private static func steps(of path: String) -> [Step]? {
        var rest = Array(path.utf8)[...]
        if rest.first == UInt8(ascii: "$"), rest.dropFirst().first.map(isSeparator) ?? true {
            rest = rest.dropFirst()
        } else if rest.first.map(isSeparator) != true {
            rest = [.dot] + rest
        }
        var steps: [Step] = []
        while let separator = rest.popFirst() {
            if separator == .dot {
                let name = rest.prefix { !isSeparator($0) }
                guard !name.isEmpty else { return nil }
                steps.append(name == [.star] ? .any : .member(Array(name)))
                rest = rest.dropFirst(name.count)
            } else {
                guard separator == .openBracket, let step = bracketed(&rest),
                    rest.popFirst() == .closeBracket
                else { return nil }
                steps.append(step)
            }
        }
        return steps
    }

    private static func isSeparator(_ byte: UInt8) -> Bool { byte == .dot || byte == .openBracket }

    private static func bracketed(_ rest: inout ArraySlice<UInt8>) -> Step? {
        if let quote = rest.first, quote == .quote || quote == UInt8(ascii: "'") {
            let name = rest.dropFirst().prefix { $0 != quote }
            rest = rest.dropFirst(name.count + 2)
            return .member(Array(name))
        }
        let text = rest.prefix { $0 != .closeBracket }
        rest = rest.dropFirst(text.count)
        if text == [.star] { return .any }
        return UInt32(String(decoding: text, as: UTF8.self)).map { .element(Int($0)) }
    }

    /// `false` if no JSON text among these bytes can match; much faster than `matches`.
    func mayMatch(within bytes: UnsafeRawBufferPointer) -> Bool {
        if needles.allSatisfy({ bytes.has($0) }) { return true }
        guard let first = bytes.find(.backslash) else { return false }
        return bytes.part(first..<bytes.count).has([.backslash, UInt8(ascii: "u")])
    }

    func matches(_ text: UnsafeRawBufferPointer) -> Bool {
        var scanner = JSONScanner(text)
        return mayMatch(within: text) && scanner.matchValue(steps[...], valueBytes) == true
    }
}

extension JSONScanner {
    /// Matches the value at the current position, skipping past it unless it matches; `nil` for malformed JSON.
    fileprivate mutating func matchValue(
        _ steps: ArraySlice<JSONCondition.Step>, _ wanted: [UInt8]?
    )
        -> Bool?
    {
        guard let first = peek() else { return nil }
        let isContainer = first == .openBrace || first == .openBracket
        guard let step = steps.first else {
            if isContainer { return wanted == nil ? true : skipAsMismatch() }
            if first == .quote {
                return string().map { text in wanted.map { Self.unescapedEquals(text, $0) } ?? true
                }
            }
            return literal().map { text in wanted.map { text.equals($0) } ?? true }
        }
        guard isContainer else { return skipAsMismatch() }
        let end: UInt8 = first == .openBrace ? .closeBrace : .closeBracket
        position += 1
        if take(end) { return false }
        var index = 0
        repeat {
            var isOnPath = step == .any
            if first == .openBrace {
                guard peek() == .quote, let name = string(), take(.colon) else { return nil }
                if case .member(let member) = step { isOnPath = Self.unescapedEquals(name, member) }
            } else if step == .element(index) {
                isOnPath = true
            }
            let found = isOnPath ? matchValue(steps.dropFirst(), wanted) : skipAsMismatch()
            guard found == false else { return found }
            index += 1
        } while take(.comma)
        return take(end) ? false : nil
    }

    /// Skips a value and returns `false`; `nil` if it is unterminated.
    private mutating func skipAsMismatch() -> Bool? { skipValue() ? false : nil }

    /// Returns whether the contents of a JSON string equal `wanted` once unescaped.
    private static func unescapedEquals(_ text: UnsafeRawBufferPointer, _ wanted: [UInt8]) -> Bool {
        // An escape sequence is longer than its character, but at most six times as long.
        guard text.count >= wanted.count, text.count / 6 <= wanted.count else { return false }
        guard text.find(.backslash) != nil else { return text.equals(wanted) }
        return withUnsafeTemporaryAllocation(byteCount: text.count, alignment: 1) { plain in
            guard let count = unescape(text, into: plain)?.count else { return false }
            return UnsafeRawBufferPointer(plain).part(0..<count).equals(wanted)
        }
    }
}

extension UInt8 {
    fileprivate static var slash: UInt8 { UInt8(ascii: "/") }
    fileprivate static var dot: UInt8 { UInt8(ascii: ".") }
    fileprivate static var star: UInt8 { UInt8(ascii: "*") }
}
