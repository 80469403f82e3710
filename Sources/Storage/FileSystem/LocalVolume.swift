import Glibc

// Swift's Glibc module omits these Linux calls.
@_silgen_name("syncfs")
private func syncfs(_ descriptor: Int32) -> Int32
/// `status` must hold a `struct statfs`, 120 bytes on 64-bit systems.
@_silgen_name("fstatfs")
private func fstatfs(_ descriptor: Int32, _ status: UnsafeMutablePointer<Int>) -> Int32

/// A local file system, held through an open directory on which the kernel reports all later writeback errors.
package final class LocalVolume: Volume {
    private let descriptor: Int32
    private let path: String
    private let device: dev_t

    /// - Returns: `nil` unless the kernel and the file system are known to report errors.
    package init?(of directory: String) throws(FileError) {
        let descriptor = Glibc.open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { throw FileError(.open, directory, code: errno) }
        var status = stat()
        // The first field is the file system type.
        var kind = [Int](repeating: 0, count: 64)
        guard fstatfs(descriptor, &kind) == 0, Self.fileSystems.contains(kind[0]),
            Self.reportsErrors(release: Self.release, isExt: kind[0] == Self.ext4),
            fstat(descriptor, &status) == 0
        else {
            close(descriptor)
            return nil
        }
        self.descriptor = descriptor
        path = directory
        device = status.st_dev
    }

    deinit {
        close(descriptor)
    }

    package func sync() throws(FileError) {
        // Even EINTR is a failure, because a retry would not report the same error again.
        guard syncfs(descriptor) == 0 else {
            throw FileError(.syncFileSystem, path, code: errno)
        }
        // Without a journal, ext4 flushes the disk cache before it writes file metadata. Syncing the directory flushes
        // it again, and reports a failed journal write on any file system.
        guard fsync(descriptor) == 0 else {
            throw FileError(.syncFileSystem, path, code: errno)
        }
    }

    package func contains(_ directory: String) -> Bool {
        var status = stat()
        return stat(directory, &status) == 0 && status.st_dev == device
    }

    /// The magic numbers of ext2 to ext4, XFS and Btrfs.
    ///
    /// Others may not propagate errors from the underlying file system (overlayfs), or not sync it at all (FUSE).
    private static let fileSystems: Set<Int> = [ext4, 0x5846_5342, 0x9123_683e]
    /// Shared with ext2 and ext3.
    private static let ext4 = 0xef53

    private static let release: String = {
        var name = utsname()
        guard uname(&name) == 0 else { return "" }
        return withUnsafeBytes(of: &name.release) { bytes in
            String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
        }
    }()

    /// Whether `syncfs` reports errors on this kernel release.
    ///
    /// It reports writeback errors since Linux 5.8, and the file system's own errors since 5.17. On ext2 to ext4 the
    /// directory sync reports those that matter.
    package static func reportsErrors(release: String, isExt: Bool) -> Bool {
        let numbers = release.split { !$0.isNumber }.prefix(2).compactMap { Int($0) }
        guard numbers.count == 2 else { return false }
        return (numbers[0], numbers[1]) >= (5, isExt ? 8 : 17)
    }
}
