import NIOCore
import Records
import Storage

/// A flush that the journal can satisfy.
struct JournalFlush {
    let ticket: FlushTicket
    let append: FlushTicket.Append
    let completion: LogFlusher.Completion

    var entryBytes: Int {
        JournalFrame.entryBytes(folder: append.folder, batchBytes: append.range.count)
    }
}

/// Builds frames and writes them to the journal's file; one thread at a time may use it.
struct JournalWriter {
    private var buffer = ByteBuffer()
    private var fileSize: Int

    /// The file is extended with zeros for this many more frames.
    ///
    /// A sync that changes no file size takes about half the time, but a long extension delays the frame that pays for it.
    private static let growthFrames = 7
    private static let maxGrowthBytes = 256 << 10
    private static let zeros = [UInt8](repeating: 0, count: JournalHeader.blockBytes)

    init(fileSize: Int) {
        self.fileSize = JournalFrame.padded(fileSize)
    }

    /// Writes a frame, without syncing it.
    ///
    /// - Returns: false if the disk is full, or a segment did not return its batches; the segments must then be
    ///   synced instead, which reports their errors.
    mutating func write(
        _ frame: JournalFrame, of flushes: [JournalFlush], to file: any File, header: JournalHeader
    ) throws(FileError) -> Bool {
        JournalFrame.begin(in: &buffer)
        for flush in flushes {
            guard add(flush.append, cached: flush.ticket.cachedBatches) else { return false }
        }
        frame.finish(in: &buffer, salt: header.salt)
        let offset = header.fileOffset(of: frame.position)
        do throws(FileError) {
            try grow(file, to: offset + buffer.readableBytes, header: header)
            try buffer.write(to: file, at: offset)
            return true
        } catch {
            guard error.isOutOfSpace else { throw error }
            return false
        }
    }

    /// Copies appended batches from memory or else from their segment, and returns whether they are valid.
    private mutating func add(_ append: FlushTicket.Append, cached: ByteBuffer?) -> Bool {
        JournalFrame.beginEntry(
            folder: append.folder, segment: append.segment, range: append.range, in: &buffer)
        if let cached {
            buffer.writeImmutableBuffer(cached)
            return true
        }
        let (start, count) = (buffer.writerIndex, append.range.count)
        // After a failed writeback, the kernel may have dropped the page and return what is on the disk.
        guard
            (try? buffer.write(from: append.file, at: append.range.lowerBound, count: count))
                != nil,
            let batches = buffer.getSlice(at: start, length: count)
        else { return false }
        return (try? RecordBatches.headers(of: batches)) != nil
    }

    private mutating func grow(
        _ file: any File, to size: Int, header: JournalHeader
    ) throws(FileError) {
        guard size > fileSize else { return }
        let growth = min(buffer.readableBytes * Self.growthFrames, Self.maxGrowthBytes)
        let target = min(size + growth, JournalHeader.ringOffset + header.capacity)
        // Block by block: a larger write gets a large folio, all of which every small frame would write back.
        while fileSize < target {
            try file.write(array: Self.zeros, at: fileSize)
            fileSize += Self.zeros.count
        }
    }
}
