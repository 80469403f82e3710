/// The result of translating one setting of a Kafka node.
package struct KafkaTranslation: Sendable {
    package enum Status: String, Sendable, CaseIterable {
        case same, translated
        case notNeeded = "not needed"
        case notSupported = "not supported"
    }

    package var status: Status
    /// The settings of Millrace that take its place.
    package var settings: [String: String] = [:]
    package var note = ""
    /// Whether a node must not start with the original setting, because ignoring it may weaken security or durability.
    var blocksStartup = false

    static func translated(_ key: String, _ value: String, _ note: String = "") -> Self {
        Self(status: .translated, settings: [key: value], note: note)
    }

    static func notNeeded(_ reason: String) -> Self { Self(status: .notNeeded, note: reason) }

    /// An unsupported setting that is safe to ignore.
    static func dropped(_ advice: String) -> Self { Self(status: .notSupported, note: advice) }

    /// An unsupported setting that is unsafe to ignore, so the node does not start until the operator removes it.
    static func refused(_ advice: String) -> Self {
        Self(status: .notSupported, note: advice, blocksStartup: true)
    }
}
