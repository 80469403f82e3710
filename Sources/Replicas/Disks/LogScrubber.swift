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
    private struct Place: Comparable {
        var folder: String
        var segment: Offset

        static func < (left: Place, right: Place) -> Bool {
            (left.folder, left.segment) < (right.folder, right.segment)
        }
    }

    private let options: Options
    private let shards: [ReplicaShard]
    private let disks: ReplicaDisks
    private let throttle: CleanerThrottle

    private static let placeFile = ".scrub-position"
    private static let placeInterval = Duration.seconds(60)

    init(options: Options, shards: [ReplicaShard], disks: ReplicaDisks) {
        self.options = options
        self.shards = shards
        self.disks = disks
        throttle = CleanerThrottle(bytesPerSecond: options.maxBytesPerSecond)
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
        var last = notedPlace()
        while !throttle.isStopping {
            throttle.sleep(options.pause)
            do throws(LogError) {
                try readAll(behind: last)
                last = nil
                note(nil)
            } catch {
                // The broker is stopping.
                return
            }
        }
    }

    private func readAll(behind last: Place?) throws(LogError) {
        var notedAt = SystemClock.now
        for replica in replicas() where last.map({ replica.name >= $0.folder }) ?? true {
            let segments = onLoop(of: replica) { replica.log?.sealedSegments() ?? [] } ?? []
            for segment in segments {
                let place = Place(folder: replica.name, segment: segment.baseOffset)
                if let last, place <= last { continue }
                let found = try segment.check { count throws(LogError) in
                    throttle.wait(for: count)
                    if throttle.isStopping { throw .closed }
                }
                if let (offset, error) = found {
                    onLoop(of: replica) { replica.scrubFound(error, at: offset, in: segment) }
                }
                if throttle.isStopping { throw .closed }
                guard SystemClock.now - notedAt > Self.placeInterval else { continue }
                notedAt = SystemClock.now
                note(place)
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

    private func notedPlace() -> Place? {
        guard let directory = disks.disks.first?.directory,
            let bytes = try? directory.fileSystem.readFile(
                "\(directory.path)/\(Self.placeFile)", limit: 1_024)
        else { return nil }
        let words = String(decoding: bytes, as: UTF8.self).split(separator: " ")
        guard words.count == 2, let offset = Int64(words[1]) else { return nil }
        return Place(folder: String(words[0]), segment: Offset(offset))
    }

    /// Saves the position on a best-effort basis; without it the next process starts at the first log.
    private func note(_ place: Place?) {
        guard let disk = disks.disks.first, !disk.hasFailed, !disk.isFull else { return }
        let text = place.map { "\($0.folder) \($0.segment)" } ?? ""
        try? disk.directory.fileSystem.replaceFile(
            Self.placeFile, in: disk.directory.path, with: Array(text.utf8))
    }
}

extension Replica {
    /// Handles an error that the scrubber found, unless the segment has been removed meanwhile.
    fileprivate func scrubFound(_ error: LogError, at offset: Offset, in segment: SealedSegment) {
        guard let log, log.has(segment) else { return }
        storageFailed(error, readingAt: offset)
    }
}
