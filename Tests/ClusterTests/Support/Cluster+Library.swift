import Millrace
import NIOCore

extension Cluster {
    /// Settings that give the internal topics few partitions, so that they are created quickly.
    static let smallInternalTopics = ["offsets.topic.num.partitions=3"]

    /// Runs `body` with a library client that bootstraps from the first `brokers` brokers.
    func withClient(brokers: Int = 1, _ body: (MillraceClient) async throws -> Void) async throws {
        let addresses = (0..<brokers).map { "127.0.0.1:\(port + $0)" }.joined(separator: ",")
        let client = MillraceClient(
            configuration: .init(bootstrap: try BrokerAddress.list(addresses)))
        do {
            try await body(client)
        } catch {
            await client.close()
            throw error
        }
        await client.close()
    }

    /// Kills a broker, starts it again, and waits until it is in sync in all partitions.
    func crash(broker id: Int) async throws {
        try await kill(id)
        try restart(id)
        try await awaitRestarted(id)
        try await eventually(within: .seconds(60), "every replica is in sync") {
            (try? await millrace("topic", "list", "--under-replicated"))?.contains("There are no")
                == true
        }
    }

    /// Returns a topic's values, excluding those of aborted transactions.
    func committedValues(of topic: String) async throws -> [String] {
        try await millrace(
            "consume", topic, "--from-beginning", "--exit-at-end", "--read-committed"
        )
        .split(separator: "\n").map(String.init)
    }
}

extension ConsumedRecord {
    var text: String { value.map { String(buffer: $0) } ?? "" }
}
