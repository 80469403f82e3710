import Testing

@testable import Essentials

@Suite struct SpellingTests {
    private let known = [
        "flush.ms", "flush.policy", "max.message.bytes", "min.insync.replicas", "retention.bytes",
        "retention.ms",
    ]

    @Test(
        arguments: [
            ("min.insync.replica", "min.insync.replicas"), ("flush.sm", "flush.ms"),
            ("Retention.MS", "retention.ms"), ("max.mesage.byts", "max.message.bytes"),
            ("retention", "retention.ms"), ("min", "min.insync.replicas"),
        ])
    func typoOrPrefixIsRecognized(typed: String, intended: String) {
        #expect(nearest(to: typed, among: known) == intended)
    }

    @Test(arguments: ["", "x", "foo", "foo.bar", "compression.type", "replication-factor"])
    func dissimilarNameGetsNoSuggestion(typed: String) {
        #expect(nearest(to: typed, among: known) == nil)
    }
}
