/// What becomes of one setting of a Kafka node.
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
    /// Whether a node must not start with the original setting, because it may protect something.
    var needsOperator = false

    static func translated(_ key: String, _ value: String, _ note: String = "") -> Self {
        Self(status: .translated, settings: [key: value], note: note)
    }

    static func notNeeded(_ reason: String) -> Self { Self(status: .notNeeded, note: reason) }

    /// An unsupported setting whose absence permits nothing that it forbids.
    static func dropped(_ advice: String) -> Self { Self(status: .notSupported, note: advice) }

    /// An unsupported setting that only the operator may give up.
    static func refused(_ advice: String) -> Self {
        Self(status: .notSupported, note: advice, needsOperator: true)
    }
}
