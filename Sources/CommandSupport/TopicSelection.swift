package import ArgumentParser
package import Millrace

/// A topic, or some of its partitions: `orders`, `orders:3`, `orders:0-2,7`.
package struct TopicSelection {
    package var topic: String
    /// `nil` selects all partitions.
    package var partitions: [Int32]?

    package init(topic: String, partitions: [Int32]? = nil) {
        self.topic = topic
        self.partitions = partitions
    }

    package static let help = ArgumentHelp(
        "A topic, optionally with partitions, such as orders or orders:0-2,7 (repeatable).",
        valueName: "topic[:partitions]")

    package func contains(_ partition: TopicPartition) -> Bool {
        partition.topic == topic && partitions?.contains(partition.partition) ?? true
    }

    /// Returns the selected partitions, after checking that they exist.
    package func resolve(by admin: Admin) async throws(MillraceError) -> [TopicPartition] {
        let known = try await admin.describeTopic(topic).partitions.map(\.partition)
        for partition in partitions ?? [] where !known.contains(partition) {
            throw MillraceError(
                code: .unknownTopicOrPartition,
                message: "topic '\(topic)' has no partition \(partition); its partitions are 0 to"
                    + " \(known.count - 1)")
        }
        return (partitions ?? known).map { TopicPartition(topic: topic, partition: $0) }
    }
}

extension TopicSelection: ExpressibleByArgument {
    private static let maxCount = 100_000

    package init?(argument: String) {
        let parts = argument.split(separator: ":", omittingEmptySubsequences: false)
        guard let topic = parts.first, !topic.isEmpty, parts.count <= 2 else { return nil }
        self.topic = String(topic)
        guard parts.count == 2 else { return }
        var numbers: Set<Int32> = []
        for range in parts[1].split(separator: ",", omittingEmptySubsequences: false) {
            let ends = range.split(separator: "-", omittingEmptySubsequences: false).map {
                Int32($0)
            }
            guard ends.count <= 2, let first = ends.first ?? nil, let last = ends.last ?? nil,
                first <= last, last - first < Self.maxCount
            else { return nil }
            numbers.formUnion(first...last)
        }
        partitions = numbers.sorted()
    }
}

extension [TopicPartition] {
    /// A compact description, such as `orders:0-2,7 payments:1`.
    package var summary: String {
        var text = ""
        var run: (first: TopicPartition, last: TopicPartition)?
        func end(_ run: (first: TopicPartition, last: TopicPartition)) {
            text += "\(run.first.partition)"
            if run.last != run.first { text += "-\(run.last.partition)" }
        }
        for name in sorted() {
            if let current = run, current.last.topic == name.topic {
                if name.partition == current.last.partition + 1 {
                    run = (current.first, name)
                    continue
                }
                end(current)
                text += ","
            } else {
                if let current = run { end(current) }
                text += "\(text.isEmpty ? "" : " ")\(name.topic):"
            }
            run = (name, name)
        }
        if let run { end(run) }
        return text
    }
}
