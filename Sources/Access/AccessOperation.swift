package import Essentials

/// An operation on a resource; the raw values are those of Kafka's protocol (KIP-11).
package enum AccessOperation: Int8, Sendable, CaseIterable, NamedChoice {
    case all = 2
    case read, write, create, delete, alter, describe
    case clusterAction, describeConfigs, alterConfigs, idempotentWrite

    package var name: String {
        switch self {
        case .all: "all"
        case .read: "read"
        case .write: "write"
        case .create: "create"
        case .delete: "delete"
        case .alter: "alter"
        case .describe: "describe"
        case .clusterAction: "cluster-action"
        case .describeConfigs: "describe-configs"
        case .alterConfigs: "alter-configs"
        case .idempotentWrite: "idempotent-write"
        }
    }

    /// Whether permission for this operation implies permission for `other`.
    func implies(_ other: AccessOperation) -> Bool {
        switch (self, other) {
        case (.read, .describe), (.write, .describe), (.delete, .describe), (.alter, .describe),
            (.alterConfigs, .describeConfigs):
            true
        default: false
        }
    }
}

/// An enumeration whose cases are selected by name in commands and requests.
package protocol NamedChoice: CaseIterable {
    var name: String { get }
}

extension NamedChoice {
    /// - Throws: `INVALID_REQUEST`, listing the valid names.
    package init(name: String) throws(Failure) {
        guard let found = Self.allCases.first(where: { $0.name == name }) else {
            let names = Self.allCases.map(\.name).joined(separator: ", ")
            throw Failure(.invalidRequest, "'\(name.truncated)' is not one of: \(names)")
        }
        self = found
    }
}

extension String {
    /// The first 256 bytes, for storing or showing untrusted input.
    package var truncated: String {
        utf8.count <= 256 ? self : String(decoding: utf8.prefix(256), as: UTF8.self)
    }
}
