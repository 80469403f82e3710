import DequeModule
import Essentials

/// The names of the topics that were deleted last, in memory only: the metadata keep no more than their ids.
struct DeletedTopicNames: Sendable {
    private(set) var byID: [TopicID: String] = [:]
    private var order = Deque<TopicID>()

    private static let limit = 10_000

    mutating func add(_ name: String, of id: TopicID) {
        guard byID.updateValue(name, forKey: id) == nil else { return }
        order.append(id)
        if order.count > Self.limit, let oldest = order.popFirst() { byID[oldest] = nil }
    }
}
