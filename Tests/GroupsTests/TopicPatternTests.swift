import Essentials
import Groups
import Testing

@Suite struct TopicPatternTests {
    @Test(arguments: [
        ("shop-.*", "shop-"), ("(^a\\.b+)", "a.b"), ("ab?", "a"), ("ab*c", "a"), ("a|b", ""),
        ("(ab)?c", ""), ("ab{0,2}", "a"),
    ])
    func everyNameThatMatchesBeginsWithTheCommonPrefix(pattern: String, prefix: String) throws {
        #expect(try TopicPattern(pattern).commonPrefix == prefix)
    }

    @Test(arguments: [
        ("orders", "orders", "orders2 order xorders"),
        ("orders-.*", "orders-eu orders-", "orders eu-orders-us"),
        ("a.c", "abc a.c", "ac abbc"),
        ("a\\.c", "a.c", "abc"),
        ("a|bc|d", "a bc d", "ab b cd"),
        ("(a|b)+c?", "a abab bac", "c abcc"),
        ("(?:eu|us)-[a-z_]+", "eu-orders us-a_b", "eu- uk-orders eu-A"),
        ("(?<region>eu)-(?P<name>x)", "eu-x", "eu"),
        ("[^a-c]x", "dx -x", "ax bx x"),
        ("[]a-]+", "]a-", "b"),
        ("[\\w.]+", "a.b_C9", "a-b"),
        ("[[:alpha:]]{2}[[:^digit:]]", "abc ab-", "a1c ab1"),
        ("\\d{2,3}", "12 123", "1 1234"),
        ("x{2}", "xx", "x xxx"),
        ("x{2,}", "xx xxxxx", "x"),
        ("x{,2}", "x{,2}", "x xx"),
        ("a*?b+?c??", "b aabbc", "a c"),
        ("(?i)orders[A-C]", "ORDERSa orDersB", "ordersd"),
        ("a(?i:b)c", "abc aBc", "Abc abC"),
        ("(?i:a)b|c", "Ab c", "AB C"),
        ("^orders$|^eu", "orders eu", "orders-eu"),
        ("a$b", "", "ab a"),
        (".*\\beu\\b.*", "orders-eu eu.x", "neu eur"),
        ("a\\Q.*\\Eb", "a.*b", "axb"),
        ("\\x41\\x{42}", "AB", "ab"),
        ("(a*)*b", "b aaab", "a"),
        ("(|a)+", "a aa", "b"),
    ])
    func wholeNamesMatch(pattern: String, matching: String, others: String) throws {
        let pattern = try TopicPattern(pattern)
        for name in matching.split(separator: " ") { #expect(pattern.matches(String(name))) }
        for name in others.split(separator: " ") { #expect(!pattern.matches(String(name))) }
    }

    @Test func emptyPatternMatchesOnlyTheEmptyName() throws {
        #expect(try TopicPattern("").matches(""))
        #expect(try !TopicPattern("").matches("a"))
        #expect(try TopicPattern("a*").matches(""))
    }

    @Test(arguments: [
        ("a(b", "character 2 ('(')", "no ')'"),
        ("ab)", "character 3 (')')", "closes nothing"),
        ("*a", "character 1 ('*')", "nothing before it"),
        ("a|+", "character 3 ('+')", "nothing before it"),
        ("a**", "character 3 ('*')", "already"),
        ("a{2}{3}", "character 5 ('{')", "already"),
        ("a{3,2}", "character 2 ('{')", "smaller number"),
        ("a{1001}", "character 2 ('{')", "1000"),
        ("(a{100}){1000}", "character 9 ('{')", "memory"),
        ("a[b", "character 2 ('[')", "no ']'"),
        ("[z-a]", "character 2 ('z')", "last character"),
        ("[[:letter:]]", "character 2 ('[')", "no such class"),
        ("a\\", "character 2 ('\\')", "must follow"),
        ("(a)\\1", "character 4 ('\\')", "not known"),
        ("\\p{Greek}", "character 1 ('\\')", "not known"),
        ("a(?=b)", "character 2 ('(')", "not known"),
        ("a(?<!b)", "character 2 ('(')", "not known"),
    ])
    func errorsNameThePosition(pattern: String, place: String, reason: String) {
        let failure = #expect(throws: Failure.self) { try TopicPattern(pattern) }
        #expect(failure?.code == .invalidRegularExpression)
        #expect(failure?.message.contains(place) == true, "\(failure?.message ?? "")")
        #expect(failure?.message.contains(reason) == true, "\(failure?.message ?? "")")
    }

    @Test func untrustedPatternsAreBounded() {
        for text in [
            String(repeating: "a", count: 1_000_000), String(repeating: "(", count: 10_000),
            String(repeating: "(a{9}", count: 90) + String(repeating: "){9}", count: 90),
        ] {
            #expect(throws: Failure.self) { try TopicPattern(text) }
        }
    }

    /// A backtracking matcher would not finish here.
    @Test func nestedRepetitionsTakeNoLonger() throws {
        let pattern = try TopicPattern("((a*)*b?)*c")
        let name = String(repeating: "a", count: 249)
        #expect(!pattern.matches(name))
        #expect(pattern.matches(name + "c"))
    }
}
