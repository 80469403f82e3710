import Coordination
import Essentials
import Records
import Storage
import Transactions

/// Simulates the producers of one transactional id, their coordinator and two partitions.
///
/// Messages are lost, duplicated and delayed while coordinators and leaders change. The coordinator, the gates and the
/// producer state are the real implementations.
final class SimulatedTransactions {
    enum BrokenRule: CaseIterable {
        /// T6: markers are sent before the decision is committed.
        case markersBeforeCommit
        /// T8: a marker is written although a later transaction is open.
        case lateMarkersCount
        /// T8: a marker for an earlier leader epoch is written.
        case leaderEpochIgnored
        /// T9: a verification is accepted although the marker has overtaken it.
        case overtakenAnswersCount
    }

    private final class Partition {
        let participant: Participant
        var states = ProducerStates()
        var gate = TransactionVerificationCache()
        var leaderEpoch = 0
        var isVerifying = false
        var end: Offset = 0
        /// The transaction serial numbers of the records awaiting a marker, and of the committed ones.
        var open: [Int] = []
        var committed: [Int] = []

        init(_ number: Int32) {
            participant = .partition(TopicPartition(topic: .zero, partition: number))
        }

        func append(_ header: RecordBatchHeader, _ marker: TransactionMarker? = nil) {
            var placed = header
            placed.baseOffset = end
            end += 1
            states.apply(placed, marker: marker)
        }
    }

    private final class Producer {
        enum Step: Equatable { case initialize, add, write(Int), end(commits: Bool), dead }

        var step = Step.initialize
        var identity: ProducerEpoch?
        var serial = 0
        /// It has abandoned a write, which may still arrive.
        var hasGivenUp = false
        var sequences: [Int32] = [0, 0]
        /// Incremented with each step, to recognize stale responses.
        var turn = 0
    }

    private var generator: SeededGenerator
    private let brokenRule: BrokenRule?
    /// Transaction version 1, in which producers' requests are never delayed, because it cannot detect that.
    private let keepsEpoch: Bool
    private var time = CoordinatorTime(now: .zero, wallClock: 0)
    /// The probability of each fault in percent, derived from the seed.
    private let rates: (late: Int, coordinator: Int, leader: Int, givingUp: Int)
    private var isHealed = false
    private var turn = 0
    /// The messages delivered in each round.
    private var network: [Int: [() -> Void]] = [:]

    private var coordinator = TransactionCoordinator()
    private var coordinatorEpoch: Int32 = 0
    private var log: [StoredRecord] = []
    private var committedCount = 0
    private var held: [(end: Int, tell: () -> Void)] = []
    private var calls: [(Result<TransactionResponse, Failure>) -> Void] = []
    /// The markers that have not been acknowledged to the coordinator.
    private var unconfirmed: [(markers: Markers, left: Set<Participant>)] = []

    private let partitions = [Partition(0), Partition(1)]
    private var producers = [Producer()]
    private var serials = 0
    /// The outcome in the markers of each transaction, by its number.
    private var outcomes: [Int64: Set<Bool>] = [:]
    private var commitRequested: Set<Int> = []
    private(set) var acknowledged: Set<Int> = []

    init(seed: UInt64, breaking brokenRule: BrokenRule? = nil) {
        var random = SeededGenerator(seed: seed)
        func rate(_ choices: Int...) -> Int {
            choices[Int.random(in: choices.indices, using: &random)]
        }
        rates = (rate(5, 25), rate(0, 1, 8), rate(0, 2, 6), rate(0, 8))
        generator = random
        keepsEpoch = seed.isMultiple(of: 2)
        self.brokenRule = brokenRule
    }

    /// - Returns: the rule that was broken, if any.
    func run() -> String? {
        for _ in 0..<600 { step() }
        isHealed = true
        producers = []
        for _ in 0..<300 { step() }
        defer { (network, held, calls) = ([:], [], []) }
        if partitions.contains(where: { !$0.open.isEmpty }) { return "T9: a transaction hangs" }
        if outcomes.values.contains(where: { $0.count > 1 }) { return "T6: a decision has changed" }
        let committed = Set(partitions[0].committed)
        if partitions[0].committed != partitions[1].committed {
            return "T7: half a transaction is committed"
        }
        if committed.count < partitions[0].committed.count { return "T1: a record is duplicated" }
        if !acknowledged.isSubset(of: committed) { return "T6: a commit is lost" }
        if !committed.isSubset(of: commitRequested) {
            return "T8: an uncommitted transaction is visible"
        }
        return nil
    }

    private func chance(_ percent: Int) -> Bool {
        Int.random(in: 0..<100, using: &generator) < percent
    }

