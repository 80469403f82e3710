package import Coordination
import DequeModule
import Essentials
import NIOCore
import NodeCore
import Replicas
import Synchronization

/// Writes down what a coordinator decides during one leader epoch, and tells that to those concerned once it is committed.
///
/// The coordinator runs ahead of the log. Whatever it says waits in `held`, in order, until the high watermark has
/// passed all that was decided before. Records that can't be written for a moment wait, too, and nothing new is
/// begun meanwhile. Where the epoch ends first, nobody has heard of what was decided, and nothing of it counts.
package final class CoordinatorLog: @unchecked Sendable {
    // Sendable: used on the partition's event loop only.

    private struct Held {
        /// What has to be committed first; `nil` until that is written.
        var end: Offset?
        let since: MonotonicTime
        /// `nil` once nobody wants to hear it any more.
        var tell: (() -> Void)?
        /// Ends the wait of those who want an answer; what is decided stays so.
        var giveUp: ((Failure) -> Void)?
        /// There is nothing to be told but that answer.
        var isRead = false
    }

    let replica: Replica
    let epoch: LeaderEpoch
    /// Gives the records that are made only when a batch is written, as decisions.
    var collect: (() -> [[StoredRecord]])?
    /// Called when the coordinator has been stepped by something that it had begun itself.
    var afterStep: (() -> Void)?

    /// The records of each decision that is not in the log yet.
    private var unwritten: [[StoredRecord]] = []
    /// A batch is to be written, be it only to prove that this broker still leads.
    private var needsWrite = false
    private var isWriteScheduled = false
    private var writtenEnd: Offset = 0
    private var committedEnd: Offset = 0
    private var held = Deque<Held>()
    private var isTelling = false
    private(set) var hasEnded = false

    /// The most calls that wait for an answer.
    static let maxCalls = 50_000
    /// How long somebody waits for what is decided to be committed.
    private static let patience = Duration.seconds(30)

    init(of replica: Replica, epoch: LeaderEpoch) {
        self.replica = replica
        self.epoch = epoch
    }

    var limits: StateLimits { replica.environment.limits }
    package var time: Moment { Moment(now: now, wallClock: wallClock) }

    // MARK: What the coordinator decides

    /// - Throws: why nothing new is begun at the moment.
    func checkWritable() throws(Failure) {
        do throws(Failure) {
            try replica.checkWritable()
        } catch {
            throw Failure(
                .coordinatorNotAvailable,
                "this coordinator can't write down what changes: \(error.message)")
        }
    }

    /// Has the records of one decision written, all in the same batch.
    func add(_ records: [StoredRecord]) {
        guard !records.isEmpty else { return }
        unwritten.append(records)
        writeSoon()
    }

    /// Answers with what `body` sees, or has just decided, once that is committed.
    func answer<Answer>(_ call: ServiceCall<Answer>, _ body: () throws(Failure) -> Answer) {
        guard held.count < Self.maxCalls else {
            return call.fail(
                Failure(
                    .coordinatorNotAvailable,
                    "what this coordinator has decided is not confirmed by enough replicas; try again when "
                        + "more are back"))
        }
        let result = Result(catching: body)
        hold({ call.complete(result) }, giveUp: { call.fail($0) }, isRead: true)
    }

    // MARK: What the coordinator asks of others

    /// A call in this broker's own name; `completion` is not called after the epoch has ended.
    func call<Answer>(_ completion: @escaping (Result<Answer, Failure>) -> Void) -> ServiceCall<
        Answer
    > {
        ServiceCall(node: self, on: replica.eventLoop) { [self] result in
            resume { completion(result) }
        }
    }

    /// Calls `body` after a pause, unless the epoch has ended by then.
    func after(_ pause: Duration, _ body: @escaping () -> Void) {
        replica.eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(pause)) { [self] in
            resume(body)
        }
    }

    private func resume(_ body: () -> Void) {
        guard !hasEnded else { return }
        body()
        afterStep?()
    }

    // MARK: The log

    /// Writes at the end of this turn of the event loop, so that all that is decided in it shares a batch.
    func writeSoon() {
        needsWrite = true
        guard !isWriteScheduled else { return }
        isWriteScheduled = true
        replica.eventLoop.assumeIsolated().execute { [self] in
            isWriteScheduled = false
            write()
        }
    }

    private func write() {
        guard needsWrite, !hasEnded else { return }
        unwritten += collect?() ?? []
        if !limits.storesOwners.load(ordering: .relaxed) {
            unwritten = unwritten.map { $0.map { $0.owned(by: .anonymous) } }
        }
        repeat {
            var rest = unwritten
            do throws(Failure) {
                try replica.checkWritable()
                writtenEnd = try replica.append(
                    own: CoordinatorBatch.encode(first: &rest, timestamp: wallClock))
            } catch {
                // Nothing of this batch was appended, and `look` tries again.
                return
            }
            unwritten = rest
        } while !unwritten.isEmpty
        needsWrite = false
        var index = held.count
        while index > 0, held[index - 1].end == nil {
            index -= 1
            held[index].end = writtenEnd
        }
    }

    /// Lets nothing be told from now on before a batch is committed that is written after this.
    ///
    /// That takes all in-sync replicas, of which one would lead if this broker did not.
    func prove() {
        writeSoon()
        hold({}, giveUp: { _ in })
    }

    /// How long the oldest proof, or whatever else was decided, has not been committed.
    var oldestWait: Duration { held.first.map { now - $0.since } ?? .zero }

    func committed(to end: Offset) {
        committedEnd = max(committedEnd, end)
        tellCommitted()
    }

    /// Calls `tell` when all that is decided so far is committed.
    func hold(
        _ tell: @escaping () -> Void, giveUp: @escaping (Failure) -> Void, isRead: Bool = false
    ) {
        held.append(
            Held(
                end: needsWrite ? nil : writtenEnd, since: now, tell: tell, giveUp: giveUp,
                isRead: isRead))
        tellCommitted()
    }

    private func tellCommitted() {
        // Whoever is told something may at once cause the next step: its turn comes after this one.
        guard !isTelling else { return }
        isTelling = true
        defer { isTelling = false }
        while let first = held.first,
            first.end.map({ $0 <= committedEnd }) ?? false || BrokenRule.tellUncommitted.isBroken
        {
            held.removeFirst().tell?()
        }
    }

    // MARK: Time

    /// Whether `look` has something to look at.
    var needsLook: Bool { !held.isEmpty || needsWrite }

    /// Tries again to write what could not be written, and ends waits that take too long.
    func look() {
        write()
        let start = now - Self.patience
        var index = 0
        while index < held.count, held[index].since <= start {
            let giveUp = held[index].giveUp
            held[index].giveUp = nil
            if held[index].isRead { held[index].tell = nil }
            index += 1
            giveUp?(
                Failure(
                    .requestTimedOut,
                    "the coordinator has noted the change, but not enough replicas confirmed that in "
                        + "time; whether it remains is unknown"))
        }
    }

    private var now: MonotonicTime { replica.shard.now }
    private var wallClock: Int64 { replica.environment.wallClock() }

    // MARK: The end

    /// Tells all who wait that this broker coordinates no longer.
    func end(_ error: Failure) {
        hasEnded = true
        let held = held
        self.held = []
        unwritten = []
        (collect, afterStep) = (nil, nil)
        for waiting in held { waiting.giveUp?(error) }
    }
}

