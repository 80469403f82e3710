import Essentials
import Groups
import Testing

@Suite struct AssignorTests {
    typealias Member = AssignmentProblem.Member

    static func topic(_ number: Int, _ partitionCount: Int) -> GroupTopic {
        GroupTopic(
            id: TopicID(high: 0, low: UInt64(number)), name: "topic-\(number)",
            partitionCount: partitionCount)
    }

    static func member(_ id: String, of topics: [GroupTopic]) -> Member {
        Member(id: id, topics: Set(topics.map(\.id)))
    }

    /// `a: 1-0 1-1, b: 2-0`: partition 0 and 1 of topic 1, and 0 of topic 2.
    static func text(_ shares: [String: [TopicPartition]]) -> String {
        shares.sorted { $0.key < $1.key }.map { id, partitions in
            ([id + ":"] + partitions.map { "\($0.topic.low)-\($0.partition)" })
                .joined(separator: " ")
        }.joined(separator: ", ")
    }

    // MARK: Range and round robin

    @Test func rangeGivesEqualNumbersOfSeveralTopicsToTheSameMember() {
        let topics = [Self.topic(1, 5), Self.topic(2, 5)]
        let shares = Assignor.range.assign(
            AssignmentProblem(
                members: ["b", "a"].map { Self.member($0, of: topics) }, topics: topics))
        #expect(Self.text(shares) == "a: 1-0 1-1 1-2 2-0 2-1 2-2, b: 1-3 1-4 2-3 2-4")
    }

    @Test func roundRobinContinuesAcrossTopics() {
        let topics = [Self.topic(1, 3), Self.topic(2, 3)]
        let shares = Assignor.roundRobin.assign(
            AssignmentProblem(
                members: ["b", "a"].map { Self.member($0, of: topics) }, topics: topics))
        #expect(Self.text(shares) == "a: 1-0 1-2 2-1, b: 1-1 2-0 2-2")
    }

    @Test func roundRobinSkipsNonSubscribers() {
        let topics = [Self.topic(1, 1), Self.topic(2, 2), Self.topic(3, 3)]
        let shares = Assignor.roundRobin.assign(
            AssignmentProblem(
                members: [
                    Self.member("a", of: [topics[0]]),
                    Self.member("b", of: [topics[0], topics[1]]),
                    Self.member("c", of: topics),
                ], topics: topics))
        #expect(Self.text(shares) == "a: 1-0, b: 2-0, c: 2-1 3-0 3-1 3-2")
    }

    @Test(arguments: Assignor.allCases)
    func staticMemberWithANewIDGetsTheSame(assignor: Assignor) {
        let topics = [Self.topic(1, 7), Self.topic(2, 4)]
        var members = ["a", "b", "c"].map { Self.member($0, of: topics) }
        for place in members.indices { members[place].instance = "instance \(place)" }
        let before = assignor.assign(AssignmentProblem(members: members, topics: topics))
        for place in members.indices { members[place].current = before[members[place].id] ?? [] }
        members[0].id = "z"
        let after = assignor.assign(AssignmentProblem(members: members, topics: topics))
        #expect(after["z"] == before["a"])
        #expect(after["b"] == before["b"])
    }

    // MARK: Uniform

    /// 10 members of the 99 that stay take over one partition each, and a new one gets 9 of 1000.
    @Test(arguments: [(99, 10), (100, 0), (101, 9)])
    func uniformMovesOnlyWhatBalanceNeeds(count: Int, moves: Int) {
        let topics = (1...10).map { Self.topic($0, 100) }
        let first = (1...100).map { Self.member("\($0)", of: topics) }
        let before = Assignor.uniform.assign(AssignmentProblem(members: first, topics: topics))
        let next = (1...count).map { number in
            var member = Self.member("\(number)", of: topics)
            member.current = before[member.id] ?? []
            return member
        }
        let after = Assignor.uniform.assign(AssignmentProblem(members: next, topics: topics))
        let kept = after.reduce(0) { sum, share in
            sum + Set(share.value).intersection(before[share.key] ?? []).count
        }
        #expect(kept == 1_000 - moves)
        #expect(Set(after.values.map(\.count)).isSubset(of: [1_000 / count, 1_000 / count + 1]))
    }

    @Test func uniformSpreadsThePartitionsOfOneTopic() {
        let topics = [Self.topic(1, 4), Self.topic(2, 4)]
        let shares = Assignor.uniform.assign(
            AssignmentProblem(
                members: ["a", "b", "c", "d"].map { Self.member($0, of: topics) }, topics: topics))
        #expect(shares.values.allSatisfy { Set($0.map(\.topic)).count == 2 })
    }

    /// No other assignment is better in balance, then moves, then rack locality.
    @Test(arguments: 0..<8) func uniformIsTheBestOfAllAssignments(part: UInt64) {
        for seed in (part * 25)..<(part * 25 + 25) {
            let problem = RandomProblem(seed: seed, maxMembers: 4, maxPartitions: 6)
            let shares = Assignor.uniform.assign(problem.value)
            #expect(problem.cost(of: shares) == problem.leastCost(), "seed \(seed)")
        }
    }

    // MARK: All

    /// G2: each partition goes to exactly one subscriber of its topic, independent of input order.
    @Test(arguments: Assignor.allCases)
    func eachPartitionHasOneOwnerWhateverTheOrder(assignor: Assignor) {
        for seed in 0..<150 as Range<UInt64> {
            let problem = RandomProblem(seed: seed, maxMembers: 12, maxPartitions: 40).value
            let shares = assignor.assign(problem)
            #expect(Set(shares.keys) == Set(problem.members.map(\.id)))
            #expect(
                shares.values.flatMap(\.self).sorted() == RandomProblem.partitions(of: problem))
            for member in problem.members {
                let topics = Set((shares[member.id] ?? []).map(\.topic))
                #expect(topics.isSubset(of: member.topics), "seed \(seed)")
            }
            var other = problem
            var generator = SeededGenerator(seed: seed)
            other.members.shuffle(using: &generator)
            other.topics.shuffle(using: &generator)
            #expect(assignor.assign(other) == shares, "seed \(seed)")
        }
    }

    @Test(arguments: Assignor.allCases) func groupWithoutMembersOrTopicsGetsNothing(
        assignor: Assignor
    ) {
        #expect(assignor.assign(AssignmentProblem(members: [], topics: [Self.topic(1, 3)])) == [:])
        let member = Self.member("a", of: [])
        #expect(assignor.assign(AssignmentProblem(members: [member], topics: [])) == ["a": []])
    }
}
