internal import Essentials
internal import Metadata

/// What a registration's log directories are, beside those of the broker's last one.
struct DirectoryStanding {
    /// Those that are gone, and everything that was on them, as far as anybody can tell.
    var lost: [DirectoryID] = []
    /// Those that the broker has and can't use: the named ones, and the absent ones that it says it
    /// could not open.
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
        // When more are absent than could not be opened, nobody can say which of them are lost.
        let hasLost = absent.count > request.missingDirectories
        if hasLost { lost = absent }
        if !hasLost || request.missingDirectories > 0 { offline += absent }
    }
}
