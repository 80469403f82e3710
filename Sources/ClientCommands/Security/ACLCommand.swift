import Access
import AccessProtos
import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace acl`: manages access control lists.
package struct ACLCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "acl", abstract: "Manage access control lists (ACLs).",
        discussion: """
            ACLs are enforced on nodes with authorization=enforce. A producer needs write permission on its \
            topic. A consumer needs read permission on its topic and its group:

              millrace acl add --user alice --allow write --topic orders
              millrace acl add --role billing --allow read --topic orders --group billing
            """,
        subcommands: [Add.self, List.self, Delete.self, Explain.self])

    struct Add: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "add",
            abstract: "Add an ACL for each combination of the given operations and resources.")

        @OptionGroup var options: ACLOptions
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            let rules = try options.rules()
            try await client.alterAccess { _ in rules.map { .rule($0, exists: true) } }
            printResult(
                output.output, json: .object([("added", .array(rules.map(\.json)))]),
                text: rules.map { "Added: \($0.arguments)" })
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Delete the ACLs that `acl add` creates with the same arguments.")

        @OptionGroup var options: ACLOptions
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            let rules = try options.rules()
            try await client.alterAccess { current in
                let existing = Set(try current.acls.map { try ACL($0) })
                if let missing = rules.first(where: { !existing.contains($0) }) {
                    throw CommandFailure(
                        "ACL not found: \(missing.arguments); see `millrace acl list`")
                }
                return rules.map { .rule($0, exists: false) }
            }
            printResult(
                output.output, json: .object([("deleted", .array(rules.map(\.json)))]),
                text: rules.map { "Deleted: \($0.arguments)" })
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List all ACLs, or those that match given resources.")

        @OptionGroup var resources: ResourceOptions
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            let wanted = resources.all
            var table = Table(
                "PRINCIPAL", "PERMISSION", "OPERATION", "TYPE", "NAME", "PATTERN", "HOST")
            var rows: [JSONValue] = []
            for rule in try await client.describeAccess().acls.map({ try ACL($0) }) {
                let resource = rule.scope.resource
                let matches = wanted.contains {
                    $0.kind == resource.kind && rule.scope.covers(name: $0.name)
                }
                guard matches || wanted.isEmpty else { continue }
                table.add(row: rule.fields.map(\.1))
                rows.append(rule.json)
            }
            printResult(
                output.output, json: .object([("acls", .array(rows))]),
                text: table.lines(orNo: wanted.isEmpty ? "ACLs" : "matching ACLs"))
        }
    }

    struct Explain: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "explain",
            abstract: "Check whether a user is authorized for an operation, and explain why.",
            discussion: "Exits with status 1 if the operation is denied.")

        @Option(help: "The user name.") var user: String
        @Option(help: "The operation to check, such as read.") var operation: String
        @OptionGroup var resources: ResourceOptions
        @Option(help: "The client's IP address.") var host: String?
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func validate() throws {
            guard resources.all.count == 1, try operations(named: [operation]).count == 1 else {
                throw ValidationError(
                    "Specify one operation, and one of --topic, --group and --cluster.")
            }
        }

        func run() async throws {
            let resource = resources.all[0]
            var request = WireExplainAccessRequest()
            request.user = user
            request.host = host ?? ""
            request.operation = operation
            request.resourceType = resource.kind.name
            request.resourceName = resource.name
            let response = try await client.withClient {
                try await Admin(client: $0).explainAccess(request)
            }
            var lines = [
                "User:\(user) may\(response.allowed ? "" : " not") \(operation) \(resource): \(response.reason)"
            ]
            if response.authorization != "enforce" {
                lines.append(
                    "ACLs are not enforced: the broker has authorization=\(response.authorization)."
                )
            }
            printResult(
                output.output,
                json: .object([
                    ("allowed", .bool(response.allowed)), ("reason", .string(response.reason)),
                    ("authorization", .string(response.authorization)),
                ]), text: lines)
            if !response.allowed { throw ExitCode.failure }
        }
    }

    struct ResourceOptions: ParsableArguments {
        @Option(help: "A topic name, or * for all topics (repeatable).") var topic: [String] = []
        @Option(help: "A group ID, or * for all groups (repeatable).") var group: [String] = []
        @Option(help: "A transactional ID, or * for all (repeatable).") var transactionalId:
            [String] = []
        @Flag(help: "The cluster resource.") var cluster = false

        var all: [AccessResource] {
            let named = [
                (AccessResource.Kind.topic, topic), (.group, group),
                (.transactionalID, transactionalId),
            ]
            return named.flatMap { kind, names in names.map { AccessResource(kind, $0) } }
                + (cluster ? [.cluster] : [])
        }
    }

    struct ACLOptions: ParsableArguments {
        @Option(help: "The user that the ACL applies to, or * for all users.") var user: String?
        @Option(help: "The role (set of users) that the ACL applies to; see `millrace user`.")
        var role: String?
        @Option(
            help: ArgumentHelp(
                "Comma-separated operations to allow: "
                    + AccessOperation.allCases.map(\.name).joined(separator: ", ") + ".",
                valueName: "operations"))
        var allow: [String] = []
        @Option(
            help: ArgumentHelp(
                "Comma-separated operations to deny. Deny overrides allow.", valueName: "operations"
            ))
        var deny: [String] = []
        @OptionGroup var resources: ResourceOptions
        @Flag(help: "Match resource names by prefix instead of literally.") var prefix = false
        @Option(help: "The client IP address that the ACL applies to.") var host = "*"

        func validate() throws { _ = try rules() }

        func rules() throws -> [ACL] {
            guard (user == nil) != (role == nil) else {
                throw ValidationError("Specify exactly one of --user and --role.")
            }
            let principal = user.map { "User:" + $0 } ?? "Role:\(role ?? "")"
            let wanted =
                try operations(named: allow).map { ($0, false) }
                + operations(named: deny).map { ($0, true) }
            guard !wanted.isEmpty, !resources.all.isEmpty else {
                throw ValidationError(
                    "Specify --allow or --deny, and --topic, --group or --cluster.")
            }
            return resources.all.flatMap { resource in
                wanted.map { operation, denies in
                    ACL(
                        principal, operation, ACL.Scope(resource, isPrefix: prefix),
                        host: host,
                        denies: denies)
                }
            }
        }
    }

    private static func operations(named lists: [String]) throws -> [AccessOperation] {
        try lists.flatMap { $0.split(separator: ",") }.map { name in
            do throws(Failure) {
                return try AccessOperation(name: String(name))
            } catch {
                throw ValidationError("The operation \(error.message).")
            }
        }
    }
}

extension ACL {
    /// The columns of `acl list`, with their JSON keys.
    fileprivate var fields: [(String, String)] {
        [
            ("principal", principal), ("permission", denies ? "deny" : "allow"),
            ("operation", operation.name), ("type", scope.resource.kind.name),
            ("name", scope.resource.name), ("pattern", scope.isPrefix ? "prefix" : "literal"),
            ("host", host),
        ]
    }

    fileprivate var json: JSONValue { .object(fields.map { ($0, .string($1)) }) }
}
