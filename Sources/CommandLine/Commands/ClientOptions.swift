import ArgumentParser
import Essentials
import Glibc
import Millrace

enum OutputFormat: String, ExpressibleByArgument, CaseIterable {
    case text
    case json
}

struct OutputOptions: ParsableArguments {
    @Option(help: "Output for people (text) or for programs (json).")
    var output: OutputFormat = .text
}

/// The flag of every command that can show a change without making it.
struct DryRunOptions: ParsableArguments {
    // The second name is the one that Kafka's tools use.
    @Flag(
        name: [.long, .customLong("validate-only")],
        help: "Show what would change, and change nothing.")
    var dryRun = false
}

/// The value of an environment variable, unless it is empty.
private func variable(_ name: String) -> String? {
    processEnvironment()[name].flatMap { $0.isEmpty ? nil : $0 }
}

/// How a client command gets in; an option goes before what the profile says.
struct SecurityOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "A properties file with addresses and all of the following. Else MILLRACE_PROFILE.",
            valueName: "file"), completion: .file())
    var profile: String?

    @Option(
        help: ArgumentHelp("Use TLS, and trust these authorities.", valueName: "file"),
        completion: .file())
    var ca: String?

    @Option(
        help: ArgumentHelp("This client's certificate.", valueName: "file"), completion: .file())
    var cert: String?

    @Option(
        help: ArgumentHelp("The key of that certificate.", valueName: "file"), completion: .file())
    var certKey: String?

    @Option(
        help: ArgumentHelp("Sign in with the bearer token in this file.", valueName: "file"),
        completion: .file())
    var tokenFile: String?

    @Option(
        help: ArgumentHelp(
            "Act as a node, with the cluster's secret in this file.", valueName: "file"),
        completion: .file())
    var secretFile: String?

    @Option(
        help: ArgumentHelp("Sign in with the password in MILLRACE_PASSWORD.", valueName: "user"))
    var login: String?

    @Flag(help: "Use TLS, and trust the system's authorities.")
    var tls = false

    func load() throws(MillraceError) -> ClientProfile {
        var loaded = try ClientProfile(path: profile ?? variable("MILLRACE_PROFILE"))
        if login ?? tokenFile ?? secretFile != nil {
            for key in [ClientProfile.Key.user, .password, .tokenFile, .secretFile] {
                loaded.values[key] = nil
            }
        }
        let given: [ClientProfile.Key: String?] = [
            .authorities: ca, .certificate: cert, .key: certKey, .tokenFile: tokenFile,
            .secretFile: secretFile, .user: login, .securityProtocol: tls ? "SSL" : nil,
            .password: loaded.values[.password] ?? variable("MILLRACE_PASSWORD"),
        ]
        loaded.values.merge(given.compactMapValues(\.self)) { $1 }
        return loaded
    }
}

/// How a client command finds the cluster.
struct ClientOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Brokers to begin with, commas between them. Else MILLRACE_BOOTSTRAP, else"
                + " the profile's, else 127.0.0.1:9092.",
            valueName: "host:port"))
    var bootstrap: String?

    @OptionGroup(title: "Security") var security: SecurityOptions

    func validate() throws {
        do throws(MillraceError) {
            if let list { _ = try BrokerAddress.list(list) }
        } catch {
            throw ValidationError(error.message)
        }
    }

    private var list: String? { bootstrap ?? variable("MILLRACE_BOOTSTRAP") }

    /// A client with connections of its own, for the caller to close.
    func makeClient(notice: WaitingNotice? = nil) throws -> MillraceClient {
        var profile = try security.load()
        if let list { profile.values[.bootstrap] = list }
        var configuration = try profile.configuration()
        let slowed = notice ?? WaitingNotice()
        configuration.onThrottle = { slowed.throttled($0) }
        configuration.onRetry = { notice?.retried($0) }
        return MillraceClient(configuration: configuration)
    }

    /// Runs `body` with a client, and closes it whatever happens.
    ///
    /// - Parameter notice: tells the user why the command takes long; `nil` where `body` tells the user
    ///   itself.
    func withClient<Result>(
        notice: WaitingNotice? = WaitingNotice(),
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
}

extension Admin {
    /// Waits until every partition of a topic has a leader, for 10 seconds at most.
    ///
    /// - Parameter count: how many there are; a broker may have yet to hear of the newest.
    func waitUntilLed(_ topic: String, partitions count: Int = 1) async throws -> TopicDescription {
        let end = SystemClock.now + .seconds(10)
        while true {
            let description = try await describeTopic(topic)
            let isLed =
                description.partitions.count >= count
                && description.partitions.allSatisfy { $0.leader != nil }
            if isLed || SystemClock.now > end { return description }
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