/// The calls that wait for a coordinator's answers; on its event loop only.
final class CoordinatorCalls<Answer: Sendable> {
    private var calls: [CallNumber: ServiceCall<Answer>] = [:]
    private(set) var next = CallNumber(1)

    /// - Returns: the number by which the coordinator answers it.
    func add(_ call: ServiceCall<Answer>) throws(Failure) -> CallNumber {
        guard calls.count < CoordinatorLog.maxCalls else {
            throw Failure(
                .coordinatorNotAvailable,
                "\(calls.count) calls wait for this coordinator already; try again in a moment")
        }
        calls[next] = call
        defer { next.number += 1 }
        return next
    }

    /// Gives these answers when all that is decided so far is committed.
    func tell(
        _ answers: [(call: CallNumber, result: Result<Answer, Failure>)], after log: CoordinatorLog
    ) {
        guard !answers.isEmpty else { return }
        log.hold { [self] in
            for (call, result) in answers { calls.removeValue(forKey: call)?.complete(result) }
        } giveUp: { [self] error in
            for (call, _) in answers { calls.removeValue(forKey: call)?.fail(error) }
        }
    }

    func end(_ error: Failure) {
        let waiting = calls.sorted { $0.key.number < $1.key.number }
        calls = [:]
        for (_, call) in waiting { call.fail(error) }
    }
}