    private func step() {
        time = CoordinatorTime(now: time.now + .milliseconds(10), wallClock: time.wallClock + 10)
        take(coordinator.tick(at: time))
        if chance(25) { commitLog() }
        if chance(50) { resendMarkers() }
        for producer in producers where chance(40) { act(producer) }
        turn += 1
        for deliver in network.removeValue(forKey: turn) ?? [] { deliver() }
        guard !isHealed else { return }
        if chance(rates.coordinator) { changeCoordinator() }
        if chance(rates.leader) {
            let partition = partitions[chance(50) ? 0 : 1]
            (partition.gate, partition.isVerifying) = (TransactionVerificationCache(), false)
            partition.leaderEpoch += 1
        }
        producers.removeAll { $0.step == .dead }
        if producers.isEmpty || chance(1) && chance(30) { producers.append(Producer()) }
    }

    private func send(_ deliver: @escaping () -> Void) {
        if !isHealed, chance(5) { return }
        for _ in 0..<(!isHealed && chance(25) ? 2 : 1) {
            let delay =
                !isHealed && chance(rates.late) ? Int.random(in: 1...80, using: &generator) : 1
            network[turn + delay, default: []].append(deliver)
        }
    }

    // MARK: The coordinator

    private func sendRequest(
        _ request: TransactionRequest,
        _ reply: @escaping (Result<TransactionResponse, Failure>) -> Void
    ) {
        calls.append(reply)
        take(
            coordinator.perform(
                request, for: "t", PendingRequestID(UInt64(calls.count - 1)), at: time))
    }

    private func take(_ output: TransactionOutput) {
        log += output.records
        for (call, result) in output.responses {
            held.append((log.count, { self.calls[Int(call.number)](result) }))
        }
        for markers in output.markers {
            let begin = { self.unconfirmed.append((markers, Set(markers.participants))) }
            if brokenRule == .markersBeforeCommit {
                begin()
            } else {
                held.append((log.count, begin))
            }
        }
    }

    private func commitLog() {
        committedCount = log.count
        while let first = held.first, first.end <= committedCount { held.removeFirst().tell() }
    }

    private func changeCoordinator() {
        log.removeLast(Int.random(in: 0...log.count - committedCount, using: &generator))
        (coordinator, held, unconfirmed) = (TransactionCoordinator(), [], [])
        committedCount = log.count
        coordinatorEpoch += 1
        for record in log { try? coordinator.replay(record) }
        take(coordinator.finishLoading(at: time))
    }

    private func resendMarkers() {
        for (markers, left) in unconfirmed {
            if left.isEmpty {
                unconfirmed.removeAll { $0.markers == markers }
                take(coordinator.markersWritten(of: "t", number: markers.number, at: time))
            }
            for partition in partitions where left.contains(partition.participant) {
                send { [self, epoch = coordinatorEpoch, leaderEpoch = partition.leaderEpoch] in
                    guard write(markers, epoch, to: partition, in: leaderEpoch),
                        epoch == coordinatorEpoch,
                        let index = unconfirmed.firstIndex(where: { $0.markers == markers })
                    else { return }
                    unconfirmed[index].left.remove(partition.participant)
                }
            }
        }
    }

    // MARK: Partitions

    /// - Returns: whether the marker needs no retry.
    private func write(
        _ markers: Markers, _ epoch: Int32, to partition: Partition, in leaderEpoch: Int
    ) -> Bool {
        guard leaderEpoch == partition.leaderEpoch || brokenRule == .leaderEpochIgnored else {
            return false
        }
        let (decision, producer) = (markers.decision, markers.decision.producer)
        outcomes[markers.number, default: []].insert(decision.commits)
        let isDue = partition.gate.end(
            producerID: producer.id, in: partition.participant, number: markers.number)
        guard isDue || brokenRule == .lateMarkersCount else { return true }
        let marker = TransactionMarker(decision.commits ? .commit : .abort, coordinatorEpoch: epoch)
        do throws(ProducerError) {
            let admission = try partition.states.admit(
                marker, producerID: producer.id, producerEpoch: producer.epoch,
                keepsEpoch: decision.keepsEpoch)
            let batch = marker.batch(
                producerID: producer.id, producerEpoch: producer.epoch, timestamp: 0)
            guard admission == .append, let header = try? RecordBatchHeader(batch, at: 0) else {
                return true
            }
            partition.append(header, marker)
            if decision.commits { partition.committed += partition.open }
            partition.open = []
            return true
        } catch {
            if case .staleEpoch = error { return true }
            return false
        }
    }

