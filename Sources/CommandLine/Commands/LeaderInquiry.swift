import Essentials
import Millrace

/// Asks the active controller, through any node, and finds out what is known when there is none.
///
/// For the commands that matter most when the quorum is lost: something is said within two seconds.
struct LeaderInquiry {
    enum Finding<Answer> {
        case answered(Answer)
        /// No controller leads, and the voters that are up are too few to elect one.
        case leaderless(ClusterSurvey)
    }

    /// How long to wait for an election, or for nodes that are about to start.
    private static let patience = Duration.seconds(10)
    /// How long the first question may take, and how long all nodes have to answer after it.
    private static let firstLimit = Duration.seconds(1)
    private static let surveyLimit = Duration.milliseconds(900)

    let admin: Admin

    /// - Parameter question: asks within the given time.
    func ask<Answer>(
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
                        ? "millrace: still trying: no node answers yet"
                        : "millrace: no controller leads at the moment; \(survey.livingVoters.count) of "
                            + "\(survey.voters.count) voters are up, which is enough: waiting for "
                            + "their election")
            }
            // A cluster under load may need longer.
            limit = min(limit * 2, max(end - SystemClock.now, Self.firstLimit))
        }
    }
}
