import Essentials
import HashTreeCollections
import KafkaWire
import Metadata

/// Handles `ApiVersions`, the first request that clients send.
struct KafkaApiVersions: Sendable {
    var image: @Sendable () -> MetadataImage = { MetadataImage() }
    /// The APIs that this node serves.
    var entries = KafkaAPITable.entries

    /// The Kafka features that clients check, with their fixed levels in this release.
    ///
    /// - `eligible.leader.replicas.version` 1: the ELR (KIP-966).
    /// - `group.version` 1: the consumer group protocol (KIP-848).
    /// - `kraft.version` 1: voters can be added and removed (KIP-853).
    /// - `metadata.version` 25: Kafka 4.0. Tools derive the release from it, and disable features if it is low or absent.
    /// - `share.version` 1: share groups (KIP-932).
    /// - `transaction.version` 2: an epoch bump with each transaction (KIP-890).
    static let fixedFeatures: [(name: String, level: Int16)] = [
        ("eligible.leader.replicas.version", 1), ("group.version", 1), ("kraft.version", 1),
        ("metadata.version", 25), ("share.version", 1), ("transaction.version", 2),
    ]

    /// The entry of ApiVersions itself, which comes last in a response.
    private static let apiVersionsEntry = advertised(KafkaAPITable.entries) {
        $0 == Kafka.ApiVersions.key
    }

    func apiVersions(_: Kafka.ApiVersions.Request, for call: KafkaCall<Kafka.ApiVersions>) {
        let all = Self.advertised(entries) { $0 != Kafka.ApiVersions.key } + Self.apiVersionsEntry
        call.respond(Kafka.ApiVersions.Response(apiKeys: all, featuresOf: image()))
    }

    /// Returns the outcome of an unsupported request: a disconnect, or for `ApiVersions` a version 0 error response.
    static func rejection(of header: KafkaRequestHeader, route: KafkaRoute?)
        -> KafkaExchange.Outcome
    {
        guard header.apiKey == Kafka.ApiVersions.key else {
            let name = route?.name ?? "API \(header.apiKey)"
            return .disconnect(reason: "version \(header.version) of \(name) is not supported")
        }
        let response = Kafka.ApiVersions.Response(
            error: .unsupportedVersion, apiKeys: apiVersionsEntry)
        return .response(
            Kafka.ApiVersions.frame(response, version: 0, correlationID: header.correlationID),
            reservations: [])
    }

    private static func advertised(
        _ entries: [KafkaAPITable.Entry], where isIncluded: (Int16) -> Bool
    ) -> [Kafka.ApiVersions.Response.API] {
        entries.filter { isIncluded($0.key) }.map { entry in
            // librdkafka before 2.11.1 disables most codecs unless the broker advertises Produce from version 0, which no
            // client uses (KAFKA-18659).
            let first = entry.key == Kafka.Produce.key ? 0 : entry.versions.lowerBound
            return .init(
                apiKey: entry.key, minVersion: first, maxVersion: entry.versions.upperBound)
        }
    }
}

extension Kafka.ApiVersions.Response {
    /// Includes the supported and the finalized feature levels (KIP-584).
    fileprivate init(apiKeys: [API], featuresOf image: MetadataImage) {
        self.init(apiKeys: apiKeys, finalizedFeaturesEpoch: image.nextOffset.rawValue)
        for (name, level) in KafkaApiVersions.fixedFeatures {
            supportedFeatures.append(.init(name: name, minVersion: level, maxVersion: level))
            finalizedFeatures.append(
                .init(name: name, maxVersionLevel: level, minVersionLevel: level))
        }
        for stored in MetadataFeatures.names {
            let name = MetadataFeatures.publicName(of: stored)
            guard let levels = MetadataFeatures.supportedLevels(of: stored) else { continue }
            supportedFeatures.append(
                .init(
                    name: name, minVersion: Int16(clamping: levels.lowerBound),
                    maxVersion: Int16(clamping: levels.upperBound)))
            guard let level = image.features[stored].map({ Int16(clamping: $0) }) else { continue }
            finalizedFeatures.append(
                .init(name: name, maxVersionLevel: level, minVersionLevel: level))
        }
    }
}
