import Essentials
import NIOCore
import Storage

/// Continuously verifies the closed segments of all logs, to find bit rot while other replicas still have the data.
///
/// Runs throttled on its own thread. `Replica.storageFailed` handles any corruption that is found.
final class LogScrubber: Sendable {
    struct Options: Sendable {
        /// The read rate limit; 0 disables scrubbing.
        var maxBytesPerSecond: Int64
        /// The delay before each pass over all logs.
        var pause = Duration.seconds(60)
    }

    /// The last verified segment.
    private struct Position: Comparable {
        var folder: String
        var segment: Offset

        static func < (left: Position, right: Position) -> Bool {
            (left.folder, left.segment) < (right.folder, right.segment)
        }
    }

    private let options: Options
    private let shards: [ReplicaShard]
    private let disks: ReplicaDisks
    private let throttle: IOThrottle

    private static let positionFile = ".scrub-position"
    private static let checkpointInterval = Duration.seconds(60)

    init(options: Options, shards: [ReplicaShard], disks: ReplicaDisks) {
        self.options = options
        self.shards = shards
        self.disks = disks
        throttle = IOThrottle(bytesPerSecond: options.maxBytesPerSecond)
    }

    /// Occupies a thread of `pool` until `stop`.
    func start(on pool: WorkerPool) {
        if options.maxBytesPerSecond > 0 { pool.run { self.run() } }
    }

    /// Aborts the scrubbing; shut down the pool to wait for it.
    func stop() { throttle.stop() }

    // MARK: Scrubber thread

    private func run() {
        // Resumes the pass of the previous process.
        var last = loadPosition()
        while !throttle.isStopping {
            throttle.sleep(options.pause)
            do throws(LogError) {
                try verifyAll(after: last)
                last = nil
                savePosition(nil)
            } catch {
                // The broker is stopping.
                return
            }
        }
    }

    private func verifyAll(after last: Position?) throws(LogError) {
        var savedAt = SystemClock.now
        for replica in replicas() where last.map({ replica.name >= $0.folder }) ?? true {
            let segments = onLoop(of: replica) { replica.log?.sealedSegments() ?? [] } ?? []
            for segment in segments {
                let position = Position(folder: replica.name, segment: segment.baseOffset)
                if let last, position <= last { continue }
                let found = try segment.check { count throws(LogError) in
                    throttle.wait(for: count)
                    if throttle.isStopping { throw .closed }
                }
                if let (offset, error) = found {
                    onLoop(of: replica) { replica.scrubFailed(error, at: offset, in: segment) }
                }
                if throttle.isStopping { throw .closed }
                guard SystemClock.now - savedAt > Self.checkpointInterval else { continue }
                savedAt = SystemClock.now
                savePosition(position)
            }
        }
    }

    private func replicas() -> [Replica] {
        shards.flatMap { shard in
            (try? shard.eventLoop.submit { Array(shard.replicas.values) }.wait()) ?? []
        }.sorted { $0.name < $1.name }
    }

    /// Runs `body` on the replica's event loop and waits for it; returns `nil` if the loop has shut down.
    @discardableResult
    private func onLoop<Value: Sendable>(
        of replica: Replica, _ body: @escaping @Sendable () -> Value
    ) -> Value? {
        try? replica.eventLoop.submit(body).wait()
    }

    // MARK: Checkpoint

    private func loadPosition() -> Position? {
        guard let directory = disks.disks.first?.directory,
            let bytes = try? directory.fileSystem.readFile(
                "\(directory.path)/\(Self.positionFile)", limit: 1_024)
        else { return nil }
        let fields = String(decoding: bytes, as: UTF8.self).split(separator: " ")
        guard fields.count == 2, let offset = Int64(fields[1]) else { return nil }
        return Position(folder: String(fields[0]), segment: Offset(offset))
    }

    /// Saves the position on a best-effort basis; without it the next process starts at the first log.
    private func savePosition(_ position: Position?) {
        guard let disk = disks.disks.first, !disk.hasFailed, !disk.isFull else { return }
        let text = position.map { "\($0.folder) \($0.segment)" } ?? ""
        try? disk.directory.fileSystem.replaceFile(
            Self.positionFile, in: disk.directory.path, with: Array(text.utf8))
    }
}

extension Replica {
    /// Handles an error that the scrubber found, unless the segment has been removed meanwhile.
    fileprivate func scrubFailed(_ error: LogError, at offset: Offset, in segment: SealedSegment) {
        guard let log, log.contains(segment) else { return }
        storageFailed(error, readingAt: offset)
    }
}
