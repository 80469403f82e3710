import Essentials

/// Compiles a regular expression in RE2 syntax to matcher instructions.
///
/// Jumps are relative, so subexpressions can be concatenated and repeated by copying.
struct PatternParser {
    private typealias Program = [PatternInstruction]

    /// Bounds the cost of one expression: `(x{1000}){1000}` is short, yet is matched against every topic name.
    static let maxInstructions = 2_000
    private static let maxDepth = 100
    private static let maxRepetitions = 1_000

    private let characters: [Unicode.Scalar]
    private var position = 0
    private var depth = 0
    private var ignoresCase = false

    init(_ text: String) {
        characters = Array(text.unicodeScalars.prefix(Self.maxInstructions + 1))
    }

    /// - Throws: `INVALID_REGULAR_EXPRESSION`.
    mutating func parse() throws(Failure) -> [PatternInstruction] {
        guard characters.count <= Self.maxInstructions else {
            throw syntaxError("it is longer than \(Self.maxInstructions) characters", at: 0)
        }
        let program = try alternatives()
        guard position == characters.count else {
            throw syntaxError(
                "this ')' closes nothing; write '\\)' for the character", at: position)
        }
        return program
    }

    private func syntaxError(_ what: String, at position: Int) -> Failure {
        let place =
            position < characters.count
            ? "character \(position + 1) ('\(visible(characters[position]))')"
            : "its end"
        return Failure(
            .invalidRegularExpression,
            "the topic pattern is invalid at \(place): \(what)")
    }

    /// Escapes control characters.
    private func visible(_ character: Unicode.Scalar) -> String {
        character.properties.generalCategory == .control
            ? character.escaped(asASCII: true) : String(character)
    }

    // MARK: Reading

    private var next: Unicode.Scalar? {
        position < characters.count ? characters[position] : nil
    }

    private mutating func accept(_ text: String) -> Bool {
        guard characters[position...].starts(with: text.unicodeScalars) else { return false }
        position += text.unicodeScalars.count
        return true
    }

    private mutating func acceptNumber() -> Int? {
        let digits = characters[position...].prefix { ("0"..."9").contains($0) }
        position += digits.count
        // Nine digits already exceed every limit, so the rest can be ignored.
        return digits.isEmpty
            ? nil : digits.prefix(9).reduce(0) { $0 * 10 + Int($1.value - 0x30) }
    }

    // MARK: Subexpressions

    private mutating func alternatives() throws(Failure) -> Program {
        var parts = [try sequence()]
        while accept("|") { parts.append(try sequence()) }
        let last = parts.removeLast()
        // Each but the last is followed by a jump to the end.
        var program: Program = []
        let end = parts.reduce(last.count) { $0 + $1.count + 2 }
        for part in parts {
            program.append(.split(part.count + 2))
            program += part
            program.append(.jump(end - program.count))
        }
        return try bounded(program + last, at: position)
    }

    private mutating func sequence() throws(Failure) -> Program {
        var program: Program = []
        while let character = next, character != "|", character != ")" {
            let start = position
            if accept("\\Q") {
                while position < characters.count, !accept("\\E") {
                    program.append(literal(characters[position]))
                    position += 1
                }
                continue
            }
            let part = try atom()
            program += try repeated(part)
            program = try bounded(program, at: start)
        }
        return program
    }

    private func bounded(_ program: Program, at place: Int) throws(Failure) -> Program {
        guard program.count <= Self.maxInstructions else { throw tooLarge(at: place) }
        return program
    }

    private func tooLarge(at place: Int) -> Failure {
        syntaxError("the compiled pattern takes too much memory; reduce repetitions", at: place)
    }

    private func literal(_ character: Unicode.Scalar) -> PatternInstruction {
        let set = CharacterRanges(character)
        return .character(ignoresCase ? set.ignoringCase : set)
    }

