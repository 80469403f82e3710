/// Why the log of an assigned partition is in no usable log directory, and none has a record of it.
package enum LogAbsence: Equatable, Sendable {
    /// The log was never created, or a power failure removed it before it held any acknowledged record.
    case new
    /// The log is in an offline directory.
    case offline
    /// A log existed and may have had records: its directory is gone, or the replica was removed from this broker in
    /// metadata newer than the current one.
    case lost

    /// - Parameters:
    ///   - wasAssignedBefore: the partition was assigned to this broker when it registered.
    ///   - hasUnusableDirectories: some directories are offline.
    ///   - hasLostDirectories: the controller knows of directories that this broker no longer has.
    ///   - mayMetadataBeOlder: the metadata may be from a backup, and list a log that was deleted since.
    package init(
        wasAssignedBefore: Bool, hasUnusableDirectories: Bool, hasLostDirectories: Bool,
        mayMetadataBeOlder: Bool
    ) {
        self =
            if !wasAssignedBefore {
                .new
            } else if hasUnusableDirectories {
                .offline
            } else {
                hasLostDirectories || mayMetadataBeOlder ? .lost : .new
            }
    }
}
