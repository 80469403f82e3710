package import DataProtos
import Essentials
import Replicas

/// Small values that several requests have in common, to and from their wire form.

extension ReadIsolation {
    package init(_ wire: WireIsolation) {
        self = wire == .readCommitted ? .committed : .uncommitted
    }
}

extension WireIsolation {
    init(_ isolation: ReadIsolation) {
        self =
            switch isolation {
            case .uncommitted: .readUncommitted
            case .committed: .readCommitted
            }
    }
}

extension Acknowledgement {
    /// What a later release may mean by a number that is not known here is asked of all replicas.
    package init(_ wire: WireAcks) {
        self =
            switch wire {
            case .none: .none
            case .leader: .leader
            case .unspecified, .all, .UNRECOGNIZED: .all
            }
    }
}

extension WireAcks {
    init(_ acks: Acknowledgement) {
        self =
            switch acks {
            case .none: .none
            case .leader: .leader
            case .all: .all
            }
    }
}
