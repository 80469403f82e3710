import Metadata
import Testing

@testable import Replicas

@Suite("The disposal of unused logs") struct FolderDecisionTests {
    @Test("Only a log that is known to be of a deleted topic, or that is empty, is deleted")
    func decisions() {
        let dispositions: [LogDisposition?] = [.assigned, .deleted, .unknown, nil]
        func decisions(isCertain: Bool, isEmpty: Bool) -> [FolderDecision] {
            dispositions.map {
                FolderDecision(disposition: $0, isCertain: isCertain, isEmpty: isEmpty)
            }
        }
        #expect(
            decisions(isCertain: true, isEmpty: false) == [
                .keep, .delete, .quarantine, .quarantine,
            ])
        #expect(
            decisions(isCertain: false, isEmpty: false) == [
                .keep, .quarantine, .quarantine, .quarantine,
            ])
        #expect(
            decisions(isCertain: true, isEmpty: true) == [.keep, .delete, .quarantine, .delete])
        #expect(
            decisions(isCertain: false, isEmpty: true) == [.keep, .delete, .quarantine, .delete])
    }
}
