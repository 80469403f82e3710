import Essentials
import NIOCore

extension ReplicaManager {
    /// Starts the timer that adapts the replication throttle to the produce latency.
    func startCopySpeed() {
        controlLoop.execute { [self] in
            guard !isStopping else { return }
            copySpeedTimer = controlLoop.scheduleRepeatedTask(
                initialDelay: .seconds(1), delay: .seconds(1)
            ) { [unowned self] _ in
                let waits = shards.map { shard in
                    shard.eventLoop.submit {
                        defer { shard.writeWaits = DurationHistogram.writeLatencies }
                        return shard.writeWaits
                    }
                }
                let copySpeed = environment.copySpeed
                EventLoopFuture.whenAllSucceed(waits, on: controlLoop).whenSuccess { waits in
                    copySpeed.adapt(to: waits.reduce(into: DurationHistogram.writeLatencies, +=))
                }
            }
        }
    }
}
