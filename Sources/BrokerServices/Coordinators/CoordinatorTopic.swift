package import Configuration
package import Controller
import Essentials
import Logging
package import Metadata
import Synchronization

/// Sees to it that an internal topic is made when it is first needed.
///
/// Brokers may race: the controller makes it once, and whoever comes later finds it.
final class CoordinatorTopic: Sendable {
    private struct State {
        var isCreating = false
        var lastFailure: Failure?
    }

    private let create: @Sendable () async throws -> Void
    private let logger: Logger
    // A lock: calls on any loop want it.
    private let state = Mutex(State())

    /// How long to wait after a failure.
    private static let pause = Duration.milliseconds(500)

    /// - Parameter create: has the active controller make the topic.
    init(logger: Logger, create: @escaping @Sendable () async throws -> Void) {
        self.logger = logger
        self.create = create
    }

    /// Begins to make the topic, unless that is under way.
    ///
    /// - Returns: what went wrong the last time, if anything did.
    func make() -> Failure? {
        let (begins, known) = state.withLock { state in
            defer { state.isCreating = true }
            return (!state.isCreating, state)
        }
        if begins { Task { await self.attempt() } }
        return known.lastFailure
    }

    private func attempt() async {
        var failure: Failure?
        do {
            try await create()
        } catch let error as Failure {
            if error.code != .topicAlreadyExists { failure = error }
        } catch {
            failure = Failure(.unknownServerError, "\(error)")
        }
        if let failure {
            logger.warning(
                "an internal topic can't be made, trying again",
                metadata: ["error": "\(failure)"])
            try? await Task.sleep(for: Self.pause)
        }
        state.withLock { [failure] in $0 = State(lastFailure: failure) }
    }
}

extension NodeConfiguration {
    /// The replicas that internal topics are to have; `nil` where nothing is configured.
    package func internalReplicationFactor(in image: MetadataImage) -> Int? {
        self.offsetsTopicReplicationFactor
            ?? image.settings(of: .clusterDefault, node: self).defaultReplicationFactor
    }
}

extension NewTopic {
    /// An internal topic as this broker's configuration wants it.
    package static func coordinators(
        _ name: String, _ configuration: NodeConfiguration, _ image: MetadataImage
    ) -> NewTopic {
        let wanted = configuration.internalReplicationFactor(in: image) ?? 0
        var configs = [
            Settings.all.segmentBytes.name: String(configuration.offsetsTopicSegmentBytes)
        ]
        configs[Settings.all.cleanupPolicy.name] = Settings.all.cleanupPolicy.write([.compact])
        return NewTopic(
            name: name, partitions: configuration.offsetsTopicPartitions,
            replicationFactor: wanted, configs: configs)
    }
}
