/// A file system that can be synced as a whole.
///
/// A failure names no file, so nothing on the volume can be trusted afterwards.
package protocol Volume: AnyObject, Sendable {
    /// Makes all written data and directory changes on the volume durable.
    ///
    /// Call it from one thread at a time, because an error is reported only once.
    /// - Throws: also if any write by any process has failed since the volume was opened.
    func sync() throws(FileError)
    /// Whether `directory` is on this volume.
    func contains(_ directory: String) -> Bool
}

extension FileSystem {
    package func volume(of directory: String) throws(FileError) -> (any Volume)? { nil }
}
