import BrokerServices
import Configuration
import DataProtos
import Essentials

/// The group configs of Kafka that map to a share group's settings (KIP-932); the others are in the metadata.
enum ShareGroupConfig: String, CaseIterable {
    case offsetReset = "share.auto.offset.reset"
    case deliveryLimit = "share.delivery.count.limit"
    case isolationLevel = "share.isolation.level"
    case lockDuration = "share.record.lock.duration.ms"

    /// Sets the config's field; `nil` restores the default.
    ///
    /// - Throws: `INVALID_CONFIG`.
    func set(_ text: String?, in settings: inout WireQueueSettings) throws(Failure) {
        let text = text?.trimmingWhitespace ?? value(in: ShareGroupService.defaultSettings)
        switch (self, text, Int32(text)) {
        case (.offsetReset, "earliest", _): settings.start = .earliest
        case (.offsetReset, "latest", _): settings.start = .latest
        case (.deliveryLimit, _, let number?): settings.maxDeliveries = number
        case (.isolationLevel, "read_committed", _): break
        case (.lockDuration, _, let number?): settings.lockMs = number
        default:
            throw Failure(.invalidConfig, "\(rawValue) takes \(format.dynamicConfigDescription)")
        }
        try ShareGroupService.validate(settings)
    }

    func isDefault(in settings: WireQueueSettings) -> Bool {
        value(in: settings) == value(in: ShareGroupService.defaultSettings)
    }

    /// - Parameters:
    ///   - settings: `nil` if the group is not a share group.
    ///   - isSet: whether to describe even the default value as the group's own.
    func entry(for settings: WireQueueSettings?, isSet: Bool) -> KafkaConfig {
        let fallback = value(in: ShareGroupService.defaultSettings)
        var values = [KafkaConfig.Value(rawValue, fallback, .defaultConfig)]
        let own = settings.map(value) ?? fallback
        if isSet || own != fallback {
            values.insert(KafkaConfig.Value(rawValue, own, .group), at: 0)
        }
        return KafkaConfig(
            name: rawValue, values: values, format: format, documentation: documentation)
    }

    private func value(in settings: WireQueueSettings) -> String {
        switch self {
        case .offsetReset: settings.start == .earliest ? "earliest" : "latest"
        case .deliveryLimit: String(settings.maxDeliveries)
        case .isolationLevel: "read_committed"
        case .lockDuration: String(settings.lockMs)
        }
    }

    private var format: ValueFormat {
        switch self {
        case .offsetReset: .oneOf(["earliest", "latest"])
        case .deliveryLimit: .integer(1...Int64(Int32.max))
        case .isolationLevel: .oneOf(["read_committed"])
        case .lockDuration: .integer(100...3_600_000, unit: "milliseconds")
        }
    }

    private var documentation: String {
        switch self {
        case .offsetReset: "Where the share group starts in a partition that it has not read."
        case .deliveryLimit: "How often a record is delivered before it is discarded."
        case .isolationLevel: "Share groups deliver only the records of committed transactions."
        case .lockDuration: "How long a consumer holds a record before it is delivered again."
        }
    }
}
