import Metadata

/// What to do with the log in a folder that no replica uses.
///
/// Deletion needs positive evidence: the log's own metadata file names a deleted topic, or the log is empty.
enum FolderDecision: Equatable {
    case keep
    case delete
    case quarantine

    /// - Parameters:
    ///   - disposition: `nil` if the log's topic id is unknown.
    ///   - isCertain: whether the id is from the log's own file; the checkpoint may describe an earlier log.
    ///   - isEmpty: whether the log has no records; evaluated only if needed.
    init(disposition: LogDisposition?, isCertain: Bool, isEmpty: @autoclosure () -> Bool) {
        switch disposition {
        case .assigned?: self = .keep
        case .deleted?: self = isCertain || isEmpty() ? .delete : .quarantine
        case .unknown?: self = .quarantine
        // A power loss may have interrupted the creation of the folder.
        case nil: self = isEmpty() ? .delete : .quarantine
        }
    }
}
