import Essentials
import Metadata
import NIOCore
import RPC
import Testing

@testable import NodeCore

/// C16: a broker's advertised address may lead to another process.
@Suite struct PeerProbeTests {
    private func probe(levels: ClosedRange<Int32>, over client: RPCClient) async -> Failure? {
        let broker = BrokerRegistration(
            id: 1, incarnation: .random(), epoch: 7, host: "127.0.0.1", port: 9092,
            featureLevels: levels)
        return await withCheckedContinuation { continuation in
            client.eventLoop.execute {
                ProbeHandler.probe(
                    broker, of: TestControllers.clusterID, over: client, timeout: .seconds(20)
                ) { continuation.resume(returning: $0) }
            }
        }
    }

    @Test func reachingAControllerDoesNotCountForABrokerThatHasTheMethod() async throws {
        try await TestControllers.run(1) { cluster in
            _ = try await cluster.active()
            let client = try cluster.client(101)
            let current = await probe(levels: MetadataFeatures.supported, over: client)
            #expect(current?.status == .unimplemented)
            // A broker of an earlier release responds just as the controller does.
            let earlier = await probe(
                levels: 1...(MetadataFeatures.pinnedPartitions - 1), over: client)
            #expect(earlier == nil)
        }
    }
}
