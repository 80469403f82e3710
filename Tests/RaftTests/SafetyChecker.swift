import Essentials
import Raft

/// Checks the invariants across the whole quorum, and records every violation.
struct SafetyChecker {
    private(set) var violations: [String] = []
    let config: RaftConfig
    /// Whether to ignore forbidden steps, and report only their consequences.
    var checksConsequencesOnly = false
    private static let consequencePrefixes = [
        "R1:", "R5:", "R6:", "R7:", "R10:", "R20:", "R22:", "read:", "halt:",
    ]
    /// The records known to be committed, in order, and the state after each of them.
    var committed: [Entry] = []
    var states: [UInt64] = [Entry.initialState]
    /// The epoch in which each of them was committed.
    var commitEpochs: [LeaderEpoch] = []
    /// The voters records among the committed ones.
    var committedVoters: [(offset: Int, voters: VoterSet)] = []
    let bootstrapVoters: VoterSet
    /// Every voter set that a leader wrote, since any of them may still take effect.
    var proposedVoters: [(offset: Int, voters: VoterSet)] = []
    /// The last contents of removed disks, whose records were acknowledged.
    var removedDisks: [ReplicaKey: ReplicaStorage] = [:]
    var epochsLed = 0
    var snapshotsLoaded = 0
    var snapshotsTaken = 0
    var readsConfirmed = 0
    var votersChanges = 0

    var leaders: [LeaderEpoch: NodeID] = [:]
    var votes: [VoteKey: ReplicaKey] = [:]
    var preVotes: [VoteKey: Set<ReplicaKey>] = [:]
    var contents: [RecordKey: UInt64] = [:]
    var chains: [RecordKey: UInt64] = [:]
    var runsLeading: [LeaderEpoch: Run] = [:]
    var applied: [Run: Int] = [:]
    var led: [Run: Leadership] = [:]
    var epochsShown: [ReplicaKey: LeaderEpoch] = [:]
    var contacts: [NodeID: [ReplicaKey: MonotonicTime]] = [:]
    var reads: [ClientCall: Int] = [:]
    var openCalls: Set<ClientCall> = []

    struct VoteKey: Hashable {
        var voter: ReplicaKey
        var epoch: LeaderEpoch
    }

    struct RecordKey: Hashable {
        var offset: Offset
        var epoch: LeaderEpoch
    }

    /// One incarnation of a replica's process.
    struct Run: Hashable {
        var replica: ReplicaKey
        var run: Int
    }

    struct ClientCall: Hashable {
        var run: Run
        var token: RequestToken
    }

    /// An incarnation's history as leader.
    struct Leadership {
        var highWatermark: Offset?
        var votersSince = MonotonicTime.zero
        var voters: VoterSet?
        var started: LeaderEpoch?
        var over: LeaderEpoch = .none
    }

    init(voters: VoterSet, config: RaftConfig) {
        bootstrapVoters = voters
        self.config = config
    }

    mutating func fail(_ text: String) {
        guard
            !checksConsequencesOnly
                || Self.consequencePrefixes.contains(where: { text.hasPrefix($0) })
        else {
            return
        }
        violations.append(text)
    }

    func run(of replica: SimulatedReplica) -> Run {
        Run(replica: replica.key, run: replica.run)
    }

    /// The voter set that the first `count` committed records end with.
    func voters(after count: Int) -> VoterSet {
        committedVoters.last { $0.offset < count }?.voters ?? bootstrapVoters
    }

    /// Every voter set that is or may come into effect on some replica.
    var possibleVoters: [VoterSet] {
        let last = committedVoters.last
        return [last?.voters ?? bootstrapVoters]
            + proposedVoters.filter { $0.offset > last?.offset ?? -1 }.map(\.voters)
    }

    // MARK: - Logs and state machines

    mutating func observe(_ event: ReplicaEvent, of replica: SimulatedReplica) {
        let id = replica.id
        switch event {
        case .appended(let offset, let entry, let previousEpoch):
            appended(entry, at: offset, after: previousEpoch)
        case .proposedVoters(let voters, let offset, let context):
            proposed(voters, at: offset, context, by: id)
        case .truncated(let wasLeading):
            if wasLeading { fail("R4: \(id) truncates its log as leader") }
        case .movedStart(let snapshot):
            movedStart(of: replica, to: snapshot)
        case .loaded(let snapshot):
            snapshotsLoaded += 1
            checkSnapshot(snapshot, of: replica)
            let run = run(of: replica)
            let end = Int(snapshot.id.endOffset.rawValue)
            if end < applied[run] ?? 0 { fail("R10: \(id) loads a snapshot older than its state") }
            applied[run] = end
        case .tookSnapshot(let snapshot):
            snapshotsTaken += 1
            checkSnapshot(snapshot, of: replica)
        case .applied(let from, let entries, let state, let epoch):
            applied(entries, from: from, state, epoch, by: replica)
        case .startedLeading(let epoch):
            startedLeading(epoch, replica)
        case .stoppedLeading(let epoch):
            led[run(of: replica), default: Leadership()].over = epoch
        case .confirmedRead(let token, let readOffset):
            confirmedRead(ClientCall(run: run(of: replica), token: token), readOffset)
        case .respondedToClient(let token):
            let call = ClientCall(run: run(of: replica), token: token)
            if openCalls.remove(call) == nil { fail("\(id) responds to \(token) twice") }
        case .broke(let text):
            fail("\(id): \(text)")
        }
    }

