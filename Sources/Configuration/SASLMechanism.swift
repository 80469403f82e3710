/// A SASL mechanism that Millrace supports.
package enum SASLMechanism: String, Sendable, CaseIterable {
    case scramSHA256 = "SCRAM-SHA-256"
    case scramSHA512 = "SCRAM-SHA-512"
    case plain = "PLAIN"
    case oauthBearer = "OAUTHBEARER"

    /// Whether the client sends its password or token itself, instead of a proof.
    package var sendsSecret: Bool { self == .plain || self == .oauthBearer }
}

extension SettingType<[SASLMechanism]> {
    static var mechanisms: Self {
        .text(
            "a list of " + SASLMechanism.allCases.map(\.rawValue).joined(separator: ", "),
            read: { text in
                let names = ValueFormat.items(of: text.uppercased()).filter { !$0.isEmpty }
                let mechanisms = names.compactMap { SASLMechanism(rawValue: $0) }
                return mechanisms.count == names.count ? mechanisms : nil
            }, write: { $0.map(\.rawValue).joined(separator: ",") })
    }
}
