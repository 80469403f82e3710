import Essentials
package import Millrace

/// Sends a request to the active controller, and falls back to polling all nodes if there is none.
///
/// This lets the commands that diagnose a lost quorum print something within two seconds.
package struct ActiveControllerQuery {
    package enum Outcome<Response> {
        case response(Response)
        /// There is no active controller, and too few voters are up to elect one or the election timed out.
        case leaderless(ClusterStatus)
    }

    /// The time to wait for an election, or for nodes that are starting.
    private static let timeout = Duration.seconds(10)
    /// The timeouts of the first request and of the poll of all nodes that follows it.
    private static let initialTimeout = Duration.seconds(1)
    private static let pollTimeout = Duration.milliseconds(900)

    package let admin: Admin

    package init(admin: Admin) {
        self.admin = admin
    }

    /// - Parameter request: Sends the request with the given timeout.
    package func run<Response>(
        _ request: (Duration) async throws(MillraceError) -> Response
    ) async throws -> Outcome<Response> {
        let end = SystemClock.now + Self.timeout
        var limit = Self.initialTimeout
        var hasNotified = false
        while true {
            let failure: MillraceError
            do throws(MillraceError) {
                return .response(try await request(limit))
            } catch {
                guard error.isRetriable else { throw error }
                failure = error
            }
            let clusterStatus = try await admin.describeNodes(timeout: Self.pollTimeout)
            let isExpired = SystemClock.now > end
            if clusterStatus.reports.isEmpty {
                if isExpired { throw failure }
            } else if isExpired || !clusterStatus.canElectLeader {
                return .leaderless(clusterStatus)
            }
            if !hasNotified {
                hasNotified = true
                printError(
                    clusterStatus.reports.isEmpty
                        ? "millrace: retrying: no node has responded yet"
                        : "millrace: no active controller; \(clusterStatus.liveVoters.count) of "
                            + "\(clusterStatus.voters.count) voters are up, which is a majority; waiting for "
                            + "an election")
            }
            // A loaded cluster may need a longer timeout.
            limit = min(limit * 2, max(end - SystemClock.now, Self.initialTimeout))
        }
    }
}
