import Essentials
import Metadata
import NIOCore

/// Linearizable reads of the metadata.
extension ActiveController {
    /// Completes with an image that has everything committed before this call, or with `NOT_CONTROLLER`.
    ///
    /// A majority first confirms that this node still leads, so no later leader can have committed more. The read then
    /// waits until the image has caught up with the commit offset.
    func read(_ completion: @escaping (Result<MetadataImage, Failure>) -> Void) {
        eventLoop.preconditionInEventLoop()
        if let leadership, let refusal = overloadError(leadership) {
            return completion(.failure(refusal))
        }
        confirmLeadership { [weak self] error in
            guard let self else { return }
            completion(error.map { .failure($0) } ?? .success(committed))
        }
    }

    /// Calls `complete` once the leadership is confirmed and `committed` has caught up, or with an error if it has
    /// ended.
    func confirmLeadership(_ complete: @escaping (Failure?) -> Void) {
        guard let leadership, let log = log() else { return complete(notController()) }
        leadership.lastReadID += 1
        let id = leadership.lastReadID
        leadership.unconfirmedReads[id] = complete
        log.read { [weak self] result in
            // The read has already failed if the leadership ended meanwhile.
            guard let self, let complete = leadership.unconfirmedReads.removeValue(forKey: id)
            else {
                return
            }
            guard case .success(let offset) = result else { return complete(notController()) }
            if offset <= committed.nextOffset {
                complete(nil)
            } else {
                leadership.reads.append((offset, complete))
            }
        }
    }

    func completeReads() {
        guard let leadership, !leadership.reads.isEmpty else { return }
        let end = committed.nextOffset
        let due = leadership.reads.filter { $0.offset <= end }
        leadership.reads.removeAll { $0.offset <= end }
        for read in due { read.complete(nil) }
    }

    func failReads(of ended: Leadership) {
        let unconfirmedReads = ended.unconfirmedReads.sorted { $0.key < $1.key }
        let reads = ended.reads
        ended.unconfirmedReads = [:]
        ended.reads = []
        for (_, complete) in unconfirmedReads { complete(notController()) }
        for read in reads { read.complete(notController()) }
    }
}
