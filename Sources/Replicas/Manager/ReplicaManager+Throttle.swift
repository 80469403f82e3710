import Essentials
import NIOCore

extension ReplicaManager {
    /// Starts the timer that adapts the replication throttle to the produce latency.
    func startThrottleTimer() {
        controlLoop.execute { [self] in
            guard !isStopping else { return }
            throttleTimer = controlLoop.scheduleRepeatedTask(
                initialDelay: .seconds(1), delay: .seconds(1)
            ) { [unowned self] _ in
                let latencies = shards.map { shard in
                    shard.eventLoop.submit {
                        defer { shard.produceLatencies = DurationHistogram.writeLatencies }
                        return shard.produceLatencies
                    }
                }
                let throttles = environment.throttles
                EventLoopFuture.whenAllSucceed(latencies, on: controlLoop).whenSuccess {
                    latencies in
                    throttles.adapt(
                        to: latencies.reduce(into: DurationHistogram.writeLatencies, +=))
                }
            }
        }
    }
}
