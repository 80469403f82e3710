import Essentials
import Groups

/// Connections between clients and brokers, which may delay or drop messages but never reorder them.
extension GroupSimulation {
    struct Route: Hashable {
        var client: Int
        var broker: Int
    }

    struct Link {
        var client: Int
        var clientRun: Int
        var broker: Int
        var brokerRun: Int
        var isOpenAtClient = true
        var isOpenAtBroker = true
        var lastArrivalAtBroker = MonotonicTime.zero
        var lastArrivalAtClient = MonotonicTime.zero
        /// The broker's last contact with the client.
        var lastContact = MonotonicTime.zero
        /// The member whose stream is open here, and the idle timeout of the connection.
        var stream: MemberStream?
        var idleTimeout = Duration.zero

        var route: Route { Route(client: client, broker: broker) }
    }

    /// Connects to the broker that the client believes to be the coordinator.
    func connect(_ client: SimulatedClient) -> Int {
        let broker = isFaulty && chance(0.1) ? random(0...brokers.count - 1) : leader
        links.append(
            Link(
                client: client.number, clientRun: client.run, broker: broker,
                brokerRun: brokers[broker].run, lastContact: now))
        return links.count - 1
    }

    func send(_ request: GroupRequest, on link: Int) {
        let arrival = max(
            now + networkDelay(), links[link].lastArrivalAtBroker,
            blockedToBroker[links[link].route] ?? .zero)
        links[link].lastArrivalAtBroker = arrival
        schedule(.arriveAtBroker(link: link, request), at: arrival)
    }

    func reply(_ reply: GroupReply, on link: Int) {
        let arrival = max(
            now + networkDelay(), links[link].lastArrivalAtClient,
            blockedToClient[links[link].route] ?? .zero)
        links[link].lastArrivalAtClient = arrival
        schedule(.arriveAtClient(link: link, reply), at: arrival)
    }

    private func networkDelay() -> Duration {
        isFaulty && chance(plan.delayRate)
            ? .milliseconds(random(5...900)) : .microseconds(random(100...2_000))
    }

    /// The client closes the connection; messages already sent may still arrive at any time.
    func close(_ link: Int) {
        guard links[link].isOpenAtClient else { return }
        links[link].isOpenAtClient = false
        endAtBroker(link)
    }

    private func endAtBroker(_ link: Int) {
        if clients[links[link].client].hasStream {
            send(.end, on: link)
        } else {
            // Kafka's protocol cannot distinguish a commit in flight on an old connection from a newer one.
            links[link].isOpenAtBroker = false
        }
    }

    /// The network resets the connection, and both sides notice.
    func abortConnection(_ link: Int) {
        guard links[link].isOpenAtClient else { return }
        links[link].isOpenAtClient = false
        let client = clients[links[link].client]
        if client.link == link { client.lostLink() }
        endAtBroker(link)
    }

    // MARK: Arrivals

    func arriveAtBroker(_ link: Int, _ request: GroupRequest) {
        let broker = links[link].broker
        guard brokers[broker].isUp, brokers[broker].run == links[link].brokerRun else {
            // No process is listening, so the connection is refused.
            if links[link].isOpenAtClient { reply(.end, on: link) }
            return
        }
        guard links[link].isOpenAtBroker else { return }
        links[link].lastContact = now
        switch request {
        case .ping(let sentAt): reply(.pong(sentAt: sentAt), on: link)
        case .end:
            links[link].isOpenAtBroker = false
            endStream(of: link, isGone: true)
        case .join(let request, let releasesAtOnce):
            join(request, releasesAtOnce: releasesAtOnce, on: link)
        case .call(let call, let work): perform(work, call, on: link)
        }
    }

    func arriveAtClient(_ link: Int, _ reply: GroupReply) {
        let client = clients[links[link].client]
        guard client.isRunning, client.run == links[link].clientRun, links[link].isOpenAtClient
        else { return }
        if case .end = reply {
            links[link].isOpenAtClient = false
            if client.link == link { client.lostLink() }
        } else if client.link == link {
            client.receive(reply)
        }
    }

    /// The broker closes the connection of a member that does not even acknowledge PINGs.
    func checkIdleTimeout(_ link: Int) {
        guard links[link].isOpenAtBroker, links[link].stream != nil else { return }
        let end = links[link].lastContact + links[link].idleTimeout
        guard now >= end else { return schedule(.checkIdleTimeout(link: link), at: end) }
        logEvent("broker \(links[link].broker) times out client \(links[link].client)")
        links[link].isOpenAtBroker = false
        endStream(of: link, isGone: false)
        reply(.end, on: link)
    }
}
