import Essentials
import HTTP2
import NIOCore
import Network

/// Memory accounting of a call (X1: a request is admitted before its memory is allocated).
extension ServerCall {
    /// The bytes that a call has taken from its connection's account.
    struct HeldMemory {
        /// The header fields and the state of the call, until its stream is closed.
        var headers = 0
        /// The message that is arriving or being served.
        var body = 0
        var decoded = 0
        /// The connection counts `body` among its complete requests.
        var isComplete = false
        var isProduce = false
        /// While a large message arrives: when it last made progress, and the call's `receivedBytes` then.
        var progress: (time: NIODeadline, bytes: Int)?
    }

    /// The state of a call and its stream, with a small response.
    private static let overheadBytes = 2 << 10
    private static let smallResponseBytes = 512
    /// The memory overhead of a queued message.
    private static let messageOverheadBytes = 256
    /// Smaller messages are not checked for stalls.
    private static let largeBodyBytes = 16 << 10

    /// Counts `bytes` more against the memory budget until the call ends.
    ///
    /// - Returns: `false` if there is no memory, and the request has to be refused with a retriable error.
    package func charge(_ bytes: Int) -> Bool {
        guard !isClosed, connection.memory.charge(bytes, to: pool) else { return false }
        heldMemory.decoded += bytes
        return true
    }

    /// Records that the call waits for disks or replicas, so that its client does not count as stalled.
    package func markAsProduce() {
        guard !isClosed, !heldMemory.isProduce else { return }
        heldMemory.isProduce = true
        connection.memory.beginWrite()
    }

    func admitHeaders() -> Bool {
        guard stream.retainsCall else { return true }
        let bytes = Self.overheadBytes + stream.headers.listBytes
        guard connection.memory.admit(bytes, to: pool) else { return false }
        heldMemory.headers = bytes
        return true
    }

    func releaseHeaders() {
        connection.memory.release(heldMemory.headers, to: pool)
        heldMemory.headers = 0
    }

    func admitBody(_ bytes: Int) -> Bool {
        guard connection.memory.admit(bytes, to: pool) else { return false }
        heldMemory.body += bytes
        if heldMemory.progress == nil, heldMemory.body > Self.largeBodyBytes, pool == .requests {
            heldMemory.progress = (eventLoop.now, receivedBytes)
            connection.scheduleLargeBodyCheck()
        }
        return true
    }

    /// Fails the call if its message arrives too slowly while others need the memory.
    ///
    /// - Parameter isBackpressured: the server withholds flow-control window while earlier writes wait for disks or
    ///   replicas.
    func failIfStalled(isBackpressured: Bool) {
        guard !isClosed, let progress = heldMemory.progress else { return }
        if isBackpressured
            || receivedBytes - progress.bytes >= heldMemory.body / MemoryBudget.minProgressDivisor
        {
            heldMemory.progress = (eventLoop.now, receivedBytes)
        } else if eventLoop.now >= progress.time + TimeAmount(MemoryBudget.stallTime),
            connection.memory.isUnderPressure
        {
            fail(.memoryExhausted)
            stream.reset(.cancel)
        }
    }

    func completeBody() {
        (heldMemory.isComplete, heldMemory.progress) = (true, nil)
        connection.adjustCompleteRequestBytes(by: heldMemory.body)
    }

    /// Frees the message, and the memory charged for decoding beyond `decoded` bytes.
    func releaseBody(keepingDecoded decoded: Int = .max) {
        let old = heldMemory
        request = ByteBuffer()
        heldMemory.progress = nil
        (heldMemory.body, heldMemory.decoded, heldMemory.isComplete) = (
            0, min(old.decoded, decoded), false
        )
        connection.memory.release(old.body + old.decoded - heldMemory.decoded, to: pool)
        if old.isComplete { connection.adjustCompleteRequestBytes(by: -old.body) }
    }

    /// Frees the request of a closed call, whose stream may stay open for as long as the client does not read.
    func releaseRequest() {
        if heldMemory.progress != nil { connection.memory.recordAbandonedRequest() }
        assembler = MessageFraming.Assembler()
        discardDeferredBody()
        releaseBody(keepingDecoded: 0)
        if heldMemory.isProduce { connection.memory.endWrite() }
    }

    /// Returns a reservation that covers a response message until it is sent.
    ///
    /// - Parameter existing: the reservation made before its records were read.
    func reserveResponse(for buffers: [ByteBuffer], _ existing: MemoryBudget.Reservation? = nil)
        -> MemoryBudget
        .Reservation?
    {
        let bytes = buffers.reduce(Self.messageOverheadBytes) { $0 + $1.readableBytes }
        if let existing {
            // Transcoded records may have grown.
            if bytes > existing.byteCount { existing.resize(to: bytes) }
            return existing
        }
        guard pool != .nodes, route?.isStreaming == true || bytes > Self.smallResponseBytes else {
            return nil
        }
        return connection.memory.forceReserve(response: bytes)
    }
}
