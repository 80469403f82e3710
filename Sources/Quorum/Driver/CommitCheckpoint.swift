import Essentials

/// An observer's latest known commit, and the state of its checkpoint on disk.
struct CommitCheckpoint {
    /// `nil` on a new broker.
    private(set) var latest: ObservedCommit?
    /// As last written, or being written.
    private var lastWritten: ObservedCommit?
    private var isWriting = false
    /// Whether writes are deferred, so that an interrupted start leaves no checkpoint.
    var isDeferred = false

    /// The commit to write; `nil` if the checkpoint is current or deferred.
    var pendingWrite: ObservedCommit? { latest == lastWritten || isDeferred ? nil : latest }

    /// Whether no checkpoint was ever written.
    var isNew: Bool { lastWritten == nil }

    /// Restores the previous process's checkpoint.
    mutating func restore(_ commit: ObservedCommit?) {
        latest = commit
        lastWritten = commit
    }

    /// Returns whether `commit` is beyond the known one.
    mutating func raise(to commit: ObservedCommit) -> Bool {
        guard commit.endOffset > latest?.endOffset ?? 0 else { return false }
        latest = commit
        return true
    }

    /// Returns the commit to write now; `nil` if there is none or a write is in progress.
    mutating func beginWriting() -> ObservedCommit? {
        guard !isWriting, let next = pendingWrite else { return nil }
        isWriting = true
        lastWritten = next
        return next
    }

    mutating func endWriting() { isWriting = false }
}
