import Essentials
import Metadata
import NodeCore
import Quorum

/// Metadata inspection: the image as a tree, and the log record by record.
extension AdminService {
    private static let maxDumpedRecords = 10_000
    private static let defaultDumpedRecords = 1_000

    /// Responds with the node of the metadata tree at the absolute `path`.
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

    /// Responds with log records from `offset`, or from the log start; `maxRecords` is 0 for the default.
    func dumpMetadata(
        from offset: Offset?, maxRecords: Int, _ call: ServiceCall<QuorumLogPage>
    ) {
        let count =
            maxRecords > 0 ? min(maxRecords, Self.maxDumpedRecords) : Self.defaultDumpedRecords
        read(call) { [self] _ throws(Failure) in try readPage(from: offset, maxRecords: count) }
    }

    /// Reads committed records, on the control loop.
    func readPage(from offset: Offset?, maxRecords: Int) throws(Failure) -> QuorumLogPage {
        do throws(QuorumError) {
            return try quorum.readLog(from: offset, maxRecords: maxRecords)
        } catch {
            throw Failure(error.code, "\(error)")
        }
    }
}

struct MetadataExcerpt: Sendable {
    var path: String
    var node: MetadataNode
    /// The exclusive end offset of the image.
    var offset: Offset
}
