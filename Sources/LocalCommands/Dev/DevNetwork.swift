import Configuration

/// The addresses that the nodes of a dev cluster listen on and advertise.
///
/// Nodes always reach each other over the loopback interface, because an address that is advertised to clients may
/// exist only outside a container. All ports are at fixed offsets from `port`.
struct DevNetwork: Sendable {
    /// The address at which some clients reach the first broker; each further broker has the next port.
    struct AdvertisedAddress: Sendable {
        let host: String
        /// `nil` for the port that the broker listens on.
        let port: Int?

        /// Parses `host`, `host:port` or `[address]:port`; returns `nil` if a client could not connect to it.
        init?(_ text: String) {
            let withPort = Endpoint(text)
            guard let endpoint = withPort ?? Endpoint(text + ":1"), endpoint.isReachable else {
                return nil
            }
            host = endpoint.host
            port = withPort?.port
        }
    }

    struct Listener: Sendable, Hashable {
        var name: String
        var bound: Endpoint
        var advertised: Endpoint
    }

    static let loopback = "127.0.0.1"
    /// The distance between the ports of one broker's client listeners.
    static let listenerPortStep = 1_000
    static let interBrokerPortOffset = 9_000
    static let controllerPortOffset = 10_000
    static let maxAdvertisedAddresses = interBrokerPortOffset / listenerPortStep

    /// The first broker's first client port.
    var port: Int
    /// The host that the brokers' client listeners bind to.
    var bindHost = DevNetwork.loopback
    /// Each of these gets a listener on every broker.
    var advertised: [AdvertisedAddress] = []
    var securityProtocol = SecurityProtocol.plaintext

    /// Whether only this machine can connect.
    var isLocal: Bool { bindHost.hasPrefix("127.") || ["localhost", "::1"].contains(bindHost) }

    /// Returns the listener of the controller at `index`, counted from 0.
    func controllerListener(_ index: Int) -> Listener {
        loopbackListener(securityProtocol.rawValue, offset: Self.controllerPortOffset + index)
    }

    /// Returns the listener on which other nodes reach the broker at `index`.
    func interBrokerListener(_ index: Int) -> Listener {
        bindHost == Self.loopback && advertised.isEmpty
            ? loopbackListener(securityProtocol.rawValue, offset: index)
            : loopbackListener("INTERNAL", offset: Self.interBrokerPortOffset + index)
    }

    /// Returns the listeners on which clients reach the broker at `index`; there is at least one.
    func clientListeners(_ index: Int) -> [Listener] {
        (0..<max(1, advertised.count)).map { number in
            let bound = Endpoint(
                host: bindHost, port: port + number * Self.listenerPortStep + index)
            let address = advertised.isEmpty ? nil : advertised[number]
            let host = address?.host ?? (bound.isWildcard ? Self.loopback : bindHost)
            return Listener(
                name: number == 0 ? securityProtocol.rawValue : "CLIENT\(number + 1)", bound: bound,
                advertised: Endpoint(
                    host: host, port: address?.port.map { $0 + index } ?? bound.port))
        }
    }

    private func loopbackListener(_ name: String, offset: Int) -> Listener {
        let endpoint = Endpoint(host: Self.loopback, port: port + offset)
        return Listener(name: name, bound: endpoint, advertised: endpoint)
    }
}
