/// The state of the log in a folder, as known to this process.
///
/// ```
/// cleanShutdown, uncleanShutdown ──┐              ┌─▶ closed ─▶ open …
/// movedIn ─────────────────────────┼─▶ open ──────┤
/// unchecked, absent ───────────────┘    │         └─▶ (deleted: the entry is removed)
///                                       └─▶ unchecked, if it could not be opened
/// ```
enum LogPhase: Equatable {
    /// No log is known in the folder, though it may have checkpoints.
    case absent
    /// Closed cleanly by an earlier process and not opened since; with its summary, if still valid.
    case cleanShutdown(ClosedLog?)
    /// Left unclosed by an earlier process and not opened since.
    case uncleanShutdown
    /// Open or opening; the generation changes with each truncation.
    case open(generation: UInt64)
    /// Closed cleanly by this process; checkpoints of the same generation are still valid.
    case closed(generation: UInt64, ClosedLog?)
    /// Moved here from another directory, complete and durable.
    case movedIn
    /// Created or restored by this process, or failed to open; the state of its files is unknown.
    case unchecked

    /// How far the files in a log's folder can be trusted.
    struct Trust: Equatable {
        /// Whether the log was closed cleanly and needs no recovery.
        var isClean: Bool
        /// Whether this process has not written there, so that its sync at startup still covers the folder.
        var isUntouched: Bool
        var closed: ClosedLog?
    }

    var trust: Trust {
        switch self {
        case .cleanShutdown(let closed): Trust(isClean: true, isUntouched: true, closed: closed)
        case .uncleanShutdown: Trust(isClean: false, isUntouched: true)
        // Summaries are for the next process; this one reads the folder again.
        case .closed, .movedIn: Trust(isClean: true, isUntouched: false)
        case .absent, .open, .unchecked: Trust(isClean: false, isUntouched: false)
        }
    }

    /// Whether the log needs recovery when it is next opened.
    var needsRecovery: Bool {
        switch self {
        case .uncleanShutdown, .unchecked: true
        case .absent, .cleanShutdown, .open, .closed, .movedIn: false
        }
    }

    var isOpen: Bool {
        if case .open = self { true } else { false }
    }

    /// The log's summary, for the next process.
    var closed: ClosedLog? {
        switch self {
        case .cleanShutdown(let closed), .closed(_, let closed): closed
        case .absent, .uncleanShutdown, .open, .movedIn, .unchecked: nil
        }
    }

    /// Distinguishes this opening from earlier ones, and from itself before a truncation.
    var generation: UInt64? {
        switch self {
        case .open(let generation), .closed(let generation, _): generation
        case .absent, .cleanShutdown, .uncleanShutdown, .movedIn, .unchecked: nil
        }
    }
}
