package import Configuration
package import Controller
import Essentials
import Logging
package import Metadata
import Synchronization

/// Creates an internal topic on first use.
///
/// Brokers may race: the controller creates the topic once, and the others find that it exists.
final class CoordinatorTopic: Sendable {
    private struct State {
        var isCreating = false
        var lastFailure: Failure?
    }

    private let create: @Sendable () async throws -> Void
    private let logger: Logger
    // Used from all event loops.
    private let state = Mutex(State())

    private static let retryBackoff = Duration.milliseconds(500)

    /// `create` asks the active controller to create the topic.
    init(logger: Logger, create: @escaping @Sendable () async throws -> Void) {
        self.logger = logger
        self.create = create
    }

    /// Starts creating the topic unless that is in progress, and returns the previous attempt's error, if any.
    func startCreating() -> Failure? {
        let (starts, known) = state.withLock { state in
            defer { state.isCreating = true }
            return (!state.isCreating, state)
        }
        if starts { Task { await self.attempt() } }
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
                "failed to create an internal topic; retrying",
                metadata: ["error": "\(failure)"])
            try? await Task.sleep(for: Self.retryBackoff)
        }
        state.withLock { [failure] in $0 = State(lastFailure: failure) }
    }
}

extension NodeConfiguration {
    /// The intended replication factor of internal topics; `nil` if none is configured.
    package func internalReplicationFactor(in image: MetadataImage) -> Int? {
        self.offsetsTopicReplicationFactor
            ?? image.settings(of: .clusterDefault, node: self).defaultReplicationFactor
    }
}

extension NewTopic {
    /// An internal topic with this broker's configuration.
    package static func coordinators(
        _ name: String, _ configuration: NodeConfiguration, _ image: MetadataImage
    ) -> NewTopic {
        let replicationFactor = configuration.internalReplicationFactor(in: image) ?? 0
        var configs = [
            Settings.all.segmentBytes.name: String(configuration.offsetsTopicSegmentBytes)
        ]
        configs[Settings.all.cleanupPolicy.name] = Settings.all.cleanupPolicy.write([.compact])
        return NewTopic(
            name: name, partitions: configuration.offsetsTopicPartitions,
            replicationFactor: replicationFactor, configs: configs)
    }
}
