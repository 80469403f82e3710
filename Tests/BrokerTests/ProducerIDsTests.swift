import Essentials
import Testing

@testable import BrokerServices

struct ProducerIDsTests {
    /// After a fatal error, a producer would disable idempotence and could write duplicates.
    @Test func unregisteredBrokerReturnsARetriableError() async throws {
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
