import Essentials

/// The `KAFKA_*` variables of Apache's and Confluent's container images, and Bitnami's `KAFKA_CFG_*`.
enum KafkaEnvironment {
    /// Returns the settings among the variables, sorted by variable.
    static func entries(in environment: [String: String]) -> [ConfigurationEntry] {
        environment.sorted(by: <).compactMap { variable, value in
            key(ofVariable: variable, value: value).map {
                ConfigurationEntry(
                    key: $0, value: value.trimmingWhitespace,
                    origin: .environment(variable: variable))
            }
        }
    }

    /// Returns the key that a variable sets, or `nil` if the variable is not for Kafka.
    private static func key(ofVariable variable: String, value: String) -> String? {
        let name =
            variable.removingBytes(ofPrefix: "KAFKA_CFG_")
            ?? variable.removingBytes(ofPrefix: "KAFKA_")
        return isServiceLink(variable, value: value) ? nil : name.map(key(of:))
    }

    /// Returns whether Kubernetes or Docker has set the variable, as they do for a service such as "kafka-external".
    static func isServiceLink(_ variable: String, value: String) -> Bool {
        variable.hasSuffix("_PORT") && value.contains("://")
            || ["_SERVICE_HOST", "_SERVICE_PORT", "_PORT_"].contains { variable.contains($0) }
    }

    /// Converts a name without prefix: one underscore is a dot, two are an underscore, and three a dash.
    static func key(of name: String) -> String {
        name.lowercased().replacing("_", with: ".").replacing("...", with: "-").replacing(
            "..", with: "_")
    }
}
