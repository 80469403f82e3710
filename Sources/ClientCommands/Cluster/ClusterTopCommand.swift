import Access
import AccessProtos
import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// `millrace cluster top`: shows throughput per user and client ID.
struct ClusterTopCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "top", abstract: "Show throughput and request rates per user and client ID.",
        discussion:
            "On a terminal, the view refreshes until Ctrl-C. Otherwise, one 1-second sample is printed."
    )

    @OptionGroup var client: ClientOptions
    @OptionGroup var output: OutputOptions

    private typealias Usage = WireDescribeUsageResponse.Client

    func run() async throws {
        let isLive = Terminal.isInteractive && output.output == .text
        try await client.withClient { client in
            let admin = Admin(client: client)
            var last = (usage: try await admin.describeUsage(), time: SystemClock.now)
            if isLive { Terminal.open() }
            defer { if isLive { Terminal.close() } }
            repeat {
                try await Task.sleep(for: .seconds(1))
                let next = (usage: try await admin.describeUsage(), time: SystemClock.now)
                show(
                    Self.usageDelta(from: last.usage, to: next.usage), in: next.time - last.time,
                    isLive: isLive)
                last = next
            } while isLive
        }
    }

    /// Returns each client's usage between two samples, busiest first, summed over the brokers that are in both.
    private static func usageDelta(
        from old: [Int32: WireDescribeUsageResponse], to new: [Int32: WireDescribeUsageResponse]
    ) -> [(key: ClientName, value: Usage)] {
        func name(_ usage: Usage) -> ClientName { ClientName(user: usage.user, id: usage.clientID) }
        func weight(_ usage: Usage) -> (Int64, Int64) {
            (usage.producedBytes &+ usage.fetchedBytes, usage.requests)
        }
        var sums: [ClientName: Usage] = [:]
        for (broker, response) in new {
            guard let earlier = old[broker].map({ Dictionary(grouping: $0.clients, by: name) })
            else { continue }
            for usage in response.clients {
                let before = earlier[name(usage)]?.first ?? Usage()
                var sum = sums[name(usage)] ?? Usage()
                for count in [\Usage.producedBytes, \.fetchedBytes, \.requests] {
                    sum[keyPath: count] &+= max(0, usage[keyPath: count] &- before[keyPath: count])
                }
                if !usage.throttledBy.isEmpty { sum.throttledBy = usage.throttledBy }
                sums[name(usage)] = sum
            }
        }
        return sums.sorted { weight($0.value) > weight($1.value) }
    }

    private func show(_ clients: [(key: ClientName, value: Usage)], in time: Duration, isLive: Bool)
    {
        func rate(_ count: Int64) -> Int64 {
            Int64(exactly: (Double(count) / (time / .seconds(1))).rounded()) ?? 0
        }
        // Client IDs are untrusted input, so escape control characters before they reach the terminal.
        func cell(_ text: String) -> String {
            text.isEmpty ? "-" : String(jsonString(text).unicodeScalars.dropFirst().dropLast())
        }
        var table = Table("USER", "CLIENT", "IN/S", "OUT/S", "REQUESTS/S", "THROTTLED BY")
        var rows: [JSONValue] = []
        for (name, usage) in clients {
            table.add(
                cell(name.user), cell(name.id), byteText(rate(usage.producedBytes)),
                byteText(rate(usage.fetchedBytes)), "\(rate(usage.requests))",
                cell(usage.throttledBy))
            rows.append(
                .object([
                    ("user", .string(name.user)), ("clientId", .string(name.id)),
                    ("bytesInPerSecond", .integer(rate(usage.producedBytes))),
                    ("bytesOutPerSecond", .integer(rate(usage.fetchedBytes))),
                    ("requestsPerSecond", .integer(rate(usage.requests))),
                    ("throttledBy", usage.throttledBy.isEmpty ? .null : .string(usage.throttledBy)),
                ]))
        }
        if isLive { return Terminal.draw(table.lines) }
        printResult(output.output, json: .object([("clients", .array(rows))]), text: table.lines)
    }
}
