package import Essentials
import HashTreeCollections
import Metadata

/// A range of producer ids reserved for one broker.
package struct ProducerIDBlock: Equatable, Sendable {
    package var first: Int64
    package var count: Int32

    package static let size: Int32 = 1000

    package init(first: Int64, count: Int32) {
        self.first = first
        self.count = count
    }
}

extension ControllerState {
    /// Allocates the next block of producer ids to a broker (KIP-730).
    package func allocateProducerIDs(
        broker id: NodeID, epoch: BrokerEpoch
    ) throws(Failure) -> ControllerResult<ProducerIDBlock> {
        guard let broker = image.brokers[id], broker.epoch == epoch else {
            throw Failure(
                .staleBrokerEpoch, "broker \(id) is not registered with epoch \(epoch)")
        }
        let first = image.nextProducerID
        let (next, overflow) = first.addingReportingOverflow(Int64(ProducerIDBlock.size))
        guard !overflow else {
            throw Failure(.unknownServerError, "the producer ids are exhausted")
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        // C14: no block is issued twice, because the reply waits until this record is committed.
        builder.append(.producerIDs(broker: id, epoch: epoch, next: next))
        return builder.result(ProducerIDBlock(first: first, count: ProducerIDBlock.size))
    }
}
