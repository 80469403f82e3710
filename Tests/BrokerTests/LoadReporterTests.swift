import Controller
import Essentials
import NIOCore
import Synchronization
import Testing

@testable import Node
@testable import Replicas

@Suite struct LoadReporterTests {
    /// A fake controller that records reports and returns scripted responses.
    private final class Controller: Sendable {
        private let state = Mutex<(reports: [LoadReport], responses: [Result<Bool, Failure>])>(
            ([], []))

        var reports: [LoadReport] { state.withLock { $0.reports } }

        func respond(_ responses: Result<Bool, Failure>...) {
            state.withLock { $0.responses += responses }
        }

        func handle(_ report: LoadReport) -> Result<Bool, Failure> {
            state.withLock { state in
                state.reports.append(report)
                return state.responses.isEmpty ? .success(false) : state.responses.removeFirst()
            }
        }

        func load(of id: TopicPartition) -> PartitionLoad? {
            reports.flatMap(\.partitions).last { $0.id == id }?.load
        }
    }

    private func withReporter(
        _ body: (ReplicaCluster, Controller, TopicID) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run { cluster in
            let topic = try cluster.createTopic("t", partitions: 30)
            let controller = Controller()
            let manager = try cluster.manager(1)
            let reporter = LoadReporter(replicas: manager, interval: .milliseconds(50)) {
                $1(controller.handle($0))
            }
            try await manager.controlLoop.submit { reporter.start() }.get()
            try await body(cluster, controller, topic)
            try await manager.controlLoop.submit { reporter.stop() }.get()
        }
    }

    @Test func onlyActivePartitionsAreReported() async throws {
        try await withReporter { cluster, controller, topic in
            let used = TopicPartition(topic: topic, partition: 3)
            // Small changes are not reported, so a report between two writes may be the last one.
            try await cluster.eventually("the load is reported") {
                _ = try await cluster.produce(
                    [String(repeating: "x", count: 10_000)], to: "t", partition: 3, at: 1)
                let load = controller.load(of: used)
                return load.map { $0.size > 30_000 && $0.bytesIn > 0 && $0.requests > 0 } ?? false
            }
            #expect(controller.reports.first?.isComplete == true)
            #expect(controller.reports.dropFirst().allSatisfy { !$0.isComplete })
            #expect(controller.reports.flatMap(\.partitions).allSatisfy { $0.id == used })
            #expect(controller.reports.last?.disks.first.map { $0.free > 0 } == true)
            let manager = try cluster.manager(1)
            for replica in manager.allReplicas {
                let isWatched = try await replica.eventLoop.submit { replica.traffic.isActive }
                    .get()
                #expect(isWatched == (replica.id == used))
            }
            // Followers have no client traffic.
            let follower = try #require(try cluster.manager(2).replica(used))
            #expect(try await follower.eventLoop.submit { !follower.traffic.isActive }.get())
        }
    }

    @Test func aFullReportFollowsAFailureOrARequestForOne() async throws {
        try await withReporter { cluster, controller, topic in
            _ = try await cluster.produce(["a"], to: "t", at: 1)
            let id = TopicPartition(topic: topic, partition: 0)
            try await cluster.eventually("the load is reported") { controller.load(of: id) != nil }
            for response in [.failure(Failure(.notController, "")), .success(true)]
                as [Result<Bool, Failure>]
            {
                let count = controller.reports.count
                controller.respond(response)
                try await cluster.eventually("a full report is sent") {
                    controller.reports.dropFirst(count).contains {
                        $0.isComplete && $0.partitions.map(\.id) == [id]
                    }
                }
            }
        }
    }

    @Test func averagesAreAccurateFromTheFirstSample() {
        var now = MonotonicTime.zero
        let meter = TrafficMeter(now: now)
        #expect(meter.rates == nil)
        for second in 1...300 {
            now = now + .seconds(1)
            meter.count(bytesIn: 1_000, bytesOut: 0, now: now)
            meter.count(bytesIn: 0, bytesOut: 500, now: now)
            guard second % 5 == 0 else { continue }
            meter.sample(now: now, minInterval: .seconds(2))
            #expect(meter.rates == PartitionLoad(bytesIn: 1_000, bytesOut: 500, requests: 2))
        }
        for _ in 0..<12 {
            now = now + .seconds(5)
            meter.sample(now: now, minInterval: .seconds(2))
        }
        // A minute later.
        #expect((300...450).contains(meter.rates?.bytesIn ?? 0))
        #expect(!meter.isIdle(now: now))
        #expect(meter.isIdle(now: now + .seconds(300)))
    }
}
