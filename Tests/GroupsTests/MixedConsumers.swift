import Essentials
import Groups
import Testing

/// Consumers of both protocols that join and leave one group at random.
///
/// No message is lost, but the coordinator fails over.
struct MixedConsumers {
    enum Kind {
        /// A KIP-848 member with a stream.
        case stream
        /// Revokes all partitions before rejoining.
        case eager
        /// Revokes only the partitions that move.
        case cooperative
    }

    enum State {
        case out
        /// Must reconnect to another coordinator.
        case cutOff
        case joining(UInt64)
        case syncing(UInt64)
        case member
    }

    struct Reader {
        var name: String
        var kind: Kind
        var stay = State.out
        var epoch: Int32 = 0
        var owned: Set<Int32> = []
        /// The latest assignment, which it has not confirmed yet.
        var unconfirmed: Set<Int32>?
        var lastContactAt = MonotonicTime.zero
    }

    static let partitionCount: Int32 = 5

    var groups: TestGroups
    /// G1: whether two consumers owned a partition at the same time.
    private(set) var hasDoubleOwner = false
    /// Both protocols, if the group changed between them.
    private(set) var protocols: Set<String> = []
    private(set) var readers: [Reader]
    private var generator: SeededGenerator

    init(seed: UInt64, settings: GroupSettings = GroupSettings()) {
        generator = SeededGenerator(seed: seed)
        groups = TestGroups(partitions: Int(Self.partitionCount), settings: settings)
        // The classic consumers of one group share their assignors, so they are all of one kind.
        let older = Bool.random(using: &generator) ? Kind.eager : .cooperative
        readers = ["one", "two", "three", "four", "five"].enumerated().map { index, name in
            Reader(name: name, kind: index % 2 == 0 ? older : .stream)
        }
    }

    private mutating func chance(of percent: Int) -> Bool {
        Int.random(in: 0..<100, using: &generator) < percent
    }

    /// Runs a period of random joins and leaves.
    mutating func mix(steps: Int) throws {
        for _ in 0..<steps {
            groups.wait(.milliseconds(Int.random(in: 0...300, using: &generator)))
            let index = Int.random(in: readers.indices, using: &generator)
            if chance(of: 4) {
                try leave(index)
            } else if chance(of: 3) {
                try changeCoordinator()
            } else if chance(of: 3) {
                // Remove all members of one protocol, so that the group converts to the other.
                let isStream = readers[index].kind == .stream
                for other in readers.indices where (readers[other].kind == .stream) == isStream {
                    try leave(other)
                }
            } else {
                try act(index)
            }
            checkOwners()
        }
    }

    /// Stops the joins and leaves, and lets every member respond immediately.
    mutating func settle() throws {
        for _ in 0..<100 {
            groups.wait(.milliseconds(100))
            for index in readers.indices { try act(index) }
            checkOwners()
        }
    }

    var owned: [Int32] { readers.flatMap(\.owned).sorted() }

    private mutating func checkOwners() {
        if let state = groups.coordinator.describe(groups.group)?.summary.protocol {
            protocols.insert("\(state)")
        }
        for index in readers.indices
        where groups.now >= readers[index].lastContactAt + .seconds(10) && !isWaiting(index) {
            // The client knows that its session may have expired.
            forget(index)
        }
        hasDoubleOwner = hasDoubleOwner || Set(owned).count < owned.count
    }

    private func isWaiting(_ index: Int) -> Bool {
        switch readers[index].stay {
        case .joining, .syncing: true
        case .member: readers[index].kind == .stream
        case .out, .cutOff: false
        }
    }

    private mutating func forget(_ index: Int) {
        readers[index].stay = .out
        readers[index].epoch = 0
        readers[index].owned = []
        readers[index].unconfirmed = nil
        groups.classicIDs[readers[index].name] = nil
    }

    private mutating func leave(_ index: Int) throws {
        let reader = readers[index]
        let (group, id) = (groups.group, groups.classicIDs[reader.name] ?? reader.name)
        forget(index)
        // Only members can leave.
        _ = try? groups.call { .leave(group: group, member: id, instance: nil, $0) }
    }

    private mutating func changeCoordinator() throws {
        try groups.takeOver()
        for index in readers.indices {
            switch readers[index].stay {
            case .out, .cutOff: break
            case .member where readers[index].kind != .stream: break
            case .joining, .syncing, .member: readers[index].stay = .cutOff
            }
        }
    }

