import Replication
import Testing

@Suite("Missing logs and failed log directories")
struct DiskLossTests {
    private typealias Directory = DiskFailure.Directory

    @Test func brokerContinuesWhileRequiredDirectoriesAreOnline() {
        let good = Directory(hasFailed: false, isRequired: false)
        let failed = Directory(hasFailed: true, isRequired: false)
        let needed = Directory(hasFailed: false, isRequired: true)
        let neededAndFailed = Directory(hasFailed: true, isRequired: true)
        #expect(DiskFailure([good, failed]) == .brokerContinues)
        #expect(DiskFailure([needed, failed]) == .brokerContinues)
        #expect(DiskFailure([good, neededAndFailed]) == .brokerStops)
        #expect(DiskFailure([failed, failed]) == .brokerStops)
        #expect(DiskFailure([neededAndFailed]) == .brokerStops)
    }

    @Test func absentLogIsLostOnlyIfThereWasOne() {
        func absence(
            _ wasAssigned: Bool, unusable: Bool, lost: Bool, mayMetadataBeOlder: Bool = false
        ) -> LogAbsence {
            LogAbsence(
                wasAssignedBefore: wasAssigned, hasUnusableDirectories: unusable,
                hasLostDirectories: lost, mayMetadataBeOlder: mayMetadataBeOlder)
        }
        for isUnusable in [false, true] {
            for isLost in [false, true] {
                #expect(absence(false, unusable: isUnusable, lost: isLost) == .new)
            }
            // The log may be in the offline directory, and must not be recreated.
            #expect(absence(true, unusable: true, lost: isUnusable) == .offline)
        }
        #expect(absence(true, unusable: false, lost: true) == .lost)
        #expect(absence(true, unusable: false, lost: false) == .new)
        // The replica may have been removed since, and its log deleted. A new log would look like one that has lost
        // nothing.
        #expect(absence(true, unusable: false, lost: false, mayMetadataBeOlder: true) == .lost)
        #expect(absence(false, unusable: false, lost: false, mayMetadataBeOlder: true) == .new)
    }
}
