import Essentials
import Logging
import NIOCore
import Raft
import Storage

/// Delivery to the listener: in log order, and paused while a snapshot loads.
extension QuorumNode {
    /// The most bytes of the log to read at a time.
    private static let deliveryBytes = 1 << 20

    func deliver(_ delivery: Delivery, in running: QuorumSession) {
        running.deliveries.append(delivery)
        continueDelivering(running)
    }

    private func continueDelivering(_ running: QuorumSession) {
        guard running.deliveries.begin() else { return }
        // The listener may end the session from within a callback.
        while isRunning(running), let delivery = running.deliveries.next() {
            switch delivery {
            case .batches(let end):
                do throws(LogError) {
                    try deliverBatches(below: end, in: running)
                } catch {
                    storageFailed(error, in: running)
                }
            case .load(let id):
                load(id, in: running)
            case .startedLeading(let epoch):
                running.leadingEpoch = epoch
                listener?.startedLeading(epoch: epoch)
            case .stoppedLeading(let epoch):
                stoppedLeading(epoch, in: running)
            }
        }
        completeReads(running)
        maybeTakeSnapshot()
    }

    private func deliverBatches(
        below end: Offset, in running: QuorumSession
    ) throws(LogError) {
        while deliveredOffset < end, isRunning(running) {
            // R23: commit before effect. `end` is a high watermark, so the listener sees only committed batches, each
            // once and in order (R22).
            let bytes = try running.log.read(
                from: deliveredOffset, below: end, maxBytes: Self.deliveryBytes)
            guard bytes.readableBytes > 0 else { return }
            let batches: [CommittedBatch]
            do throws(QuorumRecordError) {
                batches = try QuorumBatches.committed(in: bytes)
            } catch {
                logger.critical(
                    "a committed batch can't be read", metadata: ["error": "\(error.reason)"])
                return options.isController
                    ? awaitRefetch(after: corruptLogError) : failPermanently(corruptLogError)
            }
            running.snapshots.bytesSinceLast += bytes.readableBytes
            for batch in batches where batch.baseOffset >= deliveredOffset {
                deliveredOffset = batch.nextOffset
                listener?.committed(batch)
            }
            if let last = batches.last { recordCommit(last, in: running) }
        }
    }

    private func recordCommit(_ batch: CommittedBatch, in running: QuorumSession) {
        guard !options.isController else { return }
        let epochBefore = running.raft.log.epoch(before: batch.baseOffset)
        var commit = ObservedCommit(endOffset: batch.nextOffset, epoch: batch.epoch)
        if epochBefore != .none || batch.baseOffset == 0 {
            commit.batch = ObservedCommit.Batch(
                baseOffset: batch.baseOffset, epochBefore: epochBefore, checksum: batch.checksum)
        }
        recordCommit(commit)
    }

    // MARK: Loading a snapshot

    /// Reads a snapshot on another thread, then installs it in the listener.
    private func load(_ id: SnapshotID, in running: QuorumSession) {
        // The delivered state may already be newer.
        guard id.endOffset > deliveredOffset, let loader = listener?.load(id) else { return }
        running.deliveries.beginLoading(id)
        let number = running.number
        let begun = now
        logger.info("loading a metadata snapshot", metadata: ["snapshot": "\(id)"])
        threads.snapshots.submit { [self] _ in
            let result = Result<@Sendable () -> Void, any Error> {
                var reader = try SnapshotReader(path: path(of: id), fileSystem: fileSystem)
                let install = try loader(&reader)
                // A loader that stopped early would miss a missing footer.
                try reader.finish()
                return install
            }
            report(.snapshotLoaded(id, result, begun: begun), for: number)
        }
    }

    func snapshotLoaded(
        _ id: SnapshotID, _ result: Result<@Sendable () -> Void, any Error>,
        begun: MonotonicTime, _ origin: QuorumSession
    ) {
        guard isRunning(origin), origin.deliveries.endLoading(id) else { return }
        switch result {
        case .success(let install):
            install()
            deliveredOffset = id.endOffset
            origin.snapshots.bytesSinceLast = 0
            recordCommit(ObservedCommit(id))
            logger.info(
                "loaded a metadata snapshot",
                metadata: [
                    "snapshot": "\(id)", "milliseconds": "\((now - begun).milliseconds)",
                ])
            continueDelivering(origin)
        case .failure(let error):
            loadFailed(id, error, origin)
        }
    }

    private func loadFailed(_ id: SnapshotID, _ error: any Error, _ running: QuorumSession) {
        let path = path(of: id)
        logger.error(
            "a metadata snapshot can't be loaded",
            metadata: ["path": "\(path)", "error": "\(error)"])
        switch error as? QuorumError {
        case .corruptSnapshot where !options.isController:
            // An observer's snapshot is only a copy: delete it and refetch it.
            try? fileSystem.remove(path)
            storageFailed(.corrupt(at: id.endOffset), in: running)
        case let known? where options.isController && known.requiresRefetch:
            awaitRefetch(after: known)
        case .storage(let failure):
            storageFailed(failure, in: running)
        case let known?:
            failPermanently(known)
        case nil:
            failPermanently(.unreadable(path: path, reason: "\(error)"))
        }
    }
}
