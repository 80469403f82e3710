import ArgumentParser
import CommandSupport
import Essentials
import Millrace

/// The option that selects the protocol of a benchmark.
struct BenchProtocolOptions: ParsableArguments {
    enum Name: String, ExpressibleByArgument, CaseIterable { case grpc, kafka }

    @Option(
        name: .customLong("protocol"),
        help: ArgumentHelp(
            "The client protocol. 'kafka' works with any Kafka cluster, without TLS or authentication.",
            discussion: """
                With 'kafka', --batch-bytes, --linger-ms, --request-bytes and --fetch-bytes act as the Java client's \
                batch.size, linger.ms, max.request.size and max.partition.fetch.bytes. A request then has one batch \
                per partition, so do not lower --request-bytes to imitate Kafka's clients.
                """,
            valueName: "protocol"))
    var name = Name.grpc

    private static let securityOptions: Set<Substring> = [
        "--profile", "--command-config", "--ca", "--cert", "--cert-key", "--token-file",
        "--secret-file", "--login", "--tls",
    ]

    func validate() throws {
        guard name == .kafka else { return }
        // `ClientOptions` does not expose its security options.
        let given = Swift.CommandLine.arguments.lazy.map { $0.prefix { $0 != "=" } }
            .first(where: Self.securityOptions.contains)
        if let setting = given
            ?? Self.variable("MILLRACE_PROFILE").map({ _ in "$MILLRACE_PROFILE" })
        {
            throw ValidationError(
                "--protocol kafka does not support \(setting). Remove it, and use a PLAINTEXT listener."
            )
        }
    }

    /// Runs `body` with a new client for the protocol, and always closes the client afterwards.
    func withClient<Result>(
        _ options: ClientOptions, _ body: (any BenchClient) async throws -> Result
    ) async throws -> Result {
        guard name == .kafka else { return try await options.withClient { try await body($0) } }
        let servers = options.bootstrap ?? Self.variable("MILLRACE_BOOTSTRAP") ?? "127.0.0.1:9092"
        let client = KafkaBenchClient(bootstrap: try BrokerAddress.list(servers))
        defer { client.close() }
        return try await body(client)
    }

    private static func variable(_ name: String) -> String? {
        processEnvironment()[name].flatMap { $0.isEmpty ? nil : $0 }
    }
}
