import Essentials

/// Ids for producers that number their batches, from the blocks that the active controller gives to this
/// broker.
package actor ProducerIDs {
    private let allocate: @Sendable () async throws -> Range<Int64>
    private var block: Range<Int64> = 0..<0
    /// What every caller waits for that found the block empty.
    private var allocation: Task<Range<Int64>, any Error>?

    /// - Parameter allocate: gets ids that nobody else ever gets.
    package init(allocate: @escaping @Sendable () async throws -> Range<Int64>) {
        self.allocate = allocate
    }

    /// An id that was never given out before.
    func next() async throws -> Int64 {
        while block.isEmpty {
            let allocation = self.allocation ?? Task { [allocate] in try await allocate() }
            self.allocation = allocation
            let result = await allocation.result
            // Several tasks wait for one allocation; the first to resume stores the block for all of them.
            guard self.allocation == allocation else { continue }
            self.allocation = nil
            do {
                block = try result.get()
            } catch let error as Failure where error.code == .staleBrokerEpoch {
                // The broker has only started. A producer that took this for final would send without numbers.
                throw Failure(
                    .coordinatorLoadInProgress,
                    "this broker has yet to be registered by a controller; try again in a moment")
            }
            guard !block.isEmpty else {
                throw Failure(.unknownServerError, "the controller gave an empty block of ids")
            }
        }
        defer { block = block.dropFirst() }
        return block.lowerBound
    }
}
