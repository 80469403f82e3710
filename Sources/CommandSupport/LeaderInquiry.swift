import Essentials
package import Millrace

/// Sends a request to the active controller, and falls back to polling all nodes if there is none.
///
/// This lets the commands that diagnose a lost quorum print something within two seconds.
package struct LeaderInquiry {
    package enum Finding<Answer> {
        case answered(Answer)
        /// There is no active controller, and too few voters are up to elect one or the election timed out.
        case leaderless(ClusterSurvey)
    }

    /// The time to wait for an election, or for nodes that are starting.
    private static let patience = Duration.seconds(10)
    /// The timeouts of the first request and of the poll of all nodes that follows it.
    private static let firstLimit = Duration.seconds(1)
    private static let surveyLimit = Duration.milliseconds(900)

    package let admin: Admin

    package init(admin: Admin) {
        self.admin = admin
    }

    /// - Parameter request: Sends the request with the given timeout.
    package func ask<Answer>(
        _ question: (Duration) async throws(MillraceError) -> Answer
    ) async throws -> Finding<Answer> {
        let end = SystemClock.now + Self.patience
        var limit = Self.firstLimit
        var hasSaid = false
        while true {
            let failure: MillraceError
            do throws(MillraceError) {
                return .answered(try await question(limit))
            } catch {
                guard error.isRetriable else { throw error }
                failure = error
            }
            let survey = try await admin.surveyNodes(within: Self.surveyLimit)
            let isOver = SystemClock.now > end
            if survey.reports.isEmpty {
                if isOver { throw failure }
            } else if isOver || !survey.canElect {
                return .leaderless(survey)
            }
            if !hasSaid {
                hasSaid = true
                printError(
                    survey.reports.isEmpty
                        ? "millrace: retrying: no node has responded yet"
                        : "millrace: no active controller; \(survey.livingVoters.count) of "
                            + "\(survey.voters.count) voters are up, which is a majority; waiting for "
                            + "an election")
            }
            // A loaded cluster may need a longer timeout.
            limit = min(limit * 2, max(end - SystemClock.now, Self.firstLimit))
        }
    }
}
