import Metadata
import Testing

@testable import Replicas

@Suite("The disposal of unused logs") struct FolderVerdictTests {
    @Test("Only a log that is known to be of a deleted topic, or that is empty, is deleted")
    func verdicts() {
        let fates: [LogFate?] = [.assigned, .deleted, .unknown, nil]
        func verdicts(isCertain: Bool, isEmpty: Bool) -> [FolderVerdict] {
            fates.map { FolderVerdict(fate: $0, isCertain: isCertain, isEmpty: isEmpty) }
        }
        #expect(
            verdicts(isCertain: true, isEmpty: false) == [.keep, .delete, .setAside, .setAside])
        #expect(
            verdicts(isCertain: false, isEmpty: false) == [.keep, .setAside, .setAside, .setAside])
        #expect(verdicts(isCertain: true, isEmpty: true) == [.keep, .delete, .setAside, .delete])
        #expect(verdicts(isCertain: false, isEmpty: true) == [.keep, .delete, .setAside, .delete])
    }
}
