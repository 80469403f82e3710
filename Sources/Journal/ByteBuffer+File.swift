import NIOCore
import Storage

extension ByteBuffer {
    /// Appends `count` bytes of `file`, or fewer if it ends before.
    mutating func write(from file: any File, at position: Int, count: Int) throws(FileError) {
        var failure: FileError?
        writeWithUnsafeMutableBytes(minimumWritableBytes: count) { space in
            do throws(FileError) {
                return try file.read(
                    into: UnsafeMutableRawBufferPointer(rebasing: space[..<count]), at: position)
            } catch {
                failure = error
                return 0
            }
        }
        if let failure { throw failure }
    }

    /// Writes the readable bytes to `file`.
    func write(to file: any File, at position: Int) throws(FileError) {
        try withUnsafeReadableBytes { bytes throws(FileError) in try file.write(bytes, at: position)
        }
    }
}
