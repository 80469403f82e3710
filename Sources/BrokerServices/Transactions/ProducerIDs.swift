import Essentials

/// Issues producer ids from the blocks that the active controller allocates to this broker.
package actor ProducerIDs {
    private let allocate: @Sendable () async throws -> Range<Int64>
    private var block: Range<Int64> = 0..<0
    /// The allocation in flight, shared by all callers that found the block empty.
    private var allocation: Task<Range<Int64>, any Error>?

    /// `allocate` returns a block that is never issued again (C14).
    package init(allocate: @escaping @Sendable () async throws -> Range<Int64>) {
        self.allocate = allocate
    }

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
                // The broker has just started. After a fatal error, a producer would disable idempotence.
                throw Failure(
                    .coordinatorLoadInProgress,
                    "this broker is not registered with the controller yet; retry shortly")
            }
            guard !block.isEmpty else {
                throw Failure(.unknownServerError, "the controller allocated no producer ids")
            }
        }
        defer { block = block.dropFirst() }
        return block.lowerBound
    }
}
