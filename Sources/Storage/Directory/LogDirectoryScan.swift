package import Essentials
import Glibc

/// A broker's configured log directories, classified as usable or not by their `meta.properties`.
package struct LogDirectoryScan: Sendable {
    package struct Usable: Sendable {
        package var path: String
        package var properties: MetaProperties
    }

    /// A directory whose disk is probably broken or not mounted.
    package struct Unusable: Sendable {
        package var path: String
        package var reason: String
        /// `nil` if it could not be read.
        package var directoryID: DirectoryID?

        package init(path: String, reason: String, directoryID: DirectoryID? = nil) {
            self.path = path
            self.reason = reason
            self.directoryID = directoryID
        }
    }

    package private(set) var usable: [Usable] = []
    package private(set) var unusable: [Unusable] = []

    /// Checks the directories; an unformatted one counts as not mounted, and nothing is created in it.
    ///
    /// - Parameters:
    ///   - required: the directory with the metadata log.
    ///   - checksWriting: whether to test each directory with a write.
    /// - Throws: if a directory belongs to another node or cluster, or if `required` or all directories are unusable.
    package init(
        of directories: [String], required: String, nodeID: NodeID, clusterID: String? = nil,
        checksWriting: Bool = false
    ) throws(MetaPropertiesError) {
        var clusterID = clusterID
        var first: MetaPropertiesError?
        for directory in directories {
            var properties: MetaProperties?
            do throws(MetaPropertiesError) {
                let found = try MetaProperties.check(
                    directory, nodeID: nodeID, clusterID: clusterID)
                clusterID = found.clusterID
                properties = found
                // Retry once, because a directory that is excluded now stays excluded until the next start.
                if checksWriting, (try? MetaProperties.verifyWritable(directory)) == nil {
                    try MetaProperties.verifyWritable(directory)
                }
                usable.append(Usable(path: directory, properties: found))
            } catch {
                guard error.mayBeDiskFault, directory != required else { throw error }
                first = first ?? error
                unusable.append(
                    Unusable(
                        path: directory, reason: "\(error)",
                        directoryID: properties?.directoryID))
            }
        }
        if usable.isEmpty, let first { throw first }
    }
}

extension MetaPropertiesError {
    /// Whether a broken or unmounted disk can cause this error.
    fileprivate var mayBeDiskFault: Bool {
        switch self {
        case .notFormatted, .lost, .corrupt: true
        case .failed(_, _, let code): FileError.isDiskFault(code)
        case .otherCluster, .otherNode, .otherVersion, .writtenByKafka: false
        }
    }
}

extension FileError {
    /// Whether the error is specific to one disk, and not a full disk or an exhausted system resource.
    package var isDiskFault: Bool { Self.isDiskFault(code) }

    static func isDiskFault(_ code: Int32) -> Bool {
        switch code {
        case EIO, ENOENT, ENOTDIR, EACCES, EPERM, EROFS, ENODEV, ENXIO, ESTALE, ENOTCONN, ELOOP,
            EISDIR, EUCLEAN, ETIMEDOUT, EREMOTEIO:
            true
        default: false
        }
    }
}
