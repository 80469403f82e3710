import Configuration
import NodeCore
import Network
import Telemetry

extension MemoryBudget {
    /// A pool that is continuously exhausted for this long is a health finding.
    private static let exhaustionThreshold = Duration.seconds(30)

    var problems: [String] {
        MemoryPool.allCases.compactMap { pool in
            let usage = usage(of: pool)
            guard !pool.isOptional, usage.exhaustedTime >= Self.exhaustionThreshold else {
                return nil
            }
            let holder = largestHolder(of: pool).map { ", and \($0) holds the most" } ?? ""
            return "the memory pool '\(pool.name)' has been exhausted for "
                + "\(usage.exhaustedTime.components.seconds) s\(holder); stop or throttle that "
                + "client, or raise \(pool.setting)"
        }
    }

    func measure(into samples: inout MetricSamples) {
        for pool in MemoryPool.allCases {
            let usage = usage(of: pool)
            let labels: MetricSamples.Labels = [("pool", pool.name)]
            samples.add(NodeMetrics.poolUsage, usage.bytes, labels)
            samples.add(NodeMetrics.poolLimit, limits[pool], labels)
            guard !pool.isOptional else { continue }
            samples.add(NodeMetrics.poolExhaustedTime, usage.exhaustedTime, labels)
            samples.add(NodeMetrics.poolEvictions, usage.evictions, labels)
            samples.add(NodeMetrics.poolRejections, usage.refusals, labels)
        }
        samples.add(NodeMetrics.requestMemory, usage(of: .requests).bytes)
        samples.add(NodeMetrics.responseMemory, usage(of: .responses).bytes)
    }

    /// Returns freed memory to the system after each overload, until the task is cancelled.
    ///
    /// Otherwise the allocator keeps it per thread, and each event loop could grow to the whole budget.
    func trimHeapAfterOverloads() async {
        var last = 0
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            let count = MemoryPool.allCases.map(usage(of:)).reduce(0) {
                $0 + $1.evictions + $1.refusals
            }
            if count != last { trimHeap() }
            last = count
        }
    }
}