    private mutating func atom() throws(Failure) -> Program {
        let start = position
        guard let character = next else { return [] }
        switch character {
        case "(": return try group()
        case "[": return [.character(try characterClass())]
        case "\\": return [try escape()]
        case "*", "+", "?":
            throw syntaxError(
                "there is nothing before it to repeat; write '\\\(character)' for the character",
                at: start)
        default: break
        }
        position += 1
        switch character {
        case ".": return [.character(.any)]
        case "^": return [.check(.start)]
        case "$": return [.check(.end)]
        default: return [literal(character)]
        }
    }

    private mutating func group() throws(Failure) -> Program {
        let start = position
        position += 1
        let outerCase = ignoresCase
        if accept("?") {
            guard try !groupKind(from: start) else { return [] }
        }
        depth += 1
        defer { depth -= 1 }
        guard depth <= Self.maxDepth else {
            throw syntaxError("groups are nested more than \(Self.maxDepth) deep", at: start)
        }
        let program = try alternatives()
        guard accept(")") else { throw syntaxError("this group has no ')'", at: start) }
        ignoresCase = outerCase
        return program
    }

    /// Parses what follows `(?`, and returns whether the group ended, as in `(?i)`.
    private mutating func groupKind(from start: Int) throws(Failure) -> Bool {
        if accept("P<") || accept("<") {
            let name = characters[position...].prefix { CharacterRanges.word.contains($0.value) }
            position += name.count
            guard !name.isEmpty, accept(">") else {
                throw unknownGroup(at: start)
            }
            return false
        }
        var isOn = true
        while let flag = next {
            position += 1
            switch flag {
            case ":": return false
            case ")": return true
            case "-": isOn = false
            case "i": ignoresCase = isOn
            // These flags do not affect a whole match of a single-line name.
            case "m", "s", "U": break
            default: throw unknownGroup(at: start)
            }
        }
        throw syntaxError("this group has no ')'", at: start)
    }

    private func unknownGroup(at start: Int) -> Failure {
        syntaxError(
            "this kind of group is not known; use (…), (?:…), (?<name>…), (?i) or (?i:…)",
            at: start)
    }

    // MARK: Repetition

    private mutating func repeated(_ part: Program) throws(Failure) -> Program {
        let start = position
        guard let (least, most) = try repetition() else { return part }
        // Lazy forms match the same names.
        _ = accept("?")
        let second = position
        guard try repetition() == nil else {
            throw syntaxError("the expression is already repeated; wrap it in a group", at: second)
        }
        guard (part.count + 2) * max(least + 1, most ?? 0) <= Self.maxInstructions else {
            throw tooLarge(at: start)
        }
        var program: Program = []
        for _ in 0..<least { program += part }
        if let most {
            for _ in least..<most { program += [.split(part.count + 1)] + part }
        } else {
            program += [.split(part.count + 2)] + part + [.jump(-part.count - 1)]
        }
        return program
    }

    /// Parses a quantifier and returns its bounds; `nil` if there is none.
    private mutating func repetition() throws(Failure) -> (least: Int, most: Int?)? {
        if accept("*") { return (0, nil) }
        if accept("+") { return (1, nil) }
        if accept("?") { return (0, 1) }
        let start = position
        guard accept("{") else { return nil }
        let least = acceptNumber()
        let most = accept(",") ? acceptNumber() : least
        let isOpen = position > start + 1 && characters[position - 1] == ","
        guard let least, accept("}") else {
            // A brace that does not start a valid quantifier is a literal.
            position = start
            return nil
        }
        guard max(least, most ?? 0) <= Self.maxRepetitions else {
            throw syntaxError(
                "at most \(Self.maxRepetitions) repetitions are allowed", at: start)
        }
        guard isOpen || least <= most ?? 0 else {
            throw syntaxError("the smaller number must come first", at: start)
        }
        return (least, isOpen ? nil : most)
    }

    // MARK: Escapes and classes

    private mutating func escape() throws(Failure) -> PatternInstruction {
        let start = position
        if accept("\\b") { return .check(.wordBoundary) }
        if accept("\\B") { return .check(.noWordBoundary) }
        if accept("\\A") { return .check(.start) }
        if accept("\\z") { return .check(.end) }
        if let set = acceptNamedClass() { return .character(set) }
        let character = try escapedCharacter(from: start)
        return literal(character)
    }

