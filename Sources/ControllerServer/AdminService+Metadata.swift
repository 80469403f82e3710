import Essentials
import Metadata
import NodeCore
import Quorum

/// A look at the metadata itself: the image as a tree, the log record by record.
extension AdminService {
    /// Records in one answer, at most and if the caller does not say.
    private static let maxDumpedRecords = 10_000
    private static let defaultDumpedRecords = 1_000

    /// Answers with what the image holds at `path`, which begins with a slash.
    func showMetadata(at path: String, _ call: ServiceCall<MetadataExcerpt>) {
        read(call) { image throws(Failure) in
            do throws(MetadataPathError) {
                return MetadataExcerpt(
                    path: path, node: try MetadataTree(image).node(at: path),
                    offset: image.nextOffset)
            } catch {
                throw Failure(.resourceNotFound, error.message)
            }
        }
    }

    /// Answers with a part of the log.
    ///
    /// - Parameters:
    ///   - offset: the first record; `nil` for the start of the log.
    ///   - maxRecords: 0 leaves it to this controller.
    func dumpMetadata(
        from offset: Offset?, maxRecords: Int, _ call: ServiceCall<QuorumLogPage>
    ) {
        let count =
            maxRecords > 0 ? min(maxRecords, Self.maxDumpedRecords) : Self.defaultDumpedRecords
        read(call) { [self] _ throws(Failure) in try readPage(from: offset, maxRecords: count) }
    }

    /// Reads committed records; on the control loop.
    func readPage(from offset: Offset?, maxRecords: Int) throws(Failure) -> QuorumLogPage {
        do throws(QuorumError) {
            return try quorum.readLog(from: offset, maxRecords: maxRecords)
        } catch {
            throw Failure(error.code, "\(error)")
        }
    }
}

/// One place in the tree of the metadata.
struct MetadataExcerpt: Sendable {
    var path: String
    var node: MetadataNode
    /// The end, exclusive, of the records that the tree is made of.
    var offset: Offset
}
