import Configuration
import Groups
import Metadata
import NodeCore

extension GroupService {
    /// Returns the session timeout and heartbeat interval of a group's members that cannot choose their own (KIP-848).
    ///
    /// The session timeout is `nil` if the broker's default applies and is not one that a member may request. The
    /// heartbeat interval is `nil` if the broker's applies.
    package func timeouts(of group: String) -> (session: Duration?, heartbeat: Duration?) {
        let (image, defaults) = (coordinators.metadata.current, coordinators.environment.settings)
        let allowed = defaults.sessionTimeouts
        // The broker's configs may have changed since the group's were validated.
        let session =
            image.value(of: Settings.all.consumerSessionTimeout, for: .group(group))
            .map { min(max($0, allowed.lowerBound), allowed.upperBound) } ?? defaults.sessionTimeout
        let heartbeat =
            image.value(of: Settings.all.consumerHeartbeatInterval, for: .group(group))
        let isTooRare = (heartbeat ?? defaults.heartbeatInterval) >= session
        return (allowed.contains(session) ? session : nil, isTooRare ? session / 3 : heartbeat)
    }
}
