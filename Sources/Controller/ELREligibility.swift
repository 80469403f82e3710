/// What a former ISR or ELR member is known to hold after its broker registers again.
///
/// C5: only a replica with all committed records stays in the ELR. Under `flush.policy=commit` a record commits only
/// once it is synced, so a crash loses none. Under `interval` and `os` the newest may have been in memory only.
enum ELREligibility {
    /// It has all committed records, and stays eligible.
    case complete
    /// It may lack the newest records, and stays eligible only as the last candidate.
    case mayLackNewest

    /// - Parameters:
    ///   - stoppedCleanly: the broker's previous process shut down cleanly.
    ///   - wasOffline: the replica was offline then, so the clean shutdown did not cover it.
    ///   - countsDurableOnly: the partition's records were committed under `flush.policy=commit`.
    init(stoppedCleanly: Bool, wasOffline: Bool, countsDurableOnly: Bool) {
        self = countsDurableOnly || (stoppedCleanly && !wasOffline) ? .complete : .mayLackNewest
    }
}
