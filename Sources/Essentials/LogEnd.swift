/// The end of a replica's log, ordered by last leader epoch and then by offset.
///
/// The greater of two logs has at least as many committed records.
package struct LogEnd: Equatable, Comparable, Sendable {
    /// The epoch of the last record; `none` for an empty log.
    package var epoch: LeaderEpoch
    package var offset: Offset

    package init(epoch: LeaderEpoch, offset: Offset) {
        self.epoch = epoch
        self.offset = offset
    }

    package static func < (left: LogEnd, right: LogEnd) -> Bool {
        (left.epoch, left.offset) < (right.epoch, right.offset)
    }
}
