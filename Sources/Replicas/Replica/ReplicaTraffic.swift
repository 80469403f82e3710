import Controller
import Essentials
import Storage

/// Measures the load that clients put on a replica, for the controller's load balancing.
package struct ReplicaTraffic: ReplicaComponent {
    struct State {
        /// `nil` while the replica is idle.
        fileprivate var meter: TrafficMeter?
        fileprivate var reported = PartitionLoad.zero
    }

    let replica: Replica

    /// Whether clients have used the replica recently.
    var isActive: Bool { replica.trafficState.meter != nil }

    /// Counts one request and the records that it wrote or read.
    package func record(
        bytesIn: Int = 0, bytesOut: Int = 0, recordsIn: Int = 0, recordsOut: Int = 0
    ) {
        if !isActive {
            startMeter()
            shard.watchTraffic(of: replica)
        }
        replica.trafficState.meter?.count(
            bytesIn: bytesIn, bytesOut: bytesOut, recordsIn: recordsIn, recordsOut: recordsOut,
            now: shard.now)
    }

    /// Discards the measurements, because another broker leads and measures from now on.
    func reset() {
        guard isActive else { return }
        startMeter()
        replica.trafficState.reported = .zero
    }

    private func startMeter() {
        replica.trafficState.meter = TrafficMeter(
            now: shard.now, topic: shard.topicTraffic.traffic(of: replica.topic))
    }

    /// Returns the load, averaged over at least `gap`, if it has changed noticeably or, with `isComplete`, is not zero.
    func takeLoad(isComplete: Bool, minInterval gap: Duration) -> PartitionLoad? {
        let now = shard.now
        replica.trafficState.meter?.sample(now: now, minInterval: gap)
        if replica.trafficState.meter?.isIdle(now: now) == true { replica.trafficState.meter = nil }
        let rates = replica.trafficState.meter?.rates
        // Until the first sample, the controller keeps what the previous leader reported.
        if isActive, rates == nil, !isComplete { return nil }
        var load = rates ?? .zero
        if leader != nil, let log { load.size = Int64(clamping: log.byteCount) }
        let reported = replica.trafficState.reported
        let shouldReport =
            isComplete
            ? load != .zero
            : isActive ? load.differsSignificantly(from: reported) : load != reported
        guard shouldReport else { return nil }
        replica.trafficState.reported = load
        return load
    }
}

extension PartitionLoad {
    fileprivate func differsSignificantly(from reported: PartitionLoad) -> Bool {
        func differs(_ new: Int64, _ old: Int64, byAtLeast least: Int64) -> Bool {
            abs(new - old) >= max(least, old / 10)
        }
        return differs(size, reported.size, byAtLeast: 64 << 10)
            || differs(bytesIn, reported.bytesIn, byAtLeast: 1 << 10)
            || differs(bytesOut, reported.bytesOut, byAtLeast: 1 << 10)
            || differs(requests, reported.requests, byAtLeast: 1)
            || (reported == .zero && self != .zero)
    }
}
