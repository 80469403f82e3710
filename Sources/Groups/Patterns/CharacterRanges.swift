/// A regular expression character class.
struct CharacterRanges: Equatable, Sendable {
    /// In ascending order, without overlaps.
    private(set) var ranges: [ClosedRange<UInt32>]

    private static let last: UInt32 = 0x10FFFF

    init(_ ranges: [ClosedRange<UInt32>]) {
        self.ranges = []
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let previous = self.ranges.last, range.lowerBound <= previous.upperBound {
                self.ranges[self.ranges.count - 1] =
                    previous.lowerBound...max(previous.upperBound, range.upperBound)
            } else {
                self.ranges.append(range)
            }
        }
    }

    init(_ character: Unicode.Scalar) {
        ranges = [character.value...character.value]
    }

    /// Parses `text` as pairs of first and last characters.
    private init(pairs text: String) {
        let ends = text.unicodeScalars.map(\.value)
        self.init(
            stride(from: 0, to: ends.count - 1, by: 2).map { ends[$0]...ends[$0 + 1] })
    }

    static let any = CharacterRanges([0...last])
    static let digit = CharacterRanges(pairs: "09")
    static let word = CharacterRanges(pairs: "09AZaz__")
    static let space = CharacterRanges(pairs: "\t\n\u{C}\r  ")

    /// Returns the class `[[:name:]]`.
    static func posix(_ name: String) -> CharacterRanges? {
        switch name {
        case "alnum": CharacterRanges(pairs: "09AZaz")
        case "alpha": CharacterRanges(pairs: "AZaz")
        case "ascii": CharacterRanges([0...0x7F])
        case "blank": CharacterRanges(pairs: "\t\t  ")
        case "cntrl": CharacterRanges([0...0x1F, 0x7F...0x7F])
        case "digit": digit
        case "graph": CharacterRanges(pairs: "!~")
        case "lower": CharacterRanges(pairs: "az")
        case "print": CharacterRanges(pairs: " ~")
        case "punct": CharacterRanges(pairs: "!/:@[`{~")
        case "space": CharacterRanges(pairs: "\t\r  ")
        case "upper": CharacterRanges(pairs: "AZ")
        case "word": word
        case "xdigit": CharacterRanges(pairs: "09AFaf")
        default: nil
        }
    }

    func contains(_ character: UInt32) -> Bool {
        ranges.contains { $0.contains(character) }
    }

    /// All characters that are not in the set.
    var inverted: CharacterRanges {
        var next: UInt32 = 0
        var gaps: [ClosedRange<UInt32>] = []
        for range in ranges {
            if range.lowerBound > next { gaps.append(next...(range.lowerBound - 1)) }
            next = range.upperBound + 1
        }
        if next <= Self.last { gaps.append(next...Self.last) }
        return CharacterRanges(gaps)
    }

    /// The set extended with the opposite case of its letters; topic names are ASCII.
    var ignoringCase: CharacterRanges {
        let capitals: ClosedRange<UInt32> = 0x41...0x5A
        let small: ClosedRange<UInt32> = 0x61...0x7A
        let others = ranges.flatMap { range in
            var others: [ClosedRange<UInt32>] = []
            if range.overlaps(capitals) {
                let part = range.clamped(to: capitals)
                others.append((part.lowerBound + 32)...(part.upperBound + 32))
            }
            if range.overlaps(small) {
                let part = range.clamped(to: small)
                others.append((part.lowerBound - 32)...(part.upperBound - 32))
            }
            return others
        }
        return CharacterRanges(ranges + others)
    }
}