    private mutating func acceptNamedClass() -> CharacterRanges? {
        if accept("\\d") { return .digit }
        if accept("\\D") { return CharacterRanges.digit.inverted }
        if accept("\\w") { return .word }
        if accept("\\W") { return CharacterRanges.word.inverted }
        if accept("\\s") { return .space }
        if accept("\\S") { return CharacterRanges.space.inverted }
        return nil
    }

    private mutating func escapedCharacter(from start: Int) throws(Failure) -> Unicode.Scalar {
        position += 1
        guard let character = next else {
            throw syntaxError("a character must follow; write '\\\\' for a backslash", at: start)
        }
        position += 1
        switch character {
        case "t": return "\t"
        case "n": return "\n"
        case "r": return "\r"
        case "f": return "\u{C}"
        case "v": return "\u{B}"
        case "a": return "\u{7}"
        case "x": return try hexadecimal(from: start)
        default: break
        }
        let isPunctuation =
            character.isASCII && !CharacterRanges.word.contains(character.value)
            || character == "_"
        guard isPunctuation else {
            throw syntaxError("'\\\(visible(character))' is not known", at: start)
        }
        return character
    }

    /// Parses the digits of `\x41` or `\x{41}`.
    private mutating func hexadecimal(from start: Int) throws(Failure) -> Unicode.Scalar {
        let isLong = accept("{")
        let digits = characters[position...].prefix(isLong ? 6 : 2).prefix {
            $0.properties.isASCIIHexDigit
        }
        position += digits.count
        let number = UInt32(String(String.UnicodeScalarView(digits)), radix: 16)
        guard let number, let character = Unicode.Scalar(number),
            isLong ? accept("}") : digits.count == 2
        else { throw syntaxError("the hexadecimal escape is invalid", at: start) }
        return character
    }

    /// Parses a class such as `[a-z_[:digit:]]`.
    private mutating func characterClass() throws(Failure) -> CharacterRanges {
        let start = position
        position += 1
        let isInverted = accept("^")
        var ranges: [ClosedRange<UInt32>] = []
        let first = position
        while position == first || next != "]" {
            guard next != nil else { throw syntaxError("this class has no ']'", at: start) }
            if accept("[:") {
                ranges += try posixClass().ranges
            } else if let set = acceptNamedClass() {
                ranges += set.ranges
            } else {
                ranges.append(try range())
            }
        }
        position += 1
        var set = CharacterRanges(ranges)
        if ignoresCase { set = set.ignoringCase }
        return isInverted ? set.inverted : set
    }

    private mutating func posixClass() throws(Failure) -> CharacterRanges {
        let start = position - 2
        let isInverted = accept("^")
        let name = characters[position...].prefix { ("a"..."z").contains($0) }
        position += name.count
        guard let set = CharacterRanges.posix(String(String.UnicodeScalarView(name))), accept(":]")
        else {
            throw syntaxError("there is no such class; use [:alpha:], [:digit:], …", at: start)
        }
        return isInverted ? set.inverted : set
    }

    /// Parses one character, or a range such as `a-z`.
    private mutating func range() throws(Failure) -> ClosedRange<UInt32> {
        let start = position
        let lower = try classCharacter().value
        let isRange =
            next == "-" && position + 1 < characters.count && characters[position + 1] != "]"
        guard isRange else { return lower...lower }
        position += 1
        let upper = try classCharacter().value
        guard lower <= upper else {
            throw syntaxError("the range's last character comes before its first", at: start)
        }
        return lower...upper
    }

    private mutating func classCharacter() throws(Failure) -> Unicode.Scalar {
        let start = position
        guard let character = next else { throw syntaxError("this class has no ']'", at: start) }
        if character == "\\" { return try escapedCharacter(from: start) }
        position += 1
        return character
    }
}
