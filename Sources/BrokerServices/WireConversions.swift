package import DataProtos
import Replicas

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
    /// Treats an unknown value from a later release as acks=all.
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
