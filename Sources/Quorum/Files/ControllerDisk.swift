import Raft
package import Storage

/// Offline operations on a controller's election state.
package enum ControllerDisk {
    /// Enables unsafe recovery: the controller votes by its current log, even if it had acknowledged more.
    ///
    /// Committed metadata may be lost. This is for an operator who knows that the missing records are gone for good.
    /// - Throws: `LogError.inUse` while the controller runs.
    package static func enableUnsafeRecovery(
        in directory: String, clusterID: String, fileSystem: any FileSystem = .local
    ) throws {
        let path = "\(directory)/\(LogDirectory.lockFile)"
        guard let lock = try fileSystem.lock(path) else {
            throw LogError.inUse(directory: directory)
        }
        defer { lock.unlock() }
        let file = QuorumStateFile(directory: directory, fileSystem: fileSystem)
        var state = ElectionState.unknown
        if case .state(let found) = try file.read(clusterID: clusterID) { state = found }
        if state.integrity == .unknown { state.integrity = .waived }
        try file.write(state, clusterID: clusterID)
        try fileSystem.remove("\(directory)/\(AcknowledgedEnd.fileName)")
        try fileSystem.syncDirectory(directory)
    }
}