    /// Log matching: one offset and epoch, one record, and one history before it.
    private mutating func appended(
        _ entry: Entry, at offset: Offset, after previousEpoch: LeaderEpoch?
    ) {
        let key = RecordKey(offset: offset, epoch: entry.epoch)
        let before = previousEpoch.flatMap {
            chains[RecordKey(offset: Offset(offset.rawValue - 1), epoch: $0)]
        }
        var chain = (before ?? 0) &* 0x100_0000_01B3
        chain = (chain ^ entry.payload) &* 0x100_0000_01B3
        if let known = contents[key], known != entry.payload {
            fail("R6: offset \(offset) of epoch \(entry.epoch) names two records")
        } else if let known = chains[key], known != chain {
            fail("R5: logs that share offset \(offset), epoch \(entry.epoch) differ before it")
        }
        contents[key] = entry.payload
        chains[key] = chain
    }

    /// The same records give the same state everywhere, and committed ones never change.
    private mutating func applied(
        _ entries: [Entry], from: Int, _ state: UInt64, _ epoch: LeaderEpoch,
        by replica: SimulatedReplica
    ) {
        let run = run(of: replica)
        if from != applied[run] ?? 0 { fail("R10: \(replica.id) applies from \(from)") }
        applied[run] = from + entries.count
        for (index, entry) in entries.enumerated() {
            let offset = from + index
            if offset == committed.count {
                committed.append(entry)
                commitEpochs.append(epoch)
                states.append(entry.applied(to: states[offset]))
                if let voters = entry.voters {
                    if voters != self.voters(after: offset) { votersChanges += 1 }
                    committedVoters.append((offset, voters))
                }
            } else if offset > committed.count || committed[offset] != entry {
                fail("R7: \(replica.id) commits a conflicting record at \(offset)")
                return
            }
        }
        if states[from + entries.count] != state {
            fail("R22: \(replica.id) has a divergent state at \(from + entries.count)")
        }
    }

    // MARK: - Snapshots

    private mutating func checkSnapshot(_ snapshot: SnapshotFile, of replica: SimulatedReplica) {
        let end = Int(snapshot.id.endOffset.rawValue)
        guard end > 0, end <= committed.count else {
            fail("R20: \(replica.id) has a snapshot of \(end), committed are \(committed.count)")
            return
        }
        if committed[end - 1].epoch != snapshot.id.epoch {
            fail("R20: snapshot \(snapshot.id) of \(replica.id) has the wrong epoch")
        }
        if states[end] != snapshot.state {
            fail("R20: snapshot \(snapshot.id) of \(replica.id) holds a divergent state")
        }
        if voters(after: end) != snapshot.voters {
            fail("R20: snapshot \(snapshot.id) of \(replica.id) holds other voters")
        }
    }

    private mutating func movedStart(of replica: SimulatedReplica, to id: SnapshotID) {
        guard replica.disk.snapshot(id) != nil || replica.disk.startOffset > 0 else {
            fail("R21: the log of \(replica.id) starts at \(id), where no snapshot ends")
            return
        }
        let end = Int(id.endOffset.rawValue)
        if end > committed.count || end > 0 && committed[end - 1].epoch != id.epoch {
            fail("R21: the log of \(replica.id) starts at \(id), which is not committed")
        }
    }

    // MARK: - Reads

    /// Starts a client call; a read must see everything committed by now.
    mutating func began(_ token: RequestToken, isRead: Bool, on replica: SimulatedReplica) {
        let call = ClientCall(run: run(of: replica), token: token)
        openCalls.insert(call)
        if isRead { reads[call] = committed.count }
    }

    private mutating func confirmedRead(_ call: ClientCall, _ readOffset: Offset) {
        readsConfirmed += 1
        guard let needed = reads[call] else { return }
        if readOffset < Offset(Int64(needed)) {
            fail("read: \(call.run.replica.id) returns stale offset \(readOffset), below \(needed)")
        }
    }

    private mutating func startedLeading(_ epoch: LeaderEpoch, _ replica: SimulatedReplica) {
        let run = run(of: replica)
        let record = led[run, default: Leadership()]
        if record.over >= epoch || record.started ?? .none >= epoch {
            fail("R14: \(replica.id) is notified twice that it leads \(epoch)")
        }
        led[run, default: Leadership()].started = epoch
    }
}
