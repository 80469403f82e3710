import Configuration
import Essentials
import HashTreeCollections
import Metadata

/// Tracks topics whose flush policy was recently changed from `interval` or `os`.
///
/// Their last records may have been committed without a sync. Brokers flush them when they apply the change; until that
/// has certainly happened, a crash is treated as under the old policy. This is soft state, which a new active
/// controller lacks.
struct FlushPolicyChanges: Sendable {
    /// The time for every broker to apply the change or be fenced, and to flush.
    static let gracePeriod = Duration.seconds(60)

    private var graceDeadlines: [ConfigResource: MonotonicTime] = [:]

    /// Tracks the policy changes in `records`, which are about to be applied to `image`.
    mutating func track(
        _ records: some Sequence<MetadataRecord>, in image: MetadataImage, now: MonotonicTime
    ) {
        for case .config(let change) in records
        where change.name == Settings.all.flushPolicy.name {
            switch change.resource {
            case .topic(let name):
                // A topic that is being created has no records.
                guard image.topicIDs[name] != nil else { continue }
            case .clusterDefault: break
            case .broker, .group: continue
            }
            guard image.settings(of: change.resource).flushPolicy != .commit else { continue }
            graceDeadlines = graceDeadlines.filter { $0.value > now }
            graceDeadlines[change.resource] = now + Self.gracePeriod
        }
    }

    func isPastGracePeriod(topic: String, at now: MonotonicTime) -> Bool {
        ![.topic(topic), .clusterDefault].contains { (graceDeadlines[$0] ?? .zero) > now }
    }
}
