import Configuration
import KafkaWire

/// A config entry as Kafka's tools show it.
struct KafkaConfig {
    /// The source of a value, with Kafka's `ConfigSource` codes.
    enum Source: Int8 {
        case topic = 1
        case broker = 2
        case clusterDefault = 3
        case staticBroker = 4
        case defaultConfig = 5
        case logger = 6
        case group = 8
    }

    struct Value {
        var name: String
        var value: String?
        var source: Source

        init(_ name: String, _ value: String?, _ source: Source) {
            self.name = name
            self.value = value
            self.source = source
        }
    }

    var name: String
    /// The effective value, followed by the values that it overrides, in order of precedence.
    var values: [Value]
    var isReadOnly = false
    var format: ValueFormat?
    var documentation: String

    func wire(
        synonyms: Bool, documentation: Bool
    ) -> Kafka.DescribeConfigs.Response.Result.Config {
        typealias Config = Kafka.DescribeConfigs.Response.Result.Config
        var wire = Config(
            name: name, value: values.first?.value, readOnly: isReadOnly,
            isDefault: values.first.map { $0.source == .defaultConfig } ?? true,
            configSource: values.first?.source.rawValue ?? -1, configType: type)
        if documentation { wire.documentation = self.documentation }
        if synonyms {
            wire.synonyms = values.map {
                Config.Synonym(name: $0.name, value: $0.value, source: $0.source.rawValue)
            }
        }
        return wire
    }

    /// Kafka's `ConfigType` code.
    private var type: Int8 {
        guard let format else { return 0 }
        if name == Settings.all.remoteStorage.name { return 1 }
        return switch format {
        case .boolean: 1
        case .oneOf, .text: 2
        case .integer(let range, _): range.upperBound <= Int32.max ? 3 : 5
        case .ratio: 6
        case .listOf, .list: 7
        }
    }
}