    /// - Parameter reply: receives whether the record was appended; not called if the producer must retry.
    private func write(
        _ serial: Int, _ sequence: Int32, by producer: ProducerEpoch, to partition: Partition,
        _ reply: @escaping (Bool) -> Void
    ) {
        let entry = TransactionVerificationCache.Entry(
            transactionalID: "t", producer: producer, participant: partition.participant)
        func append() {
            var builder = RecordBatchBuilder(isTransactional: true)
            (builder.producerID, builder.producerEpoch, builder.baseSequence) = (
                producer.id, producer.epoch, sequence
            )
            builder.append(key: nil as [UInt8]?, value: [1] as [UInt8], timestamp: 0)
            guard let header = try? RecordBatchHeader(builder.finish(), at: 0),
                let admission = try? partition.states.admit([header], logEnd: partition.end)
            else { return reply(false) }
            if admission.duplicates == 0 {
                partition.append(header)
                partition.open.append(serial)
            }
            reply(true)
        }
        if partition.gate.number(of: entry) != nil { return append() }
        // The partition occasionally verifies again, as after a timeout.
        guard !partition.isVerifying else {
            if chance(10) {
                (partition.gate, partition.isVerifying, partition.leaderEpoch) = (
                    TransactionVerificationCache(), false, partition.leaderEpoch + 1
                )
            }
            return
        }
        partition.isVerifying = true
        partition.gate.startVerification(for: entry)
        var hasResponded = false
        let leaderEpoch = partition.leaderEpoch
        send { [self] in
            sendRequest(
                keepsEpoch
                    ? .verify(entry.participant, by: producer)
                    : .add([entry.participant], by: producer)
            ) { [self] result in
                send { [self] in
                    guard !hasResponded, leaderEpoch == partition.leaderEpoch else { return }
                    (hasResponded, partition.isVerifying) = (true, false)
                    if brokenRule == .overtakenAnswersCount {
                        partition.gate.startVerification(for: entry)
                    }
                    partition.gate.completeVerification(
                        for: entry, number: try? result.get().number)
                    if case .failure = result { return reply(false) }
                    if partition.gate.number(of: entry) != nil { append() }
                }
            }
        }
    }

    // MARK: Producers

    /// Sends or resends the request for the producer's current step.
    private func act(_ producer: Producer) {
        let turn = producer.turn
        func go(to step: Producer.Step, _ change: () -> Void = {}) {
            guard producer.turn == turn else { return }
            (producer.step, producer.turn) = (step, turn + 1)
            change()
        }
        func begin(as identity: ProducerEpoch) {
            go(to: keepsEpoch ? .add : .write(0)) {
                if identity != producer.identity { producer.sequences = [0, 0] }
                serials += 1
                producer.hasGivenUp = false
                (producer.identity, producer.serial) = (identity, serials)
            }
        }
        func call(_ request: TransactionRequest, then next: @escaping (ProducerEpoch) -> Void) {
            let deliver = { [self] in
                sendRequest(request) { result in
                    switch result {
                    case .success(let reply): next(reply.producer)
                    case .failure(let error) where error.isRetriable: break
                    case .failure(let error):
                        go(to: error.code == .producerFenced ? .dead : .initialize)
                    }
                }
            }
            if keepsEpoch { deliver() } else { send(deliver) }
        }
        let serial = producer.serial
        switch (producer.step, producer.identity) {
        case (.initialize, let identity):
            call(
                .initialize(timeout: .milliseconds(1_500), resuming: identity, spareProducerID: 1),
                then: begin)
        case (.add, let identity?):
            call(.add(partitions.map(\.participant), by: identity)) { _ in go(to: .write(0)) }
        case (.write(let index), let identity?):
            if chance(rates.givingUp) {
                return go(to: .end(commits: false)) { producer.hasGivenUp = true }
            }
            send { [self, sequence = producer.sequences[index]] in
                write(serial, sequence, by: identity, to: partitions[index]) { [self] isWritten in
                    guard isWritten else { return go(to: .initialize) }
                    go(to: index == 0 ? .write(1) : .end(commits: chance(60))) {
                        producer.sequences[index] += 1
                    }
                }
            }
        case (.end(let commits), let identity?):
            if chance(rates.givingUp) { return go(to: .initialize) }
            if commits { commitRequested.insert(serial) }
            call(
                keepsEpoch
                    ? .endInSameEpoch(commits: commits, by: identity)
                    : .end(commits: commits, by: identity, spareProducerID: nil)
            ) {
                [self] next in
                if commits { acknowledged.insert(serial) }
                // In version 1, only an epoch bump keeps that write out of the next transaction.
                if keepsEpoch, producer.hasGivenUp { return go(to: .initialize) }
                begin(as: next)
            }
        case (.dead, _), (_, nil):
            break
        }
    }
}
