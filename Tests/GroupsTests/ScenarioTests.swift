import SimulationSupport
import Testing

/// Step-by-step group scenarios; see `ScenarioRunner`.
struct ScenarioTests {
    private static let folder = ScenarioFolder(beside: #filePath)

    @Test func scenariosAreFound() {
        #expect(!Self.folder.names.isEmpty)
    }

    @Test(arguments: folder.names) func scenarioHolds(name: String) throws {
        let runner = ScenarioRunner()
        let line = try Self.folder.difference(in: name) { runner.run($0) }
        #expect(line == nil, "line \(line ?? 0) of \(name)")
    }
}