    private mutating func act(_ index: Int) throws {
        readers[index].lastContactAt = groups.now
        do {
            switch readers[index].kind {
            case .stream: try actByStream(index)
            case .eager, .cooperative: try actByCalls(index)
            }
        } catch let failure as Failure {
            switch failure.code {
            case .rebalanceInProgress: try rejoin(index)
            case .unknownMemberID, .fencedMemberEpoch, .illegalGeneration: forget(index)
            default: throw failure
            }
        }
    }

    // MARK: The KIP-848 protocol

    private mutating func actByStream(_ index: Int) throws {
        let reader = readers[index]
        switch reader.stay {
        case .out: groups.join(reader.name)
        case .cutOff:
            groups.join(reader.name, epoch: reader.epoch, owned: reader.owned.sorted())
        case .joining, .syncing, .member: break
        }
        readers[index].stay = .member
        if let sentAssignment = try groups.assignmentUpdate(reader.name) {
            readers[index].epoch = sentAssignment.epoch
            readers[index].owned.formUnion(sentAssignment.partitions)
            readers[index].unconfirmed = Set(sentAssignment.partitions)
        } else if let kept = reader.unconfirmed {
            // It has finished its current records.
            readers[index].owned = kept
            readers[index].unconfirmed = nil
            let epoch = try groups.confirm(reader.name, reader.epoch, owned: kept.sorted())
            if epoch != reader.epoch { readers[index].unconfirmed = kept }
        }
    }

    // MARK: The classic protocol

    private mutating func actByCalls(_ index: Int) throws {
        let reader = readers[index]
        switch reader.stay {
        case .out, .cutOff:
            try rejoin(index)
        case .joining(let call):
            guard groups.deferredResponses[call] != nil else { return }
            let joined = try groups.joined(call)
            readers[index].epoch = joined.generation
            let shares = joined.leader == reader.name ? share(among: joined.members) : [:]
            readers[index].stay = .syncing(
                groups.sendSync(reader.name, joined.generation, shares))
        case .syncing(let call):
            guard groups.deferredResponses[call] != nil else { return }
            let assigned = Set(try groups.synced(call))
            readers[index].owned = assigned
            readers[index].stay = .member
            if !reader.owned.isSubset(of: assigned) { try rejoin(index) }
        case .member:
            try groups.beat(reader.name, reader.epoch)
        }
    }

    private mutating func rejoin(_ index: Int) throws {
        if readers[index].kind == .eager { readers[index].owned = [] }
        let reader = readers[index]
        readers[index].stay = .joining(
            try groups.sendJoin(reader.name, owned: reader.owned.sorted()))
    }

    /// Assigns round-robin; a partition that another member still owns stays unassigned in this generation.
    private func share(among members: [ClassicJoinResponse.Member]) -> [String: [Int32]] {
        var shares = Dictionary(uniqueKeysWithValues: members.map { ($0.id, [Int32]()) })
        for partition in 0..<Self.partitionCount {
            let next = members[Int(partition) % members.count].id
            let owner = readers.first { $0.owned.contains(partition) }?.name
            if owner ?? next == next { shares[next]?.append(partition) }
        }
        return shares
    }
}

@Suite struct MixedReadersTests {
    @Test(arguments: 1...10 as ClosedRange<UInt64>)
    func aPartitionHasOneReaderWhateverTheProtocols(seed: UInt64) throws {
        var readers = MixedConsumers(seed: seed)
        try readers.mix(steps: 300)
        try readers.settle()
        #expect(!readers.hasDoubleOwner)
        #expect(readers.protocols.count >= 2, "the group has changed its protocol")
        #expect(readers.owned == Array(0..<MixedConsumers.partitionCount))
        #expect(readers.groups.state == .stable)
    }

    #if DEBUG
        @Test func aPartitionThatIsHandedOverTooEarlyIsNoticed() throws {
            var settings = GroupSettings()
            settings.brokenRule = .handOverBeforeRelease
            let isNoticed = try (1...20 as ClosedRange<UInt64>).contains { seed in
                var readers = MixedConsumers(seed: seed, settings: settings)
                try readers.mix(steps: 300)
                return readers.hasDoubleOwner
            }
            #expect(isNoticed)
        }
    #endif
}
