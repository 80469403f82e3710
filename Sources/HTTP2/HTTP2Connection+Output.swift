import CNghttp2
import NIOCore

/// The output path, from nghttp2 and the streams to the channel.
extension HTTP2Connection {
    /// Bodies up to this size are copied next to the frame header, which is cheaper than a separate write.
    private static let copyLimit = 2048
    /// The size at which `output` is written to the channel.
    private static let outputLimit = 64 << 10
    /// The bytes that one connection writes before it yields the event loop.
    private static let maxBytesPerIteration = 1 << 20

    /// Sends what is queued, at the end of this read cycle or event-loop tick.
    func setNeedsDrain() {
        // The end of a read cycle, or of a call into nghttp2, drains anyway.
        guard !isInReadCycle, callbackDepth == 0 else { return }
        scheduleDrain()
    }

    /// - Parameter afterOthers: whether other connections are to be served first.
    private func scheduleDrain(afterOthers: Bool = false) {
        guard !isDrainScheduled, !isEnded else { return }
        isDrainScheduled = true
        let body: @Sendable () -> Void = {
            self.isDrainScheduled = false
            self.drain()
        }
        if afterOthers { eventLoop.executeAfterNextPoll(body) } else { eventLoop.execute(body) }
    }

    /// Writes nghttp2's pending frames while the channel is writable.
    func drain() {
        guard let session, let context, callbackDepth == 0 else { return }
        withCallbacks {
            var written = 0
            repeat {
                let before = written
                written += fill(session, context)
                guard written > before else { break }
                context.flush()
            } while !isEnded && context.channel.isWritable && written < Self.maxBytesPerIteration
            if written >= Self.maxBytesPerIteration { scheduleDrain(afterOthers: true) }
        }
        guard let session = self.session else { return }
        if nghttp2_session_want_read(session) == 0 && nghttp2_session_want_write(session) == 0 {
            linger()
        } else {
            reportOverhead()
        }
    }

    /// Reports to a server's delegate the memory that the connection holds above the baseline.
    func reportOverhead() {
        guard role == .server, let session else { return }
        // Frames that a peer does not read queue up in nghttp2, each with a stream that it ends.
        var bytes = nghttp2_session_get_outbound_queue_size(session) << 10
        // nghttp2 buffers a name and a value of up to 64 KiB each, more once they are decompressed.
        if isInHeaderBlock { bytes += 256 << 10 }
        if case .postponed(let rest) = input { bytes += Int(rest.storageCapacity) }
        if output.capacity > 16 << 10 { bytes += output.capacity }
        guard bytes != reportedOverhead else { return }
        let change = bytes - reportedOverhead
        reportedOverhead = bytes
        delegate?.connection(self, overheadChangedBy: change)
    }

    /// Moves frames from nghttp2 to the channel, and returns their size in bytes.
    private func fill(_ session: OpaquePointer, _ context: ChannelHandlerContext) -> Int {
        unflushedBytes = 0
        while !isEnded, context.channel.isWritable {
            var data: UnsafePointer<UInt8>?
            let count = nghttp2_session_mem_send(session, &data)
            guard count > 0, let data else { break }
            append(UnsafeRawBufferPointer(start: data, count: count))
            if output.count >= Self.outputLimit { writeOutput(context) }
        }
        if !isEnded { writeOutput(context) }
        return unflushedBytes
    }

    private func append(_ bytes: UnsafeRawBufferPointer) {
        output.append(bytes)
        unflushedBytes += bytes.count
    }

    private func writeOutput(_ context: ChannelHandlerContext) {
        guard let bytes = output.handOver() else { return }
        context.write(wrapOutboundOut(bytes), promise: nil)
    }

    /// Writes one DATA frame for nghttp2: its header, then `length` bytes of the stream's queue.
    func sendData(
        _ stream: HTTP2Stream, header: UnsafePointer<UInt8>, length: Int
    ) -> nghttp2_error? {
        guard let context, !isEnded else { return NGHTTP2_ERR_CALLBACK_FAILURE }
        guard context.channel.isWritable, unflushedBytes < Self.maxBytesPerIteration else {
            return NGHTTP2_ERR_WOULDBLOCK
        }
        append(UnsafeRawBufferPointer(start: header, count: FrameHeader.size))
        stream.dequeue(length) { head, headCount, body in
            if headCount > 0 {
                withUnsafeBytes(of: head) { bytes in
                    output.append(UnsafeRawBufferPointer(rebasing: bytes[..<headCount]))
                }
            }
            guard let body else { return }
            if body.readableBytes <= Self.copyLimit {
                output.append(body)
            } else {
                writeOutput(context)
                context.write(wrapOutboundOut(body), promise: nil)
            }
        }
        unflushedBytes += length
        if output.count >= Self.outputLimit { writeOutput(context) }
        if stream.isWaitingForWritable, stream.queuedBytes <= settings.maxQueuedBytes / 2 {
            stream.isWaitingForWritable = false
            writableStreams.append(stream)
        }
        return nil
    }

    /// Ends a finished connection, but lets the peer close the socket first.
    ///
    /// Closing first with unread input would send a TCP reset, which can overtake data sent earlier.
    private func linger() {
        guard let context else { return }
        finish(isDraining ? .local : .protocolViolation(lastProtocolError ?? "a protocol error"))
        let channel = context.channel
        let eventLoop = eventLoop
        // The FIN follows all pending data, which a slow peer may take long to read.
        let isSent = context.eventLoop.makePromise(of: Void.self)
        isSent.futureResult.whenComplete { _ in
            _ = eventLoop.scheduleTask(in: .seconds(1)) { channel.close(promise: nil) }
        }
        context.close(mode: .output, promise: isSent)
        let longest = TimeAmount(settings.keepAliveInterval + settings.keepAliveTimeout)
        let timer = eventLoop.scheduleTask(in: longest) { channel.close(promise: nil) }
        channel.closeFuture.whenComplete { _ in timer.cancel() }
    }
}
