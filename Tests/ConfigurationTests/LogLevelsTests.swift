import Testing

@testable import Configuration

@Suite("Log levels")
struct LogLevelsTests {
    @Test func componentLevelsOverrideTheDefaultLevel() throws {
        let levels = try #require(LogLevels("WARNING, replicas=debug"))
        #expect(levels[.replicas] == .debug)
        #expect(levels[.quorum] == .warning)
        #expect(levels[nil] == .warning)
        #expect("\(levels)" == "warning,replicas=debug")
    }

    @Test func aComponentLevelAloneKeepsTheDefaultLevel() {
        #expect(LogLevels("quorum=trace") == LogLevels(.info, [.quorum: .trace]))
    }

    @Test(
        arguments: ["", "loud", "info,", "info,debug", "disks=info", "quorum=info,quorum=debug"])
    func invalidLevelsAreRejected(text: String) {
        #expect(LogLevels(text) == nil)
    }
}
