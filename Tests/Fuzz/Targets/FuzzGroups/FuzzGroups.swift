import Coordination
import CLibFuzzer
import Essentials
@testable internal import Groups

@main
enum FuzzGroups {
    static func main() {
        var count = CommandLine.argc
        var arguments: UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>? = CommandLine.unsafeArgv
        _ = LLVMFuzzerRunDriver(&count, &arguments, fuzz)
    }
}

/// Decodes the input as untrusted consumer group input or as a group record, selected by its first byte.
@_cdecl("LLVMFuzzerTestOneInput")
public func fuzz(_ data: UnsafePointer<UInt8>?, _ count: Int) -> CInt {
    let input = [UInt8](UnsafeRawBufferPointer(start: data, count: count))
    guard let kind = input.first else { return 0 }
    let bytes = Array(input.dropFirst())
    switch kind % 4 {
    case 0: checkRecord(bytes)
    case 1: checkPattern(bytes)
    case 2: checkSubscription(bytes)
    default: checkAssignment(bytes)
    }
    return 0
}

private let onlyTopic = GroupTopic(id: TopicID(high: 0, low: 1), name: "a", partitionCount: 3)

private struct Topics: GroupTopics {
    func topic(named name: String) -> GroupTopic? { name == onlyTopic.name ? onlyTopic : nil }
    func topic(_ id: TopicID) -> GroupTopic? { id == onlyTopic.id ? onlyTopic : nil }
    func topics(where matches: (String) -> Bool) -> [GroupTopic] {
        matches(onlyTopic.name) ? [onlyTopic] : []
    }
    func isDeleted(_ id: TopicID) -> Bool { false }
    func racks(of partition: TopicPartition) -> Set<String> { [] }
}

/// The first byte is the length of the record's key.
private func checkRecord(_ bytes: [UInt8]) {
    guard let length = bytes.first else { return }
    let rest = bytes.dropFirst()
    let encoded = StoredRecord(
        key: Array(rest.prefix(Int(length))), value: Array(rest.dropFirst(Int(length))),
        topicID: onlyTopic.id)
    guard let record = try? GroupRecord(encoded) else { return }
    guard let once = try? GroupRecord(record.encoded()),
        let twice = try? GroupRecord(once.encoded())
    else { return invariant(false, "a decoded record does not round-trip: \(record)") }
    invariant(once == twice, "the record changes in a round trip: \(once), \(twice)")

    var groups = GroupCoordinator(settings: GroupSettings(), topics: Topics(), seed: 1)
    groups.replay(record)
    _ = groups.finishLoading(now: .zero, wallClock: 0)
    groups.checkInvariants()
}

/// The first byte is the length of a topic's name; the expression follows it.
private func checkPattern(_ bytes: [UInt8]) {
    guard let length = bytes.first else { return }
    let rest = bytes.dropFirst()
    let name = String(decoding: rest.prefix(Int(length)), as: UTF8.self)
    let text = String(decoding: rest.dropFirst(Int(length)), as: UTF8.self)
    if let pattern = try? TopicPattern(text) {
        invariant(
            pattern.cost <= PatternParser.maxInstructions, "the pattern costs \(pattern.cost)")
        _ = pattern.matches(name)
    }
    guard !name.utf8.contains(UInt8(ascii: "\\")) else { return }
    guard let literal = try? TopicPattern("\\Q\(name)\\E") else {
        return invariant(false, "\(name.debugDescription) is refused as a literal")
    }
    invariant(literal.matches(name), "\(name.debugDescription) does not match itself")
}

private func checkSubscription(_ bytes: [UInt8]) {
    guard let subscription = try? ConsumerProtocol.Subscription(bytes) else { return }
    let count = subscription.owned.reduce(subscription.topics.count) { $0 + $1.numbers.count }
    invariant(count <= bytes.count, "\(count) names and partitions come from \(bytes.count) bytes")
    _ = Set(subscription.owned, Topics())
}

private func checkAssignment(_ bytes: [UInt8]) {
    guard let assignment = try? ConsumerProtocol.assignment(bytes) else { return }
    let encoded = ConsumerProtocol.encoded(assignment: assignment)
    invariant(encoded.count <= max(10, bytes.count + 6), "re-encoding grows the assignment")
    let again = try? ConsumerProtocol.assignment(encoded)
    invariant(again == assignment, "the assignment does not round-trip")
}
