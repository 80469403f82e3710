import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// The options that select a config resource, of which exactly one is required.
struct ConfigResourceOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Select a topic's configs.", valueName: "name"))
    var topic: String?

    @Option(help: ArgumentHelp("Select a broker's configs.", valueName: "id"))
    var broker: Int32?

    @Flag(help: "Select the cluster-wide defaults for all brokers and topics.")
    var cluster = false

    func validate() throws {
        let count = (topic == nil ? 0 : 1) + (broker == nil ? 0 : 1) + (cluster ? 1 : 0)
        guard count == 1 else {
            throw ValidationError("Specify exactly one of --topic, --broker and --cluster.")
        }
        if let broker, broker < 0 {
            throw ValidationError("--broker must be a broker's node ID.")
        }
    }

    var resource: ConfigResource {
        if let topic { return .topic(topic) }
        if let broker { return .broker(broker) }
        return .cluster
    }
}

extension ConfigResource {
    /// The resource's name in messages.
    var text: String {
        switch self {
        case .topic(let name): "topic \(name)"
        case .broker(let id): "broker \(id)"
        case .cluster: "the cluster"
        }
    }

    var json: [(name: String, value: JSONValue)] {
        switch self {
        case .topic(let name): [("topic", .string(name))]
        case .broker(let id): [("broker", JSONValue(id))]
        case .cluster: [("cluster", .bool(true))]
        }
    }
}

/// Parses an option's `key=value` argument.
func keyAndValue(_ text: String, option: String) throws(ValidationError) -> (String, String) {
    guard let separator = text.firstIndex(of: "="), separator != text.startIndex else {
        throw ValidationError("\(option) expects key=value, not '\(text)'.")
    }
    return (String(text[..<separator]), String(text[text.index(after: separator)...]))
}

extension ConfigAlteration {
    /// Parses an option's `key=value` argument into an alteration.
    static func parse(
        _ text: String, option: String, _ operation: (String) -> Operation
    ) throws(ValidationError) -> ConfigAlteration {
        let (key, value) = try keyAndValue(text, option: option)
        return ConfigAlteration(key, operation(value))
    }

    /// Parses an option's `key` argument into a deletion.
    static func parseKey(_ text: String, option: String) throws(ValidationError)
        -> ConfigAlteration
    {
        guard !text.isEmpty, !text.contains("=") else {
            throw ValidationError("\(option) expects a key without a value, not '\(text)'.")
        }
        return ConfigAlteration(text, .delete)
    }

    /// Rejects changes that name a key twice, which would be ambiguous.
    static func rejectDuplicateKeys(_ changes: [ConfigAlteration]) throws(ValidationError) {
        var seen: Set<String> = []
        for change in changes {
            let isList: Bool
            switch change.operation {
            case .append, .subtract: isList = true
            case .set, .delete: isList = false
            }
            // A list config may have several items appended or subtracted.
            guard seen.insert(change.name).inserted || isList else {
                throw ValidationError("\(change.name) is specified twice; specify it once.")
            }
        }
    }

    var text: String {
        switch operation {
        case .set(let value): "\(name)=\(value)"
        case .delete: "\(name) reset to its default"
        case .append(let item): "\(item) added to \(name)"
        case .subtract(let item): "\(item) removed from \(name)"
        }
    }

    fileprivate var json: JSONValue {
        let (operation, value): (String, String?) =
            switch operation {
            case .set(let value): ("set", value)
            case .delete: ("delete", nil)
            case .append(let item): ("append", item)
            case .subtract(let item): ("subtract", item)
            }
        return .object([
            ("name", .string(name)), ("operation", .string(operation)),
            ("value", JSONValue(value)),
        ])
    }
}

/// The `--force` flag for config changes that would make partitions reject writes.
struct ConfigForceOptions: ParsableArguments {
    @Flag(
        help: "Allow min.insync.replicas to exceed the current number of in-sync replicas.")
    var force = false
}

/// Applies or validates config changes, and prints the result.
func alterConfigs(
    of resource: ConfigResource, _ changes: [ConfigAlteration], dryRun: Bool, force: Bool,
    client: ClientOptions, output: OutputFormat
) async throws {
    try await client.withClient { client in
        try await Admin(client: client).alterConfigs(
            of: resource, changes, validateOnly: dryRun, force: force)
    }
    let summary = changes.map(\.text).joined(separator: ", ")
    printResult(
        output,
        json: .object(
            resource.json + [
                ("changes", .array(changes.map(\.json))), ("dryRun", .bool(dryRun)),
            ]),
        text: [
            "\(dryRun ? "Would change" : "Changed") \(resource.text): \(summary)"
        ])
}
