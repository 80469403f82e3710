import Configuration
import Testing

@testable import NodeCore

@Suite struct PageOriginsTests {
    private func allows(_ origin: String, site: String? = nil, sentTo authority: String? = nil)
        -> Bool
    {
        var configuration = NodeConfiguration()
        configuration.advertisedListeners = [ListenerAddress(Endpoint(host: "b1.example", port: 9))]
        configuration.consoleHosts = ["proxy.example"]
        let own = origin.split(separator: "://").last.map(String.init)
        return OriginPolicy(configuration)
            .rejection(origin: origin, site: site, authority: authority ?? own) == nil
    }

    @Test(arguments: [
        "http://localhost:9092", "http://10.0.0.7:9092", "http://[::1]:9092", "http://broker1",
        "http://B1.example:9092", "https://any.example",
    ])
    func sameOriginRequestsAreAllowed(_ origin: String) {
        #expect(allows(origin))
    }

    @Test func crossOriginRequestsAreRejected() {
        #expect(!allows("http://10.0.0.9", sentTo: "10.0.0.7:9092"))
        #expect(!allows("http://localhost:3000", site: "same-site", sentTo: "localhost:9092"))
        #expect(!allows("https://evil.example", site: "cross-site"))
        #expect(!allows("null"))
    }

    @Test func aForeignHostNameIsRejected() {
        #expect(!allows("http://evil.example:9092"))
        #expect(!allows("http://10.0.0.7.evil.example:9092", site: "same-origin"))
    }

    @Test func aProxyMayChangeTheHost() {
        #expect(allows("http://proxy.example", sentTo: "10.0.0.7:9092"))
        #expect(allows("https://other.example", site: "same-origin", sentTo: "10.0.0.7:9092"))
    }
}
