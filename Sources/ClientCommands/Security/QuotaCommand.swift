import Access
import AccessProtos
import ArgumentParser
import CommandSupport
import Essentials

/// `millrace quota`: manages client quotas.
package struct QuotaCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "quota",
        abstract: "Manage produce, fetch and request quotas.",
        discussion: """
            Quotas apply per broker. The most specific quota wins, and a user quota takes precedence over a client ID \
            quota. `millrace cluster top` shows which clients are being throttled.
            """,
        subcommands: [SetQuota.self, List.self, Delete.self])

    struct EntityOptions: ParsableArguments {
        @Option(help: "A user name, or * for the default user quota.") var user: String?
        @Option(help: "A client ID, or * for the default client ID quota.") var clientId: String?

        func validate() throws {
            guard user != nil || clientId != nil else {
                throw ValidationError("Specify --user, --client-id or both.")
            }
        }

        var json: [(name: String, value: JSONValue)] {
            [("user", JSONValue(user)), ("clientId", JSONValue(clientId))]
        }

        func key(_ kind: QuotaKind) -> QuotaKey {
            QuotaKey(kind, user: user ?? "", clientID: clientId ?? "")
        }
    }

    struct SetQuota: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "set", abstract: "Set quotas for a user or client ID.")

        @OptionGroup var entity: EntityOptions
        @Option(
            help: ArgumentHelp(
                "Produce quota in bytes per second, such as 10MB.", valueName: "bytes"))
        var produce: ByteCount?
        @Option(help: ArgumentHelp("Fetch quota in bytes per second.", valueName: "bytes"))
        var fetch: ByteCount?
        @Option(help: "Request quota in requests per second.") var requests: Int64?
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        private var changes: [AccessChange] {
            [(QuotaKind.produce, produce?.bytes), (.fetch, fetch?.bytes), (.requests, requests)]
                .compactMap { kind, limit in limit.map { .quota(entity.key(kind), perSecond: $0) } }
        }

        func validate() throws {
            guard !changes.isEmpty, requests ?? 1 > 0 else {
                throw ValidationError(
                    "Specify a positive value for --produce, --fetch or --requests.")
            }
        }

        func run() async throws {
            try await client.alterAccess { _ in changes }
            printResult(
                output.output, json: .object(entity.json + [("changed", .bool(true))]),
                text: changes.map { "The \($0) per second" })
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Delete all quotas of a user or client ID.")

        @OptionGroup var entity: EntityOptions
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await client.alterAccess { current in
                let key = entity.key(.requests)
                guard
                    current.quotas.contains(where: {
                        $0.user.hasSameBytes(as: key.user) && $0.clientID == key.clientID
                    })
                else {
                    throw CommandFailure("quota not found; see `millrace quota list`")
                }
                return QuotaKind.allCases.map { .quota(entity.key($0), perSecond: nil) }
            }
            printResult(
                output.output, json: .object(entity.json + [("deleted", .bool(true))]),
                text: ["Deleted the quotas"])
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List all quotas.")

        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            var table = Table("USER", "CLIENT", "QUOTA", "PER SECOND")
            var rows: [JSONValue] = []
            for quota in try await client.describeAccess().quotas {
                let user = quota.user.isEmpty ? nil : quota.user
                let id = quota.clientID.isEmpty ? nil : quota.clientID
                table.add(user ?? "-", id ?? "-", quota.name, "\(quota.perSecond)")
                rows.append(
                    .object([
                        ("user", JSONValue(user)), ("clientId", JSONValue(id)),
                        ("quota", .string(quota.name)),
                        ("perSecond", .integer(quota.perSecond)),
                    ]))
            }
            printResult(
                output.output, json: .object([("quotas", .array(rows))]),
                text: table.lines(orNo: "quotas"))
        }
    }
}
