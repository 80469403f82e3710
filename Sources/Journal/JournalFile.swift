import Essentials
import NIOCore
import Storage

/// The journal's file in a log directory; every call blocks.
struct JournalFile: Sendable {
    static let name = ".journal"

    let directory: String
    let fileSystem: any FileSystem
    var path: String { "\(directory)/\(Self.name)" }

    init(in directory: LogDirectory) {
        self.directory = directory.path
        fileSystem = directory.fileSystem
    }

    /// Returns a new descriptor.
    ///
    /// The kernel reports a write error once per descriptor, so threads must not share one.
    func open() throws(FileError) -> any File { try fileSystem.open(path, .readWrite) }

    /// Returns `nil` if both copies are corrupt.
    static func header(of file: any File) throws(FileError) -> JournalHeader? {
        var bytes = [UInt8](repeating: 0, count: JournalHeader.ringOffset)
        _ = try file.read(intoArray: &bytes, at: 0)
        return JournalHeader.newest(in: bytes)
    }

    /// Returns the valid frames that are not obsolete, in order.
    static func liveFrames(
        in file: any File, header: JournalHeader
    ) throws(FileError) -> [(frame: JournalFrame, entries: [JournalFrame.Entry])] {
        var ring = ByteBuffer()
        let size = min(header.capacity, max(0, try file.size() - JournalHeader.ringOffset))
        try ring.write(from: file, at: JournalHeader.ringOffset, count: size)
        var frames: [(frame: JournalFrame, entries: [JournalFrame.Entry])] = []
        while ring.readableBytes > 0 {
            let found = JournalFrame.decode(
                ring, at: JournalHeader.ringOffset + ring.readerIndex, of: header)
            if let found { frames.append(found) }
            let step = JournalFrame.padded(found?.frame.length ?? 1)
            ring.moveReaderIndex(forwardBy: min(step, ring.readableBytes))
        }
        return frames.sorted { $0.frame.position < $1.frame.position }
    }

    /// Replays the file if it exists, and returns its header unless that is missing or corrupt.
    func replay(in logs: LogDirectory) throws(FileError) -> (JournalHeader?, JournalReplay) {
        guard try fileSystem.size(of: path) != nil else { return (nil, JournalReplay()) }
        // A clean shutdown leaves no live frames. If there are any, a release without a journal has run since.
        guard !logs.wasCleanShutdown else { return (try? Self.header(of: open()), JournalReplay()) }
        let file = try open()
        guard let header = try Self.header(of: file) else {
            return (nil, JournalReplay(corruption: "its header is corrupt"))
        }
        do throws(FileError) {
            return (header, try JournalReplay(of: file, header: header, in: logs))
        } catch {
            guard error.isOutOfSpace, !error.isFailedSync else { throw error }
            try fileSystem.remove("\(directory)/\(SpaceReserve.fileName)")
            return (header, try JournalReplay(of: file, header: header, in: logs))
        }
    }

    /// Durably makes all frames obsolete, and returns the new header; `nil` if the disk has no space for a journal.
    func reset(from old: JournalHeader?, capacity: Int) throws(FileError) -> JournalHeader? {
        do throws(FileError) {
            if var header = old, header.capacity == capacity {
                header.start += capacity
                try write(header, to: open())
                return header
            }
            let header = JournalHeader(
                salt: .random(in: 1...UInt64.max), capacity: capacity, start: 0)
            try fileSystem.replaceFile(
                Self.name, in: directory, with: header.encoded + header.encoded)
            return header
        } catch {
            guard error.isOutOfSpace, !error.isFailedSync else { throw error }
            try remove()
            return nil
        }
    }

    /// Durably writes both copies of the header, one after the other.
    ///
    /// If only one were current and became corrupt, the other would revive obsolete frames.
    func write(_ header: JournalHeader, to file: any File) throws(FileError) {
        for slot in JournalHeader.slots {
            try file.write(array: header.encoded, at: slot)
            try file.syncData()
        }
    }

    func remove() throws(FileError) {
        try fileSystem.remove(path)
        try fileSystem.syncDirectory(directory)
    }
}
