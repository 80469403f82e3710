package import Essentials

/// A regular expression for topic names, in RE2 syntax.
///
/// Patterns are untrusted input, so matching takes time linear in the length of the name.
package struct TopicPattern: Equatable, Sendable {
    package let text: String
    private let program: [PatternInstruction]

    /// - Throws: `INVALID_REGULAR_EXPRESSION`, with the position and the reason.
    package init(_ text: String) throws(Failure) {
        self.text = text
        var parser = PatternParser(text)
        program = try parser.parse()
    }

    /// The relative cost of one match: the number of instructions.
    var cost: Int { program.count }

    package static func == (left: Self, right: Self) -> Bool { left.text == right.text }

    /// Whether the whole name matches.
    package func matches(_ name: String) -> Bool {
        // Thompson's algorithm: advance all NFA states together, one character at a time, without backtracking.
        let characters = name.unicodeScalars.map(\.value)
        var states: [Int] = []
        // The last position at which each instruction was reached.
        var reached = [Int](repeating: -1, count: program.count + 1)
        addClosure(0, at: 0, of: characters, &states, &reached)
        for (position, character) in characters.enumerated() {
            var next: [Int] = []
            for place in states {
                guard case .character(let set) = program[place], set.contains(character) else {
                    continue
                }
                addClosure(place + 1, at: position + 1, of: characters, &next, &reached)
            }
            guard !next.isEmpty || reached[program.count] == position + 1 else { return false }
            states = next
        }
        return reached[program.count] == characters.count
    }

    /// The literal prefix of every match: `orders-` for `orders-.*`.
    package var commonPrefix: String {
        var prefix = ""
        for instruction in program {
            if case .check = instruction { continue }
            // The prefix ends at the first branch or character class.
            guard case .character(let set) = instruction, set.ranges.count == 1,
                let range = set.ranges.first,
                range.count == 1, let character = Unicode.Scalar(range.lowerBound)
            else { break }
            prefix.unicodeScalars.append(character)
        }
        return prefix
    }

    /// Adds the character instructions in the epsilon closure of `start`.
    private func addClosure(
        _ start: Int, at position: Int, of characters: [UInt32], _ states: inout [Int],
        _ reached: inout [Int]
    ) {
        var open = [start]
        while let place = open.popLast() {
            guard reached[place] != position else { continue }
            reached[place] = position
            guard place < program.count else { continue }
            switch program[place] {
            case .character: states.append(place)
            case .jump(let distance): open.append(place + distance)
            case .split(let distance):
                open.append(place + distance)
                open.append(place + 1)
            case .check(let condition):
                if condition.holds(at: position, of: characters) { open.append(place + 1) }
            }
        }
    }
}

/// An NFA instruction; jumps are relative, and other instructions fall through.
enum PatternInstruction: Sendable {
    /// Consumes one character, which must be in the set.
    case character(CharacterRanges)
    case jump(Int)
    /// Continues both at the next instruction and at the given distance.
    case split(Int)
    case check(PatternCondition)
}

/// A zero-width assertion.
enum PatternCondition: Sendable {
    case start
    case end
    case wordBoundary
    case noWordBoundary

    func holds(at position: Int, of characters: [UInt32]) -> Bool {
        switch self {
        case .start: position == 0
        case .end: position == characters.count
        case .wordBoundary: isWordBoundary(position, characters)
        case .noWordBoundary: !isWordBoundary(position, characters)
        }
    }

    private func isWordBoundary(_ position: Int, _ characters: [UInt32]) -> Bool {
        let before = position > 0 && CharacterRanges.word.contains(characters[position - 1])
        let after =
            position < characters.count && CharacterRanges.word.contains(characters[position])
        return before != after
    }
}
