import Coordination
import Essentials
import Groups
import SimulationSupport

/// A deterministic simulation of groups, their members and coordinator failovers under faults.
///
/// After a period of faults everything is healed, and the groups must become stable and consume all records. The
/// members' observations are checked after every event.
final class GroupSimulation {
    indirect enum Event {
        case arriveAtBroker(link: Int, GroupRequest)
        case arriveAtClient(link: Int, GroupReply)
        /// A client's idle timeout may have expired.
        case checkIdleTimeout(link: Int)
        case act(client: Int, run: Int)
        case startClient(Int)
        case startBroker(Int)
        case elect
        case load(broker: Int, epoch: Int)
        case resign(broker: Int, epoch: Int)
        case tick(broker: Int, epoch: Int)
        case commit(end: Int, epoch: Int)
        case metadata(broker: Int, version: Int)
        case produce
        case changeTopics
        case outsider
        case fault
        case checkConvergence
    }

    let plan: Plan
    var generator: SeededGenerator
    var checker = GroupChecker()
    private(set) var now = MonotonicTime(nanoseconds: 1_000_000_000)
    private(set) var steps = 0
    private var queue = EventQueue<Event>()
    var isFaulty = true
    var isConverged = false
    var convergenceProblem = ""
    var log: ((String) -> Void)?

    var brokers: [SimulatedBroker]
    var leader = 0
    var offsetsLog = OffsetsLog()
    var lastCommit = MonotonicTime.zero
    var settings = GroupSettings()
    let brokenRule: BrokenRule?

    var clients: [SimulatedClient] = []
    var links: [Link] = []
    /// Until when each direction between a client and a broker is partitioned.
    var blockedToBroker: [Route: MonotonicTime] = [:]
    var blockedToClient: [Route: MonotonicTime] = [:]

    /// Every version of the topic metadata.
    var topics = [SimulatedTopics()]
    var highWatermarks: [TopicPartition: Int64] = [:]
    /// The requests of operators.
    var outsiderCalls: [PendingRequestID: OperatorRequest] = [:]
    var callCount: UInt64 = 0

    init(seed: UInt64, brokenRule: BrokenRule? = nil) {
        var generator = SeededGenerator(seed: seed)
        plan = Plan(using: &generator)
        self.generator = generator
        self.brokenRule = brokenRule
        brokers = (0..<3).map { _ in SimulatedBroker() }
        settings.sessionTimeout = plan.sessionTimeout
        settings.heartbeatInterval = .milliseconds(400)
        settings.rebalanceTimeout = plan.rebalanceTimeout
        #if DEBUG
            settings.brokenRule = brokenRule
        #endif
        for broker in brokers.indices {
            // The monotonic clocks of different machines are unrelated.
            brokers[broker].clockLead = .seconds(Int.random(in: 0...1_000, using: &self.generator))
        }
        for number in 0..<plan.topicCount { createTopic("topic-\(number)") }
        for broker in brokers.indices { brokers[broker].metadataVersion = topics.count - 1 }
        for number in 0..<plan.clientCount {
            clients.append(SimulatedClient(number: number, in: self))
        }
    }

    /// Runs to the end or to the first violation, and returns the violations.
    func run() -> [String] {
        schedule(.elect, after: .zero)
        for client in clients.indices {
            schedule(.startClient(client), after: .milliseconds(random(0...3_000)))
        }
        schedule(.produce, after: .milliseconds(10))
        schedule(.fault, after: .seconds(1))
        schedule(.changeTopics, after: .seconds(2))
        schedule(.outsider, after: .milliseconds(500))
        run(until: now + plan.faultTime)
        guard checker.violations.isEmpty else { return checker.violations }
        heal()
        run(until: now + plan.timeToSettle)
        if checker.violations.isEmpty, !isConverged { checker.fail("G8: \(convergenceProblem)") }
        return checker.violations
    }

    private func run(until end: MonotonicTime) {
        while checker.violations.isEmpty, !isConverged, let time = queue.nextTime, time <= end,
            let next = queue.popFirst()
        {
            now = max(now, time)
            steps += 1
            if steps > 300_000 { checker.fail("G8: too many steps") }
            perform(next)
        }
        now = max(now, end)
    }

    private func perform(_ scheduled: EventQueue<Event>.Scheduled) {
        let event = scheduled.event
        if let time = pauseEnd(for: event), time > now {
            queue.postpone(scheduled, to: time)
            return
        }
        switch event {
        case .arriveAtBroker(let link, let request): arriveAtBroker(link, request)
        case .arriveAtClient(let link, let reply): arriveAtClient(link, reply)
        case .checkIdleTimeout(let link): checkIdleTimeout(link)
        case .act(let client, let run):
            guard clients[client].run == run, clients[client].isRunning else { return }
            clients[client].act()
            schedule(event, after: .milliseconds(random(30...150)))
        case .startClient(let client): startClient(client)
        case .startBroker(let broker): brokers[broker].isUp = true
        case .elect: elect()
        case .load(let broker, let epoch): load(broker, epoch)
        case .resign(let broker, let epoch): resign(broker, epoch)
        case .tick(let broker, let epoch): tick(broker, epoch)
        case .commit(let end, let epoch): commit(end, epoch)
        case .metadata(let broker, let version): learnTopics(broker, version)
        case .produce: produce()
        case .changeTopics: changeTopics()
        case .outsider: sendOperatorRequest()
        case .fault:
            guard isFaulty else { return }
            injectFault()
            schedule(.fault, after: plan.meanTimeBetweenFaults / 10 * random(1...19))
        case .checkConvergence:
            checkConvergence()
            schedule(.checkConvergence, after: .milliseconds(250))
        }
    }

    /// Until when the event's target process is paused.
    private func pauseEnd(for event: Event) -> MonotonicTime? {
        switch event {
        case .arriveAtBroker(let link, _), .checkIdleTimeout(let link):
            brokers[links[link].broker].pausedUntil
        case .load(let broker, _), .resign(let broker, _), .tick(let broker, _),
            .metadata(let broker, _):
            brokers[broker].pausedUntil
        case .commit: brokers[leader].pausedUntil
        case .arriveAtClient(let link, _): clients[links[link].client].pausedUntil
        case .act(let client, _): clients[client].pausedUntil
        default: nil
        }
    }

    // MARK: Randomness

    func schedule(_ event: Event, after delay: Duration) { queue.add(event, at: now + delay) }
    func schedule(_ event: Event, at time: MonotonicTime) { queue.add(event, at: time) }

    func chance(_ probability: Double) -> Bool {
        Double.random(in: 0..<1, using: &generator) < probability
    }

    func random(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &generator) }

    func logEvent(_ text: @autoclosure () -> String) {
        if let log { log("\(now) \(text())") }
    }
}
