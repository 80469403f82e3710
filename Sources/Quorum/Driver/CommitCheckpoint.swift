import Essentials

/// An observer's latest known commit, and the state of its checkpoint on disk.
struct CommitCheckpoint {
    /// `nil` on a new broker.
    private(set) var known: ObservedCommit?
    /// As last written, or being written.
    private var written: ObservedCommit?
    private var isWriting = false
    /// Whether writes are deferred, so that an interrupted start leaves no checkpoint.
    var isDeferred = false

    /// The commit to write; `nil` if the checkpoint is current or deferred.
    var unwritten: ObservedCommit? { known == written || isDeferred ? nil : known }

    /// Whether no checkpoint was ever written.
    var isNew: Bool { written == nil }

    /// Restores the previous process's checkpoint.
    mutating func restore(_ commit: ObservedCommit?) {
        known = commit
        written = commit
    }

    /// Returns whether `commit` is beyond the known one.
    mutating func raise(to commit: ObservedCommit) -> Bool {
        guard commit.endOffset > known?.endOffset ?? 0 else { return false }
        known = commit
        return true
    }

    /// Returns the commit to write now; `nil` if there is none or a write is in progress.
    mutating func beginWriting() -> ObservedCommit? {
        guard !isWriting, let next = unwritten else { return nil }
        isWriting = true
        written = next
        return next
    }

    mutating func endWriting() { isWriting = false }
}
