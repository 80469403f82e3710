import DequeModule
import Essentials

/// The names of recently deleted topics, in memory only, since the metadata keeps just their ids.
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
