import BrokerServices
import DataProtos
import Essentials
import Metadata
import NIOCore
import NodeCore
import Replicas
import SwiftProtobuf

/// Reads and changes the group configs that a share group's coordinator stores.
extension KafkaAdmin {
    /// Returns a share group's settings; `nil` if there is no such group.
    func shareSettings(of group: String, for caller: Caller) async throws(Failure)
        -> WireQueueSettings?
    {
        // Asking the coordinator would create its topic.
        guard metadata.topic(named: InternalTopics.shareGroupState) != nil else { return nil }
        let request = WireDescribeQueueRequest.with { $0.group = group }
        do throws(Failure) {
            return try await send(
                request, to: services.broker().shareGroups.describeConfigs, for: caller
            )
            .settings
        } catch {
            guard error.code == .groupIDNotFound else { throw error }
            return nil
        }
    }

    /// Applies the fields that `settings` has, creating the share group if needed.
    func configureShareGroup(_ group: String, _ settings: WireQueueSettings, for caller: Caller)
        async throws(Failure)
    {
        let request = WireConfigureQueueRequest.with { ($0.group, $0.settings) = (group, settings) }
        _ = try await send(request, to: services.broker().shareGroups.alterConfigs, for: caller)
    }

    private func send<Request: Message & Sendable, Response: Message & Sendable>(
        _ request: Request, to method: ShareGroupService.Method<Request, Response>,
        for caller: Caller
    ) async throws(Failure) -> Response {
        let loop = try services.broker().partitions.replicas.shards[0].eventLoop
        let result = await withCheckedContinuation {
            (done: CheckedContinuation<Result<Response, Failure>, Never>) in
            loop.execute {
                method(
                    request,
                    ServiceCall(from: caller, on: loop, mayBeForwarded: true) {
                        done.resume(returning: $0)
                    })
            }
        }
        return try result.get()
    }
}
