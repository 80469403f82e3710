import Testing

@testable import Groups

/// The topics that classic members list, for which they need authorization.
@Suite struct NamedTopicsTests {
    private let id = ClassicMemberID(group: "g", member: "m")

    @Test func aConsumerNamesTheTopicsOfAllItsProtocols() {
        let join = ClassicJoin(
            id: id, sessionTimeout: .seconds(10), rebalanceTimeout: .seconds(10),
            protocolType: "consumer",
            protocols: [
                ClassicProtocol(name: "one", metadata: ConsumerProtocol.encoded(topics: ["b"])),
                ClassicProtocol(
                    name: "two", metadata: ConsumerProtocol.encoded(topics: ["a", "b"])),
            ])
        #expect(join.namedTopics == ["a", "b"])
    }

    @Test func aLeaderNamesTheTopicsThatItAssigns() {
        let bytes = ConsumerProtocol.encoded(assignment: [
            ConsumerProtocol.Partitions(topic: "a", numbers: [0]),
            ConsumerProtocol.Partitions(topic: "b", numbers: []),
        ])
        let sync = ClassicSync(id: id, assignments: ["m": bytes, "other": [1, 2, 3]])
        #expect(sync.namedTopics == ["a"])
    }
}
