import Essentials
import Testing

@Suite struct HealthFindingTests {
    @Test func findingsOfTheFirstReleaseAreClassifiedByTheirText() {
        #expect(HealthFinding(legacyText: "note: t-0 has lost the committed records").isNote)
        #expect(HealthFinding(legacyText: "broker 3 is fenced because").unavailableNode == 3)
        #expect(HealthFinding(legacyText: "controller 12 runs with").unavailableNode == 12)
        for text in ["", "broker 3 has not been reached"] {
            #expect(HealthFinding(legacyText: text) == HealthFinding(text))
        }
    }
}
