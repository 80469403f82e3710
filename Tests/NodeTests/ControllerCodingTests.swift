import Configuration
import Controller
import Essentials
import Foundation
import Metadata
import PeerProtos
import Replication
import Testing

@testable import NodeCore

/// Round trips of the messages between brokers and the active controller.
@Suite struct ControllerCodingTests {
    private let id = TopicPartition(topic: .random(), partition: 3)

    @Test func registration() throws {
        var request = RegistrationRequest(
            clusterID: "c", broker: 7, incarnation: .random(), host: "h", port: 4711, rack: "r",
            directories: [.random(), .random()], offlineDirectories: [.random()],
            missingDirectories: 2, previousEpoch: 9, flushPolicy: .interval, maxFeatureLevel: 5,
            minFeatureLevel: 1)
        #expect(try RegistrationRequest(WireRegisterBrokerRequest(request)) == request)
        request.rack = nil
        request.isDirectoryBehind = true
        request.flushPolicy = nil
        request.previousEpoch = .none
        #expect(try RegistrationRequest(WireRegisterBrokerRequest(request)) == request)
        let reply = RegistrationReply(epoch: 12, hasLostDirectories: true)
        #expect(RegistrationReply(WireRegisterBrokerResponse(reply)) == reply)
    }

    @Test func registrationWithATruncatedID() {
        var wire = WireRegisterBrokerRequest()
        wire.incarnationID = Data([1, 2, 3])
        #expect { try RegistrationRequest(wire) } throws: {
            ($0 as? Failure)?.message == "incarnation_id must be 16 bytes, not 3"
        }
    }

    @Test func heartbeat() {
        let request = HeartbeatRequest(
            broker: 7, epoch: 12, appliedOffset: 40, wantsFence: true, wantsShutdown: true)
        #expect(HeartbeatRequest(WireHeartbeatRequest(request)) == request)
        let reply = HeartbeatReply(isFenced: true, isCaughtUp: false, shouldShutDown: true)
        #expect(HeartbeatReply(WireHeartbeatResponse(reply)) == reply)
    }

    @Test func heartbeatWithReports() {
        var request = HeartbeatRequest(broker: 7, epoch: 12, appliedOffset: 40)
        var report = BrokerReport()
        report.maxBatchBytes = 2_000_000
        request.report = report
        #expect(HeartbeatRequest(WireHeartbeatRequest(request)) == request)
        report.probes = [1: .init(epoch: 3, isReached: true), 2: .init(epoch: 5, isReached: false)]
        (report.wasReady, report.hasStalledLoop) = (true, true)
        (report.internalReplicationFactor, report.internalSegmentBytes) = (2, 4_096)
        request.report = report
        #expect(HeartbeatRequest(WireHeartbeatRequest(request)) == request)
        var reply = HeartbeatReply(isFenced: false, isCaughtUp: true)
        for ready in [[:], [7: 12]] as [[NodeID: BrokerEpoch]] {
            reply.readiness = ReadinessReport(readyBrokers: ready, reason: "")
            #expect(HeartbeatReply(WireHeartbeatResponse(reply)) == reply)
        }
    }

    @Test func proposals() throws {
        let request = AlterPartitionRequest(
            broker: 7, epoch: 12,
            changes: [
                .init(
                    id: id, leaderEpoch: 4, partitionEpoch: 5,
                    isr: [.init(broker: 7, epoch: 12), .init(broker: 8, epoch: 13)])
            ])
        #expect(try AlterPartitionRequest(WireAlterPartitionRequest(request)) == request)
    }

    @Test(
        "The error code shows a leader whether its ISR change may still take effect",
        arguments: [
            ("", ISRProposalOutcome.accepted(isr: [7], leaderEpoch: 4, partitionEpoch: 6)),
            ("INVALID_UPDATE_VERSION", .outdated), ("INELIGIBLE_REPLICA", .refused),
            ("NOT_CONTROLLER", .unknown), ("OF_A_LATER_RELEASE", .unknown),
        ])
    func outcomes(error: String, outcome: ISRProposalOutcome) {
        var result = WireAlterPartitionResponse.PartitionResult()
        result.topicID = Data(id.topic.bytes)
        result.partition = id.partition
        result.error = error
        result.isr = [7]
        result.leaderEpoch = 4
        result.partitionEpoch = 6
        var response = WireAlterPartitionResponse()
        response.partitions = [result]
        #expect(response.outcomes == [id: outcome])
    }

    @Test func loads() throws {
        let report = LoadReport(
            broker: 7, epoch: 12, isComplete: true,
            disks: [DiskSpace(directory: .random(), total: 100, free: 40)],
            partitions: [
                .init(
                    id: id, load: PartitionLoad(size: 1, bytesIn: 2, bytesOut: 3, requests: 4))
            ])
        var wire = WireReportLoadRequest(report)
        #expect(try LoadReport(wire) == report)
        wire.partitions[0].topicID = Data([1])
        #expect(throws: Failure.self) { try LoadReport(wire) }
    }

    @Test func reports() throws {
        let report = ReplicaReport(
            broker: 7, epoch: 12,
            replicas: [
                .init(id: id, state: .corrupt, logEpoch: 3),
                .init(
                    id: id, state: .full, isLost: true, logEnd: LogEnd(epoch: 2, offset: 99)),
                .init(id: id, state: .offline), .init(id: id, state: .online),
            ])
        #expect(try ReplicaReport(WireReportReplicasRequest(report)) == report)
    }
}
