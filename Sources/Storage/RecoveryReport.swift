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

/// What opening a log found, and did.
package struct RecoveryReport: Sendable, Hashable {
    package enum Outcome: Sendable, Hashable {
        /// The log was closed in order, and taken as it is.
        case trusted
        /// All from the recovery point on was checked; a torn tail of so many bytes was cut off.
        case recovered(truncatedBytes: Int)
        /// Something is wrong below what was known to be there. Nothing was cut off; the log serves
        /// what is below `at`, and takes nothing until its owner truncates it.
        case damaged(at: Offset, LogError)
    }

    package var outcome = Outcome.trusted
    /// Whether the damage is that the log ends too early, and there is nothing behind its end.
    package var lacksOnlyItsEnd = false
    /// The bytes that were read and whose checksums were compared.
    package var checkedBytes = 0
    /// Leftovers of interrupted work, which were removed.
    package var removedFiles: [String] = []
    /// Whether the leader epochs had to be collected from batches, since their file does not tell them all.
    package var rebuiltEpochs = false
    /// From where on batches were read to find out about producers; `nil` if there was no need to.
    package var producersReplayedFrom: Offset?

    package var isDamaged: Bool {
        if case .damaged = outcome { true } else { false }
    }

    /// The failed read at which the log ends, if that is all that is known to be wrong with it.
    package var readError: LogError? {
        if case .damaged(_, let error) = outcome, error.isUnreadable { error } else { nil }
    }
}
