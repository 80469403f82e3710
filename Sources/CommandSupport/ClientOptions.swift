package import ArgumentParser
import Essentials
import Glibc
package import Millrace

package enum OutputFormat: String, ExpressibleByArgument, CaseIterable {
    case text
    case json
}

package struct OutputOptions: ParsableArguments {
    @Option(help: "Output format.")
    package var output: OutputFormat = .text

    package init() {}
}

/// The `--dry-run` flag.
package struct DryRunOptions: ParsableArguments {
    // Kafka's tools use the second name.
    @Flag(
        name: [.long, .customLong("validate-only")],
        help: "Show what would change, without applying it.")
    package var dryRun = false

    package init() {}
}

/// Returns the value of an environment variable, or `nil` if it is unset or empty.
private func environmentVariable(_ name: String) -> String? {
    processEnvironment()[name].flatMap { $0.isEmpty ? nil : $0 }
}

/// The TLS and authentication options of client commands, which override the profile.
struct SecurityOptions: ParsableArguments {
    @Option(
        name: [.long, .customLong("command-config")],
        help: ArgumentHelp(
            "Client properties file, with the keys of Kafka's Java client or librdkafka. Defaults to $MILLRACE_PROFILE.",
            valueName: "file"), completion: .file())
    var profile: String?

    @Option(
        help: ArgumentHelp("CA certificate file. Enables TLS.", valueName: "file"),
        completion: .file())
    var ca: String?

    @Option(
        help: ArgumentHelp("Client certificate file, for mutual TLS.", valueName: "file"),
        completion: .file())
    var cert: String?

    @Option(
        help: ArgumentHelp("Private key file of the client certificate.", valueName: "file"),
        completion: .file())
    var certKey: String?

    @Option(
        help: ArgumentHelp("Authenticate with the bearer token in this file.", valueName: "file"),
        completion: .file())
    var tokenFile: String?

    @Option(
        help: ArgumentHelp(
            "Authenticate as a cluster node, with a copy of the nodes' cluster.secret.file.",
            valueName: "file"),
        completion: .file())
    var secretFile: String?

    @Option(
        help: ArgumentHelp(
            "Authenticate as this user, with the password in $MILLRACE_PASSWORD.", valueName: "user"
        ))
    var login: String?

    @Flag(help: "Enable TLS with the system's CA certificates.")
    var tls = false

    func load() throws(MillraceError) -> ClientProfile {
        var loaded = try ClientProfile(path: profile ?? environmentVariable("MILLRACE_PROFILE"))
        if login ?? tokenFile ?? secretFile != nil {
            for key in [ClientProfile.Key.user, .password, .tokenFile, .secretFile] {
                loaded.values[key] = nil
            }
        }
        let overrides: [ClientProfile.Key: String?] = [
            .caFile: ca, .certificate: cert, .key: certKey, .tokenFile: tokenFile,
            .secretFile: secretFile, .user: login, .securityProtocol: tls ? "SSL" : nil,
            .password: loaded.values[.password] ?? environmentVariable("MILLRACE_PASSWORD"),
        ]
        loaded.values.merge(overrides.compactMapValues(\.self)) { $1 }
        return loaded
    }
}

/// The connection options of client commands.
package struct ClientOptions: ParsableArguments {
    @Option(
        name: [.long, .customLong("bootstrap-server")],
        help: ArgumentHelp(
            "Comma-separated bootstrap servers. Defaults to $MILLRACE_BOOTSTRAP, then the"
                + " --profile file, then 127.0.0.1:9092.",
            valueName: "host:port"))
    package var bootstrap: String?

    @OptionGroup(title: "Security") var security: SecurityOptions

    package func validate() throws {
        do throws(MillraceError) {
            if let bootstrapServers { _ = try BrokerAddress.list(bootstrapServers) }
        } catch {
            throw ValidationError(error.message)
        }
    }

    private var bootstrapServers: String? { bootstrap ?? environmentVariable("MILLRACE_BOOTSTRAP") }

    /// Creates a client with its own connections, which the caller must close.
    package func makeClient(notice: RetryNotice? = nil) throws -> MillraceClient {
        var profile = try security.load()
        if let bootstrapServers { profile.values[.bootstrap] = bootstrapServers }
        var configuration = try profile.configuration()
        let throttleNotice = notice ?? RetryNotice()
        configuration.onThrottle = { throttleNotice.recordThrottle($0) }
        configuration.onRetry = { notice?.recordRetry($0) }
        return MillraceClient(configuration: configuration)
    }

    /// Runs `body` with a new client, and always closes the client afterwards.
    ///
    /// - Parameter notice: Reports retries to the user; pass `nil` if `body` reports them itself.
    package func withClient<Result>(
        notice: RetryNotice? = RetryNotice(),
        _ body: (MillraceClient) async throws -> Result
    ) async throws -> Result {
        let client = try makeClient(notice: notice)
        do {
            let result = try await body(client)
            await client.close()
            return result
        } catch {
            await client.close()
            throw error
        }
    }

    package init() {}
}

extension Admin {
    /// Waits up to 10 seconds until every partition of a topic has a leader.
    ///
    /// A broker's metadata may lag, and then shows fewer partitions or a deleted topic of the same name.
    /// - Parameters:
    ///   - id: The expected topic id, if known.
    ///   - count: The expected number of partitions.
    package func waitForLeaders(
        _ topic: String, id: String? = nil, partitions count: Int = 1
    ) async throws -> TopicDescription {
        let end = SystemClock.now + .seconds(10)
        while true {
            let description = try await describeTopic(topic)
            let hasLeaders =
                (id == nil || description.id == id) && description.partitions.count >= count
                && description.partitions.allSatisfy { $0.leader != nil }
            if hasLeaders || SystemClock.now > end { return description }
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
