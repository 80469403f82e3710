/// The quorum's timeouts and limits.
///
/// All voters must use the same timeouts: a voter with shorter ones would always campaign first.
package struct RaftConfig: Sendable, Hashable {
    /// An election round lasts a random time between this and twice this.
    package var electionTimeout: Duration = .seconds(1)
    /// The time without a successful fetch after which a follower looks for a new leader.
    ///
    /// Up to an eighth of the election timeout is added as jitter.
    package var fetchTimeout: Duration = .seconds(2)
    /// The longest time that a leader parks a fetch when it has nothing to return.
    package var maxFetchWait: Duration = .milliseconds(500)
    /// The time after which a request without a response is resent; longer than `maxFetchWait`.
    package var requestTimeout: Duration = .seconds(1)
    /// The delay after a failed request, plus up to 50 % jitter.
    package var retryBackoff: Duration = .milliseconds(40)
    /// The range of the random delay between losing the connection to the leader and starting a pre-vote.
    package var connectionLostDelay: ClosedRange<Duration> =
        .milliseconds(20) ... .milliseconds(100)
    /// An observer's initial timeout for leader discovery and for its first fetch from a leader.
    ///
    /// Doubles after each timeout, up to `requestTimeout`.
    package var initialContactTimeout: Duration = .milliseconds(150)
    /// The time without a fetch after which the leader forgets an observer.
    package var observerTimeout: Duration = .seconds(300)
    /// Observers beyond this limit are served, but not tracked, and their fetches are never parked.
    package var maxObservers = 4096
    /// The most responses that may wait for the election state to become durable.
    package var maxHeldResponses = 1024

    /// Whether this replica syncs its log before each fetch; only such a replica can vote.
    package var isDurable = true
    /// The most snapshot bytes in one response.
    package var maxSnapshotChunkBytes: Int32 = 1 << 20

    #if DEBUG
        package var brokenRule: BrokenRule?
    #endif

    package init() {}

    /// The time without fetches from a majority after which a leader resigns (R13).
    package var checkQuorumTimeout: Duration { fetchTimeout * 3 / 2 }

    /// Why this configuration is invalid; `nil` if it is valid.
    package var problem: String? {
        if electionTimeout <= .zero || fetchTimeout <= .zero || retryBackoff <= .zero {
            return "election timeout, fetch timeout and retry backoff must be above zero"
        }
        if maxFetchWait >= fetchTimeout || requestTimeout <= maxFetchWait {
            return "a fetch must wait for less than the request timeout and the fetch timeout"
        }
        return nil
    }
}
