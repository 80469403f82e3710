import Essentials
import Metadata

/// Classifies a broker's log directories by comparing a registration with the previous one.
struct DirectoryStatus {
    /// Directories that are presumed lost, with all their logs.
    var lost: [DirectoryID] = []
    /// Unusable directories: those reported as offline, and absent ones that the broker could not open.
    var offline: [DirectoryID]

    init(of request: RegistrationRequest, after known: BrokerRegistration?) {
        offline = request.offlineDirectories
        guard let known else { return }
        var before = known.directories
        for directory in known.offlineDirectories + known.lostDirectories
        where !before.contains(directory) {
            before.append(directory)
        }
        let now = Set(request.directories + request.offlineDirectories)
        let absent = before.filter { !now.contains($0) }
        // If more are absent than failed to open, any of them may be the lost one.
        let hasLost = absent.count > request.missingDirectories
        if hasLost { lost = absent }
        if !hasLost || request.missingDirectories > 0 { offline += absent }
    }
}
