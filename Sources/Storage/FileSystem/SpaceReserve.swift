/// A preallocated file that is released on a full disk, so that checkpoints, deletions and restarts still work.
///
/// Every call blocks on the disk.
package struct SpaceReserve: Sendable {
    package static let fileName = ".reserve"

    /// The size of the reserve, and the thresholds for a full disk.
    package struct Limits: Sendable, Hashable {
        /// The size of the file: 1/64 of the disk, at most 16 MiB.
        package let reserve: Int
        /// The disk is full with less free space than this, besides the reserve.
        package let minFree: Int
        /// The free space, without a reserve, at which the disk is no longer full; the margin prevents flapping.
        package let resumeFree: Int

        package init(total: Int) {
            reserve = min(16 << 20, total / 64)
            minFree = reserve / 2
            resumeFree = reserve + min(64 << 20, total / 32)
        }
    }

    private let directory: String
    private let fileSystem: any FileSystem
    private var path: String { "\(directory)/\(Self.fileName)" }

    package init(in directory: LogDirectory) {
        self.directory = directory.path
        fileSystem = directory.fileSystem
    }

    /// Returns whether the disk has enough free space for appends, and releases the reserve if not.
    ///
    /// A full disk recovers only once the reserve can be recreated, because reported free space ignores quotas.
    ///
    /// - Parameter wasFull: whether the previous check returned false.
    /// - Throws: if the free space cannot be determined.
    package func hasFreeSpace(wasFull: Bool) throws(FileError) -> Bool {
        if wasFull { try fileSystem.remove(path) }
        guard let space = try fileSystem.space(at: directory) else {
            if !wasFull { return true }
            return try createReserve(1 << 20)
        }
        let limits = Limits(total: space.total)
        if !wasFull, let size = try fileSystem.size(of: path) {
            if size > limits.reserve {
                // It was created on a larger disk, and releasing it would make this one look healthy.
                try fileSystem.remove(path)
                return try hasFreeSpace(wasFull: false)
            }
            if space.free >= limits.minFree { return true }
            try fileSystem.remove(path)
            return false
        }
        let needed = wasFull ? limits.resumeFree : limits.reserve + limits.minFree
        guard space.free >= needed else { return false }
        return try createReserve(limits.reserve)
    }

    private func createReserve(_ size: Int) throws(FileError) -> Bool {
        do throws(FileError) {
            try fileSystem.open(path, .create).allocate(size)
            return true
        } catch {
            try? fileSystem.remove(path)
            guard error.isOutOfSpace else { throw error }
            return false
        }
    }
}
