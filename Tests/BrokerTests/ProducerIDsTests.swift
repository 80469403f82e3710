import Essentials
import Testing

@testable import BrokerServices

struct ProducerIDsTests {
    /// A producer that took the refusal for final would send its batches without numbers, and write some of them twice.
    @Test func aBrokerThatIsNotRegisteredYetIsAskedAgain() async throws {
        let ids = ProducerIDs {
            throw Failure(.staleBrokerEpoch, "broker 1 is not registered with epoch -1")
        }
        await #expect {
            try await ids.next()
        } throws: { error in
            (error as? Failure)?.code == .coordinatorLoadInProgress
        }
        #expect(ErrorCode.coordinatorLoadInProgress.isRetriable)
    }
}
