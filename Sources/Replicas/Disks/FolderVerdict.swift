import Metadata

/// What is done with the log in a folder that no replica uses.
///
/// Records are only destroyed by what is known, never by what is missing: a log goes if it says itself that it
/// is of a topic that was deleted, or if there is nothing in it.
enum FolderVerdict: Equatable {
    case keep
    case delete
    case setAside

    /// - Parameters:
    ///   - fate: `nil` when nobody can tell whose log it is.
    ///   - isCertain: whether the log itself says whose it is; what was noted of the folder may be of an earlier
    ///     log in it.
    ///   - isEmpty: whether the log has no records at all; only looked at where that decides.
    init(fate: LogFate?, isCertain: Bool, isEmpty: @autoclosure () -> Bool) {
        switch fate {
        case .assigned?: self = .keep
        case .deleted?: self = isCertain || isEmpty() ? .delete : .setAside
        case .unknown?: self = .setAside
        // A power failure left the folder before it could hold anything.
        case nil: self = isEmpty() ? .delete : .setAside
        }
    }
}
