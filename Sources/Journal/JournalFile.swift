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

    /// Returns a new descriptor. The kernel reports a write error once per descriptor, so threads must not share one.
    func open() throws(FileError) -> any File { try fileSystem.open(path, .readWrite) }

    /// Replays the file if it exists, and returns its header unless that is missing or corrupt.
    func replay(in logs: LogDirectory) throws(FileError) -> (JournalHeader?, JournalReplay) {
        guard try fileSystem.size(of: path) != nil else { return (nil, JournalReplay()) }
        let file = try open()
        var bytes = [UInt8](repeating: 0, count: JournalHeader.ringOffset)
        _ = try file.read(intoArray: &bytes, at: 0)
        let header = JournalHeader.newest(in: bytes)
        // A clean shutdown leaves no live frames. If there are any, a release without a journal has run since.
        guard !logs.wasCleanShutdown else { return (header, JournalReplay()) }
        guard let header else { return (nil, JournalReplay(corruption: "its header is corrupt")) }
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
