import Access
import ArgumentParser
import Essentials
import Protocol

/// `millrace quota`: how much a user or a client may ask of each broker.
struct QuotaCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "quota",
        abstract: "Limit what users and clients may write, read and ask at each broker.",
        discussion: """
            The most specific quota holds, and a user's goes before a client's. `millrace cluster top` shows whom \
            they slow.
            """,
        subcommands: [Assign.self, List.self, Delete.self])

    struct OwnerOptions: ParsableArguments {
        @Option(help: "A user, or * for each one without a quota of its own.") var user: String?
        @Option(help: "A client id, or * for each one without a quota of its own.") var clientId:
            String?

        func validate() throws {
            guard user != nil || clientId != nil else {
                throw ValidationError("Give --user, --client-id or both.")
            }
        }

        var json: [(name: String, value: JSONValue)] {
            [("user", JSONValue(user)), ("clientId", JSONValue(clientId))]
        }

        func key(_ kind: QuotaKind) -> QuotaKey {
            QuotaKey(kind, user: user ?? "", clientID: clientId ?? "")
        }
    }

    struct Assign: AsyncParsableCommand {
        static let configuration = CommandConfiguration(commandName: "set", abstract: "Set quotas.")

        @OptionGroup var owner: OwnerOptions
        @Option(help: ArgumentHelp("Bytes written a second, such as 10MB.", valueName: "bytes"))
        var produce: ByteCount?
        @Option(help: ArgumentHelp("Bytes read a second.", valueName: "bytes")) var fetch:
            ByteCount?
        @Option(help: "Requests a second.") var requests: Int64?
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        private var changes: [AccessChange] {
            [(QuotaKind.produce, produce?.bytes), (.fetch, fetch?.bytes), (.requests, requests)]
                .compactMap { kind, limit in limit.map { .quota(owner.key(kind), perSecond: $0) } }
        }

        func validate() throws {
            guard !changes.isEmpty, requests ?? 1 > 0 else {
                throw ValidationError("Give --produce, --fetch or --requests, with 1 or more.")
            }
        }

        func run() async throws {
            try await client.alterAccess { _ in changes }
            printResult(
                output.output, json: .object(owner.json + [("changed", .bool(true))]),
                text: changes.map { "The \($0) a second" })
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Delete all quotas of a user or a client.")

        @OptionGroup var owner: OwnerOptions
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await client.alterAccess { known in
                let key = owner.key(.requests)
                guard
                    known.quotas.contains(where: {
                        $0.user.hasSameBytes(as: key.user) && $0.clientID == key.clientID
                    })
                else {
                    throw CommandFailure("there is no such quota; see `millrace quota list`")
                }
                return QuotaKind.allCases.map { .quota(owner.key($0), perSecond: nil) }
            }
            printResult(
                output.output, json: .object(owner.json + [("deleted", .bool(true))]),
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
