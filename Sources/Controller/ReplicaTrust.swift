/// What a replica that was in the ISR or the ELR still holds after its broker has registered anew.
///
/// A leader commits a record once every member of the ISR and of the ELR holds it. Under
/// `flush.policy=commit` a member holds what is on its stable storage, so a crash takes nothing from it that
/// was ever committed. Under `interval` and `os` the newest records may have been in memory only.
enum ReplicaTrust {
    /// All that was committed: it remains eligible to lead.
    case whole
    /// Perhaps not the newest records: it remains eligible only if nobody else is.
    case mayLackNewest

    /// - Parameters:
    ///   - stoppedCleanly: the broker's last process proved that it left everything on its disks.
    ///   - wasOffline: the broker could not use the replica then, so that the proof is not about it.
    ///   - countsOnlyDurable: the partition's records were committed under `flush.policy=commit`.
    init(stoppedCleanly: Bool, wasOffline: Bool, countsOnlyDurable: Bool) {
        self = countsOnlyDurable || (stoppedCleanly && !wasOffline) ? .whole : .mayLackNewest
    }
}
