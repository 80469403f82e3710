import Access
import AccessProtos
import ArgumentParser
import CommandSupport
import Essentials
import Glibc
import Identity
import Millrace

/// `millrace user`: manages users, passwords and roles.
package struct UserCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "user", abstract: "Manage users, passwords and roles.",
        discussion: """
            A user's password works for SASL/SCRAM, SASL/PLAIN and HTTP Basic authentication. This command sends \
            only salted hashes to the cluster. A role is a named set of users; an ACL for a role applies to all of \
            them.

            To create the first user, authenticate as a node by passing the nodes' cluster.secret.file as \
            --secret-file, or use the certificate of a principal in super.users.
            """,
        subcommands: [Create.self, Alter.self, Delete.self, List.self])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create",
            abstract: "Create a user.",
            discussion:
                "Prompts for the password, or reads it from standard input if that is not a terminal."
        )

        @Argument(help: "The user name.") var name: String
        @Option(
            name: .customLong("role"),
            help: ArgumentHelp("Assign a role to the user (repeatable).", valueName: "role"))
        var roles: [String] = []
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            let password = try newPassword(of: name)
            try await client.alterAccess { current in
                guard !current.credentials.contains(where: { $0.user.hasSameBytes(as: name) })
                else {
                    throw CommandFailure(
                        "user '\(name)' already exists; set a new password with `millrace user alter \(name) --password`"
                    )
                }
                return password
                    + (roles.isEmpty ? [] : [.roles(user: name, current.roles(of: name) + roles)])
            }
            printResult(
                output.output, json: .object([("user", .string(name)), ("created", .bool(true))]),
                text: ["Created user \(name)"])
        }
    }

    struct Alter: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "alter", abstract: "Change a user's password or roles.",
            discussion:
                "Users who authenticate with certificates or tokens can be assigned roles without being created."
        )

        @Argument(help: "The user name.") var name: String
        @Flag(
            help:
                "Prompt for a new password, or read it from standard input. Revokes the old one immediately."
        )
        var password = false
        @Option(help: ArgumentHelp("Assign a role to the user (repeatable).", valueName: "role"))
        var addRole: [String] = []
        @Option(help: ArgumentHelp("Remove a role from the user (repeatable).", valueName: "role"))
        var removeRole: [String] = []
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func validate() throws {
            guard password || !(addRole + removeRole).isEmpty else {
                throw ValidationError(
                    "Specify --password, --add-role or --remove-role.")
            }
        }

        func run() async throws {
            let credentials = password ? try newPassword(of: name) : []
            try await client.alterAccess { current in
                if password, !current.users.contains(name) { throw userNotFound(name) }
                let old = current.roles(of: name)
                if let role = removeRole.first(where: { !old.contains(where: $0.hasSameBytes) }) {
                    throw CommandFailure(
                        "user '\(name)' has no role '\(role)'; see `millrace user list`")
                }
                let new = old.filter { !removeRole.contains(where: $0.hasSameBytes) } + addRole
                return credentials
                    + (new.elementsEqual(old) { $0.hasSameBytes(as: $1) }
                        ? [] : [.roles(user: name, new)])
            }
            printResult(
                output.output, json: .object([("user", .string(name)), ("changed", .bool(true))]),
                text: ["Changed user \(name)"])
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Delete a user's password and roles. ACLs and quotas are kept.")

        @Argument(help: "The user name.") var name: String
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await client.alterAccess { current in
                guard current.users.contains(name) else { throw userNotFound(name) }
                return ScramMechanism.allCases.map { .credential(user: name, $0, nil) } + [
                    .roles(user: name, [])
                ]
            }
            printResult(
                output.output, json: .object([("user", .string(name)), ("deleted", .bool(true))]),
                text: ["Deleted user \(name)"])
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the users that have a password or roles.")

        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            let current = try await client.describeAccess()
            let credentials = Dictionary(grouping: current.credentials) { Principal(name: $0.user) }
            var table = Table("USER", "MECHANISMS", "ROLES")
            var rows: [JSONValue] = []
            for principal in current.users.sorted() {
                let user = principal.name
                let lists = [
                    (credentials[principal] ?? []).map(\.mechanism), current.roles(of: user),
                ]
                let values = lists.map { JSONValue.array($0.map(JSONValue.string)) }
                table.add(user, idList(lists[0]), idList(lists[1]))
                rows.append(
                    .object([
                        ("user", .string(user)), ("mechanisms", values[0]), ("roles", values[1]),
                    ]))
            }
            printResult(
                output.output, json: .object([("users", .array(rows))]),
                text: table.lines(orNo: "users"))
        }
    }

    private static func userNotFound(_ name: String) -> CommandFailure {
        CommandFailure("user '\(name)' not found; see `millrace user list`")
    }

    /// Reads a password from the terminal or standard input, never from arguments, which other users can see.
    private static func newPassword(of user: String) throws -> [AccessChange] {
        func readSecret(_ prompt: String) -> String? { getpass(prompt).map { String(cString: $0) } }
        let isTerminal = isatty(STDIN_FILENO) == 1
        guard let password = isTerminal ? readSecret("Password for \(user): ") : readLine(),
            !password.isEmpty
        else {
            throw CommandFailure("the password is empty; type one, or pass it on standard input")
        }
        if isTerminal, readSecret("Confirm password: ") != password {
            throw CommandFailure("the passwords do not match")
        }
        return ScramMechanism.allCases.map {
            .credential(user: user, $0, ScramCredential($0, password: password))
        }
    }
}

extension WireDescribeAccessResponse {
    fileprivate var users: Set<Principal> {
        Set((credentials.map(\.user) + roles.map(\.user)).map(Principal.init))
    }

    fileprivate func roles(of user: String) -> [String] {
        roles.first { $0.user.hasSameBytes(as: user) }?.roles ?? []
    }
}

extension ClientOptions {
    func describeAccess() async throws -> WireDescribeAccessResponse {
        try await withClient { try await Admin(client: $0).describeAccess() }
    }

    /// Applies the changes that `decide` computes from the current users, ACLs and quotas.
    func alterAccess(_ decide: (WireDescribeAccessResponse) throws -> [AccessChange]) async throws {
        try await withClient { client in
            let admin = Admin(client: client)
            try await admin.alterAccess(try decide(try await admin.describeAccess()).map(\.wire))
        }
    }
}
