import Essentials
import Groups

/// Fault injection.
extension GroupSimulation {
    /// A paused broker loses its leaderships after this long; clients try another broker earlier.
    static let brokerSession = Duration.milliseconds(1_600)

    func injectFault() {
        guard let client = clients.randomElement(using: &generator) else { return }
        let broker = chance(0.7) ? leader : random(0...brokers.count - 1)
        switch random(0...15) {
        case 0, 1: if let link = client.link { abortConnection(link) }
        case 2...4: block(Route(client: client.number, broker: broker))
        case 5, 6:
            client.pausedUntil = now + .milliseconds(random(50...9_000))
            logEvent("client \(client.number) is paused until \(client.pausedUntil)")
        case 7, 8: kill(client, losingPower: chance(0.3))
        case 9, 10:
            if client.isRunning, client.leavesBy == nil {
                client.leavesBy = now + .milliseconds(random(0...3_000))
            }
        case 11: crash(broker)
        case 12, 13: elect()
        case 14: pause(broker)
        default:
            brokers[broker].wallClockLead = Int64(random(-3_600_000...3_600_000))
            logEvent("broker \(broker) has a clock jump")
        }
    }

    private func block(_ route: Route) {
        let end = now + .milliseconds(random(50...8_000))
        let direction = random(0...2)
        logEvent("client \(route.client) and broker \(route.broker) are partitioned until \(end)")
        if direction != 1 { blockedToBroker[route] = end }
        if direction != 2 { blockedToClient[route] = end }
    }

    private func kill(_ client: SimulatedClient, losingPower: Bool) {
        guard client.isRunning else { return }
        logEvent("client \(client.number) dies")
        client.isRunning = false
        if !losingPower, let link = client.link { close(link) }
        schedule(.startClient(client.number), after: .milliseconds(random(10...6_000)))
    }

    func startClient(_ number: Int) {
        guard !clients[number].isRunning else { return }
        clients[number].start()
        schedule(.act(client: number, run: clients[number].run), after: .milliseconds(1))
    }

    private func crash(_ broker: Int) {
        guard brokers[broker].isUp else { return }
        logEvent("broker \(broker) dies")
        brokers[broker].isUp = false
        brokers[broker].run += 1
        brokers[broker].role = .following
        brokers[broker].pausedUntil = .zero
        let isNoticed = chance(0.7)
        for link in links.indices
        where links[link].broker == broker && links[link].isOpenAtBroker {
            links[link].isOpenAtBroker = false
            links[link].stream = nil
            if isNoticed, links[link].isOpenAtClient { reply(.end, on: link) }
        }
        schedule(.startBroker(broker), after: .milliseconds(random(100...5_000)))
        if broker == leader { schedule(.elect, after: .milliseconds(random(20...1_500))) }
    }

    private func pause(_ broker: Int) {
        let time = Duration.milliseconds(random(50...5_000))
        brokers[broker].pausedUntil = now + time
        logEvent("broker \(broker) is paused until \(brokers[broker].pausedUntil)")
        if broker == leader, time > Self.brokerSession {
            schedule(.elect, after: Self.brokerSession)
        }
    }

    /// Heals all faults and restarts every process.
    func heal() {
        logEvent("all faults end")
        isFaulty = false
        blockedToBroker = [:]
        blockedToClient = [:]
        for client in clients {
            client.pausedUntil = now
            schedule(.startClient(client.number), after: .milliseconds(10))
        }
        for broker in brokers.indices {
            brokers[broker].pausedUntil = now
            brokers[broker].isUp = true
            schedule(
                .metadata(broker: broker, version: topics.count - 1), after: .milliseconds(5))
        }
        schedule(.elect, after: .milliseconds(100))
        schedule(.checkConvergence, after: .milliseconds(500))
    }
}
