package import Essentials

/// How a log is recovered when it is opened.
package struct RecoveryOptions: Sendable {
    /// Whether a failed read fails the opening, so that the caller can retry it.
    ///
    /// Otherwise the log is opened up to the first unreadable batch; see `RecoveryReport.readError`.
    package var failsIfUnreadable: Bool
    /// What this process knew of the log when its directory failed.
    package var abandoned: AbandonedLog?

    package init(failsIfUnreadable: Bool = false, abandoned: AbandonedLog? = nil) {
        self.failsIfUnreadable = failsIfUnreadable
        self.abandoned = abandoned
    }
}

/// The result of opening a log.
package struct RecoveryReport: Sendable, Hashable {
    package enum Outcome: Sendable, Hashable {
        /// The log was closed cleanly and needed no recovery.
        case trusted
        /// The log was checked from the recovery point on, and any torn tail was truncated.
        case recovered(truncatedBytes: Int)
        /// The log is corrupt from `at` on; it serves the records below, and rejects appends until it is truncated.
        case corrupt(at: Offset, LogError)
    }

    package var outcome = Outcome.trusted
    /// Whether the only corruption is that the log ends too early.
    package var isOnlyTailMissing = false
    /// The number of bytes whose checksums were verified.
    package var checkedBytes = 0
    /// Leftovers of interrupted work, which were removed.
    package var removedFiles: [String] = []
    /// Whether the epoch file was incomplete, so that epochs were derived from batches.
    package var rebuiltEpochs = false
    /// The offset from which batches were replayed for producer state; `nil` if none were.
    package var producersReplayedFrom: Offset?

    package var isCorrupt: Bool {
        if case .corrupt = outcome { true } else { false }
    }

    /// The failed read at which the log ends, if that is all that is known to be wrong with it.
    package var readError: LogError? {
        if case .corrupt(_, let error) = outcome, error.isUnreadable { error } else { nil }
    }
}
