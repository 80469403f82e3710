import BrokerServices
import DataProtos
import Essentials
import KafkaWire
import NIOCore
import NodeCore
import Replicas
import SwiftProtobuf

/// Maps Kafka's group configs to share group settings.
extension KafkaAdmin {
    static let groupType: Int8 = 32

    func alterShareGroup(
        _ resource: Kafka.IncrementalAlterConfigs.Request.Resource, validateOnly: Bool,
        for caller: Caller
    ) async throws(Failure) {
        let services = try services.broker()
        try services.shareGroups.authorize(
            GroupAccess(.administer, resource.resourceName), of: caller)
        var request = WireConfigureQueueRequest.with { $0.group = resource.resourceName }
        for config in resource.configs {
            // Without a value, the config returns to Kafka's default.
            let value = config.configOperation == 0 ? config.value : nil
            switch (config.name, value, Int32(value ?? "")) {
            case ("share.auto.offset.reset", "earliest", _): request.settings.start = .earliest
            case ("share.auto.offset.reset", "latest", _), ("share.auto.offset.reset", nil, _):
                request.settings.start = .latest
            case ("share.record.lock.duration.ms", nil, _): request.settings.lockMs = 30_000
            case ("share.record.lock.duration.ms", _, let number?): request.settings.lockMs = number
            case ("share.delivery.count.limit", nil, _): request.settings.maxDeliveries = 5
            case ("share.delivery.count.limit", _, let number?):
                request.settings.maxDeliveries = number
            case ("share.isolation.level", "read_committed", _): break
            default:
                throw Failure(
                    .invalidConfig,
                    "the supported group configs are share.auto.offset.reset (earliest or latest), share.record.lock.duration.ms"
                        + " and share.delivery.count.limit; for more see: millrace group configure --help"
                )
            }
        }
        guard !validateOnly else { return }
        let loop = services.partitions.replicas.shards[0].eventLoop
        let result = await withCheckedContinuation {
            (done: CheckedContinuation<Result<WireQueueSettings, Failure>, Never>) in
            loop.execute { [request] in
                services.shareGroups.configure(
                    request,
                    ServiceCall(from: caller, on: loop, mayBeForwarded: true) {
                        done.resume(returning: $0)
                    })
            }
        }
        _ = try result.get()
    }
}
