import Access
import Configuration
package import Essentials

/// Writes the changes of one administrative request to the audit log, one line for each resource.
package struct ChangeAudit {
    package let file: AuditFile
    package let caller: Caller
    /// The method or API, such as `Admin/DeleteTopic` or `kafka/DeleteTopics`.
    package let operation: String
    /// Whether another node forwarded the request; that node's audit log names the client.
    package var isForwarded = false
    /// The failure of the whole request.
    package var failure: Failure?

    package init(
        file: AuditFile, caller: Caller, operation: String, isForwarded: Bool = false,
        failure: Failure? = nil
    ) {
        self.file = file
        self.caller = caller
        self.operation = operation
        self.isForwarded = isForwarded
        self.failure = failure
    }

    package static let clientDisconnected = Failure(
        .networkException, "the client disconnected before the response")

    /// - Parameters:
    ///   - resource: such as `topic:orders`; empty if the request was not decoded.
    ///   - details: must hold no secret.
    ///   - errors: of the resource, or of each of its partitions.
    package func record(
        _ resource: @autoclosure () -> String, _ details: @autoclosure () -> String = "",
        errors: [ErrorCode?] = []
    ) {
        let codes = errors.compactMap { $0 } + [failure?.code].compactMap { $0 }
        file.write(.change, outcome(codes, ofParts: errors.count), of: caller) {
            let (resource, details) = (resource(), details())
            // Error messages are omitted, because they may quote a secret from the request.
            let names = Set(codes.map(\.name)).sorted().joined(separator: ",")
            return [
                "operation": operation, "resource": resource.isEmpty ? nil : resource,
                "details": details.isEmpty ? nil : details,
                "error": names.isEmpty ? failure?.status.name : names,
                "forwarded": isForwarded ? "true" : nil,
            ]
        }
    }

    /// Whether the request may have changed something, based on `failure`.
    package var mayHaveChangedState: Bool {
        file.mayHaveChangedState(outcome([failure?.code].compactMap { $0 }, ofParts: 0), of: caller)
    }

    private func outcome(_ codes: [ErrorCode], ofParts count: Int) -> AuditFile.Outcome {
        if codes.isEmpty, failure == nil {
            .success
        } else if failure == nil, codes.count < count {
            .partial
        } else if codes.contains(where: { Failure($0, "").status == .permissionDenied }) {
            .denied
        } else if codes.contains(.requestTimedOut) || codes.contains(.networkException) {
            failure?.isUnprocessed == true ? .failure : .unknown
        } else {
            .failure
        }
    }

    package static func topic(_ name: String) -> String { AccessResource.topic(name).auditName }
    package static func group(_ name: String) -> String { AccessResource.group(name).auditName }
    package static func user(_ name: String) -> String { "user:" + name.truncated }

    /// Formats a config entry; the value of an unknown config is hidden, because it may be a secret.
    package static func config(_ name: String, _ value: String?) -> String {
        let isKnown =
            ConfigDefinition.named(forBroker: name) != nil || name.hasPrefix("share.")
            || LogLevels.loggers.contains(name)
        return name.truncated + (value.map { isKnown ? "=" + $0 : "=(hidden)" } ?? "")
    }
}
