import Access
import AccessProtos
import ArgumentParser
import CommandSupport
import Essentials

/// `millrace quota`: manages client quotas.
package struct QuotaCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "quota",
        abstract: "Manage the quotas of users, client IDs and IP addresses.",
        discussion: """
            Quotas apply per broker. The most specific quota wins, and a user quota takes precedence over a client ID \
            quota. `millrace cluster top` shows which clients are being throttled.
            """,
        subcommands: [SetQuota.self, List.self, Delete.self])

    struct EntityOptions: ParsableArguments {
        @Option(help: "A user name, or * for the default user quota.") var user: String?
        @Option(help: "A client ID, or * for the default client ID quota.") var clientId: String?
        @Option(help: "An IP address, or * for the default per address.") var ip: String?

        func validate() throws {
            guard (user != nil || clientId != nil) != (ip != nil) else {
                throw ValidationError("Specify --user, --client-id or both; or else --ip.")
            }
        }

        var json: [(name: String, value: JSONValue)] {
            [("user", JSONValue(user)), ("clientId", JSONValue(clientId)), ("ip", JSONValue(ip))]
        }

        func key(_ kind: QuotaKind) -> QuotaKey {
            QuotaKey(kind, user: user ?? "", clientID: clientId ?? "", ip: ip ?? "")
        }
    }

    struct SetQuota: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "set", abstract: "Set quotas for a user, client ID or IP address.")

        @OptionGroup var entity: EntityOptions
        @Option(
            help: ArgumentHelp(
                "Produce quota in bytes per second, such as 10MB.", valueName: "bytes"))
        var produce: ByteCount?
        @Option(help: ArgumentHelp("Fetch quota in bytes per second.", valueName: "bytes"))
        var fetch: ByteCount?
        @Option(help: "Request quota in requests per second.") var requests: Int64?
        @Option(help: "Request time quota in percent of one thread.") var requestPercentage: Double?
        @Option(help: "Partitions that may be created or deleted per second.") var mutations:
            Double?
        @Option(help: "New connections per second; only with --ip.") var connections: Int64?
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        private var limits: [(kind: QuotaKind, limit: QuotaLimit)] {
            let integers: [QuotaKind: Int64?] = [
                .produce: produce?.bytes, .fetch: fetch?.bytes, .requests: requests,
                .connections: connections,
            ]
            let fractions: [QuotaKind: Double?] = [
                .requestTime: requestPercentage, .mutations: mutations,
            ]
            return QuotaKind.allCases.compactMap { kind in
                if case let value?? = integers[kind] { return (kind, .integer(value)) }
                if case let value?? = fractions[kind] { return (kind, QuotaLimit(value)) }
                return nil
            }
        }

        private var changes: [AccessChange] {
            limits.map { .quota(entity.key($0.kind), perSecond: $0.limit) }
        }

        func validate() throws {
            guard !limits.isEmpty, limits.allSatisfy({ $0.limit.value > 0 }) else {
                throw ValidationError(
                    "Specify a positive value for --produce, --fetch, --requests, --request-percentage, --mutations "
                        + "or --connections.")
            }
        }

        func run() async throws {
            try await client.alterAccess { _ in changes }
            printResult(
                output.output, json: .object(entity.json + [("changed", .bool(true))]),
                text: zip(limits, changes).map {
                    "The \($1)" + ($0.kind == .requestTime ? "%" : " per second")
                })
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Delete all quotas of a user, client ID or IP address."
        )

        @OptionGroup var entity: EntityOptions
        @OptionGroup var client: ClientOptions
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await client.alterAccess { current in
                let key = entity.key(.requests)
                let kinds = current.quotas.filter {
                    $0.user.hasSameBytes(as: key.user) && $0.clientID == key.clientID
                        && $0.ip == key.ip
                }.compactMap { QuotaKind(rawValue: $0.name) }
                guard !kinds.isEmpty else {
                    throw CommandFailure("quota not found; see `millrace quota list`")
                }
                return kinds.map { .quota(entity.key($0), perSecond: nil) }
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
            var table = Table("USER", "CLIENT", "QUOTA", "PER SECOND", "IP")
            var rows: [JSONValue] = []
            for quota in try await client.describeAccess().quotas {
                let user = quota.user.isEmpty ? nil : quota.user
                let id = quota.clientID.isEmpty ? nil : quota.clientID
                let ip = quota.ip.isEmpty ? nil : quota.ip
                table.add(user ?? "-", id ?? "-", quota.name, "\(quota.limit)", ip ?? "-")
                rows.append(
                    .object([
                        ("user", JSONValue(user)), ("clientId", JSONValue(id)),
                        ("quota", .string(quota.name)),
                        ("perSecond", .raw("\(quota.limit)")), ("ip", JSONValue(ip)),
                    ]))
            }
            printResult(
                output.output, json: .object([("quotas", .array(rows))]),
                text: table.lines(orNo: "quotas"))
        }
    }
}
