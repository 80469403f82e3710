/// Assigns positions to frames, and tracks which part of the ring is in use; without I/O.
struct JournalRing {
    private(set) var header: JournalHeader
    /// The end of the last frame that was placed.
    private(set) var end: Int
    /// The end of the last frame that was written.
    private var writtenEnd: Int
    /// The end of the last frame that is durable together with all before it.
    private var durableEnd: Int

    init(_ header: JournalHeader) {
        self.header = header
        (end, writtenEnd, durableEnd) = (header.start, header.start, header.start)
    }

    /// The size of the largest frame; several must fit, so that writes continue during a checkpoint.
    var maxFrameBytes: Int { min(JournalFrame.maxBytes, header.capacity / 4) }

    /// Reserves space for a frame; returns `nil` if that would overwrite one that a replay still needs (S21).
    mutating func place(length: Int) -> JournalFrame? {
        let size = JournalFrame.padded(length)
        // A frame does not wrap around.
        let rest = header.capacity - end % header.capacity
        let position = size <= rest ? end : end + rest
        guard position + size <= header.start + header.capacity else { return nil }
        end = position + size
        return JournalFrame(
            position: position, previousEnd: writtenEnd, durableEnd: durableEnd, length: length)
    }

    mutating func markWritten(_ frame: JournalFrame) { writtenEnd = frame.end }

    mutating func markDurable(_ frame: JournalFrame) { durableEnd = frame.end }

    /// Frees the frames before `start`, once the header in the file says that they are obsolete.
    mutating func advanceStart(to start: Int) { header.start = start }

    /// Returns the first position at which a frame that was once durable is missing, if any is.
    ///
    /// S20: a torn write leaves a gap too, but no later frame says that it was durable.
    /// - Parameter frames: the valid frames, in order.
    static func firstCorruption(in frames: [JournalFrame], from start: Int) -> Int? {
        if BrokenRule.corruptFrameTakenForTorn.isBroken { return nil }
        var intactEnd = start
        for frame in frames {
            guard frame.previousEnd <= intactEnd else { break }
            intactEnd = frame.end
        }
        return frames.contains { $0.durableEnd > intactEnd } ? intactEnd : nil
    }
}
