import Foundation
import KafkaWire
import Testing

@testable import KafkaServer

@Suite struct KafkaAPITableTests {
    @Test func thePageListsExactlyTheSupportedAPIs() throws {
        let page = URL(fileURLWithPath: #filePath + "/../../../../Deploy/kafka-apis.md")
        let lines = try String(contentsOf: page.standardized, encoding: .utf8).split(
            separator: "\n")
        let documented = lines.filter { $0.hasPrefix("|") }.dropFirst(2).map { String($0) }
        let supported = KafkaAPITable.entries.map { entry in
            let (first, last) = (entry.versions.lowerBound, entry.versions.upperBound)
            let versions = first == last ? "\(first)" : "\(first)-\(last)"
            return "| \(entry.key) | \(entry.name) | \(versions) |"
        }
        #expect(documented == supported)
    }

    @Test func noAPIIsListedTwice() {
        #expect(Set(KafkaAPITable.entries.map(\.key)).count == KafkaAPITable.entries.count)
    }

    @Test func routesServeTheAPIsOfTheirHandlers() {
        let routes = KafkaRoutes(handlers: [KafkaAuthentication.Handler()])
        #expect(routes.methodNames == ["unknown", "SaslHandshake", "SaslAuthenticate"])
        let limit = routes[Kafka.SaslAuthenticate.key]?.options.maxRequestBytes
        #expect(limit == KafkaAuthentication.maxRequestBytes)
    }
}
