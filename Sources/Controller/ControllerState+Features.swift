import Access
package import Essentials
import HashTreeCollections
import Metadata

/// The metadata levels that nodes have reported as supported.
package struct ReportedLevels: Equatable, Sendable {
    /// Every voter of the quorum; `nil` for one that has not reported.
    package var voters: [NodeID: ClosedRange<Int32>?]
    /// The other nodes that have reported, mainly brokers.
    package var observers: [NodeID: ClosedRange<Int32>]

    package init(
        voters: [NodeID: ClosedRange<Int32>?] = [:], observers: [NodeID: ClosedRange<Int32>] = [:]
    ) {
        self.voters = voters
        self.observers = observers
    }
}

package struct FeatureUpdate: Equatable, Sendable {
    package var name: String
    /// `nil` for the highest that every node supports.
    package var level: Int32?

    package init(name: String, level: Int32? = nil) {
        self.name = name
        self.level = level
    }
}

package struct FeatureDescription: Equatable, Sendable {
    package var name: String
    /// `nil` before the first is set.
    package var finalizedLevel: Int32?
    /// The levels that all reporting nodes support; `nil` if they have none in common.
    package var supportedLevels: ClosedRange<Int32>?

    package init(
        name: String, finalizedLevel: Int32?, supportedLevels: ClosedRange<Int32>?
    ) {
        self.name = name
        self.finalizedLevel = finalizedLevel
        self.supportedLevels = supportedLevels
    }
}

extension ControllerState {
    /// Raises feature levels, once every node that must read the new records can (KIP-584).
    ///
    /// - Parameter saltKey: random bytes, which become `AccessImage.saltKey` with the level that can store them.
    package func updateFeatures(
        _ updates: [FeatureUpdate], reported: ReportedLevels, saltKey: [UInt8]? = nil
    ) throws(Failure) -> ControllerResult<[FeatureDescription]> {
        guard Set(updates.map(\.name)).count == updates.count else {
            throw Failure(.invalidRequest, "a feature is listed twice; list it once")
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        for update in updates {
            let level = try validatedLevel(update, reported)
            if level != image.features[update.name] {
                builder.append(.featureLevel(name: update.name, level: level))
            }
        }
        let needed = MetadataFeatures.bytewisePrincipals
        if let saltKey, image.featureLevel < needed, builder.image.featureLevel >= needed {
            builder.append(.access(.saltKey(saltKey)))
        }
        return builder.result(Self.describe(builder.image, nodeLevels(reported)))
    }

    /// Every feature with its level, in the speculative image.
    package func describeFeatures(reported: ReportedLevels) -> [FeatureDescription] {
        Self.describe(image, nodeLevels(reported))
    }

    private static func describe(
        _ image: MetadataImage, _ nodes: [NodeLevels]
    ) -> [FeatureDescription] {
        MetadataFeatures.names.map { name in
            let all =
                nodes.compactMap(\.levels) + [MetadataFeatures.supportedLevels(of: name) ?? 0...0]
            let lowest = all.map(\.lowerBound).max() ?? 0
            let highest = all.map(\.upperBound).min() ?? 0
            return FeatureDescription(
                name: name, finalizedLevel: image.features[name],
                supportedLevels: lowest <= highest ? lowest...highest : nil)
        }
    }

    private func validatedLevel(
        _ update: FeatureUpdate, _ reported: ReportedLevels
    ) throws(Failure) -> Int32 {
        func fail(_ reason: String) -> Failure {
            Failure(.featureUpdateFailed, reason)
        }
        let name = MetadataFeatures.publicName(of: update.name)
        guard let own = MetadataFeatures.supportedLevels(of: update.name) else {
            let names = MetadataFeatures.names.map(MetadataFeatures.publicName(of:))
            let advice =
                nearest(to: name, among: names).map { "did you mean '\($0)'?" }
                ?? "there are: \(names.joined(separator: ", "))"
            throw fail("there is no feature '\(name)'; \(advice)")
        }
        let nodes = nodeLevels(reported)
        let current = image.features[update.name] ?? 0
        let level: Int32
        if let wanted = update.level {
            level = wanted
        } else {
            level = nodes.reduce(own.upperBound) { min($0, $1.levels?.upperBound ?? $0) }
        }
        guard level >= current else {
            throw fail(
                "\(name) is at level \(current) and cannot be downgraded: records of that level may "
                    + "already have been written")
        }
        if level == current { return level }
        guard own.contains(level) else {
            throw fail(
                "\(name) \(level) is not supported by this release, which supports \(own.text); "
                    + "upgrade every node first")
        }
        for node in nodes {
            guard let levels = node.levels else {
                throw fail(
                    "\(node.label) has not reported which levels of \(name) it supports; "
                        + "\(node.remedy)")
            }
            guard levels.contains(level) else {
                throw fail(
                    "\(node.label) supports \(name) \(levels.text) and not \(level); upgrade it"
                        + (node.isBroker ? ", or unregister it" : ", or remove it from the voters"))
            }
        }
        return level
    }

    /// A node that must be able to read the metadata, and the levels that it supports, if known.
    private struct NodeLevels {
        var id: NodeID
        var isBroker: Bool
        var levels: ClosedRange<Int32>?

        var label: String { isBroker ? "broker \(id)" : "controller \(id)" }
        var remedy: String {
            isBroker ? "start it, or unregister it" : "start it, or remove it from the voters"
        }
    }

    private func nodeLevels(_ reported: ReportedLevels) -> [NodeLevels] {
        let voters = reported.voters.sorted { $0.key < $1.key }.map { id, levels in
            NodeLevels(id: id, isBroker: false, levels: levels)
        }
        let brokers = image.brokers.values.sorted { $0.id < $1.id }.map { broker in
            NodeLevels(
                id: broker.id, isBroker: true,
                levels: broker.featureLevels ?? reported.observers[broker.id])
        }
        return voters + brokers
    }
}
