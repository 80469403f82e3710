import Essentials
import Raft
import Storage

/// The snapshot state of one session.
struct SnapshotState {
    /// The newest complete snapshot.
    private(set) var newest: SnapshotID?
    /// Its cached size.
    var newestBytes: Int?
    /// The log bytes delivered since the last snapshot.
    var bytesSinceLast = 0
    /// When the last snapshot was taken or attempted.
    var lastTime: MonotonicTime
    /// The end of the backoff after a failed snapshot.
    var notBefore: MonotonicTime?
    /// The pending log start offset, applied once the log is durable up to it.
    var logStart: Offset?
    var download = SnapshotTransfer.none
    /// The open files of the snapshots being served.
    var servedFiles: [ServedSnapshot] = []

    init(newest: SnapshotID?, now: MonotonicTime) {
        self.newest = newest
        lastTime = now
    }

    mutating func setNewest(_ id: SnapshotID, bytes: Int) {
        newest = id
        newestBytes = bytes
    }
}

/// The state of a snapshot download.
enum SnapshotTransfer {
    case none
    case receiving(PartialSnapshot)
    /// Fully received and being verified; `isWanted` is false if the state machine has since discarded it.
    case verifying(SnapshotID, bytes: Int, isWanted: Bool)

    var isBeingVerified: Bool {
        if case .verifying = self { true } else { false }
    }
}

/// The received part of a snapshot.
struct PartialSnapshot {
    let id: SnapshotID
    let path: String
    let file: any File
    /// The number of bytes written.
    var position: Int64 = 0
}

struct ServedSnapshot {
    let id: SnapshotID
    let file: any File
    let size: Int
}
