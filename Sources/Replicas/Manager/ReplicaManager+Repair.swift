import Essentials
import Glibc
import Logging
import NIOCore
import Storage

/// The steps of `CorruptionRepair` that run on storage threads.
extension ReplicaManager {
    /// Verifies a whole log and returns it to the replica; the caller has called `pendingOperations.begin`.
    ///
    /// - Parameters:
    ///   - end: where the corruption starts, if that is known.
    ///   - isCorrupt: false if reads have only failed; the log is then marked only if corruption is found.
    func verify(
        _ replica: Replica, _ opened: OpenedLog, corruptFrom end: Offset? = nil,
        isCorrupt: Bool = true
    ) {
        onStorageThread { [self] in
            let outcome = Self.verify(opened, corruptFrom: end, isCorrupt: isCorrupt)
            replica.eventLoop.execute {
                self.returnLog(replica, outcome.map { ($0, replica.highWatermark) })
            }
        }
    }

    /// - Returns: a failure when the log has to be reopened, because its folder is gone.
    private static func verify(
        _ opened: OpenedLog, corruptFrom end: Offset?, isCorrupt: Bool
    ) -> Result<OpenResult, LogError> {
        let (log, disk) = (opened.log, opened.disk)
        let all = CorruptLog(opened: opened, offset: log.logStartOffset)
        if !disk.directory.hasFolder(log.folder), disk.directory.hasFolder(".") {
            let error = FileError("find", log.directory, code: ENOENT)
            try? log.close(clean: false)
            return .failure(.io(error))
        }
        do throws(LogError) {
            // S4: marked first, so that after a restart the log is not mistaken for a valid one.
            if isCorrupt { try log.markCorrupt(at: log.logStartOffset) }
            var end = end
            if end == nil, let (offset, error) = try log.verify() {
                if error.isUnreadable {
                    let unreadable = CorruptLog(opened: opened, offset: offset, readError: error)
                    return .success(.corrupt(unreadable))
                }
                end = offset
            }
            guard let offset = end else {
                try log.markHealthy()
                return .success(.healthy(opened))
            }
            try log.markCorrupt(at: offset)
            return .success(.corrupt(CorruptLog(opened: opened, offset: offset)))
        } catch {
            // The whole log is treated as corrupt, and is discarded once another replica has its records.
            _ = disk.handleError(error, during: .checkpoint)
            return .success(.corrupt(all))
        }
    }

    /// Truncates a corrupt log and returns it to the replica; the caller has called `pendingOperations.begin`.
    func repair(_ replica: Replica, _ corrupt: CorruptLog) {
        onStorageThread { [self] in
            let failure: LogError?
            do throws(LogError) {
                try corrupt.opened.log.truncateCorruption(at: corrupt.offset)
                failure = nil
            } catch {
                _ = corrupt.opened.disk.handleError(error, during: .checkpoint)
                failure = error
            }
            replica.eventLoop.execute { self.repaired(replica, corrupt, failure) }
        }
    }

    private func repaired(_ replica: Replica, _ corrupt: CorruptLog, _ failure: LogError?) {
        let highWatermark = replica.highWatermark
        guard let failure else {
            return returnLog(replica, .success((.healthy(corrupt.opened), highWatermark)))
        }
        let delay = replica.reopener.backOff()
        if replica.reopener.failures == 1 {
            logger.error(
                "failed to truncate a corrupt log; retrying",
                metadata: ["partition": "\(replica.name)", "error": "\(failure)"])
        }
        replica.eventLoop.scheduleTask(in: delay) {
            self.returnLog(replica, .success((.corrupt(corrupt), highWatermark)))
        }
    }
}
