package import Essentials
import FoundationEssentials
package import Logging
package import NIOCore
import NIOSSL
import Synchronization

/// A client's or server's TLS configuration, loaded from PEM files that can be reloaded at run time.
package final class TLSContext: Sendable {
    package enum Role: Sendable {
        /// - Parameter protocol: the ALPN name of the application protocol (RFC 7301).
        case client(protocol: String, verifiesHost: Bool = true)
        case server(requestsCertificate: Bool, requiresCertificate: Bool)
    }

    /// Certificates or a private key in PEM format.
    package enum Source: Sendable {
        case file(String)
        /// - Parameter name: the origin of the text, for errors.
        case text(String, name: String)

        fileprivate var name: String {
            switch self {
            case .file(let name), .text(_, let name): name
            }
        }
    }

    private struct Loaded {
        var contents: [[UInt8]?]
        var context: NIOSSLContext
        var expiries: [Expiry]
        /// Whether these contents have replaced others, and `reload` has not reported that yet.
        var isNew = false
    }

    /// The expiry time of the certificates in a file.
    package struct Expiry: Sendable {
        package var path: String
        /// Seconds since 1970.
        package var time: Int64
    }

    private static let logInterval = Duration.seconds(10)

    private let role: Role
    private let logger: Logger?
    /// When a failed handshake with each server was last logged.
    private let logged = Mutex<[String: MonotonicTime]>([:])
    private let sources: [Source?]
    private let requiresTLS13: Bool
    // A lock, because connections start on all event loops; taken once per connection.
    private let loaded: Mutex<Loaded>

    /// - Parameters:
    ///   - caFile: the trusted CA certificates; `nil` for the system's trust store.
    ///   - certificate: the local certificate, followed by any intermediate CA certificates.
    ///   - logger: logs a client's failed handshakes, at most once in ten seconds per server.
    /// - Throws: `INVALID_CONFIG` if the files cannot be read or do not match.
    package convenience init(
        _ role: Role, caFile: String?, certificate: String? = nil, key: String? = nil,
        requiresTLS13: Bool = false, logger: Logger? = nil
    ) throws(Failure) {
        try self.init(
            role, trusting: caFile.map(Source.file), certificate: certificate.map(Source.file),
            key: key.map(Source.file), requiresTLS13: requiresTLS13, logger: logger)
    }

    /// Creates a context from sources that need not be files.
    package init(
        _ role: Role, trusting roots: Source?, certificate: Source?, key: Source?,
        requiresTLS13: Bool, logger: Logger? = nil
    ) throws(Failure) {
        let sources = [roots, certificate, key]
        loaded = Mutex(
            try Self.load(
                try Self.read(sources), from: sources, as: role, requiresTLS13: requiresTLS13))
        self.role = role
        self.logger = logger
        self.sources = sources
        self.requiresTLS13 = requiresTLS13
    }

    /// The expiry of the certificate chain and of the CA certificates that are in use.
    package var expiries: [Expiry] { loaded.withLock { $0.expiries } }

    /// Reloads the files for new connections, and returns whether they have changed since the last call.
    ///
    /// - Throws: as `init` does; the previous contents then stay in use.
    @discardableResult
    package func reload() throws(Failure) -> Bool {
        try refresh(validateOnly: false)
        return loaded.withLock { loaded in
            defer { loaded.isNew = false }
            return loaded.isNew
        }
    }

    /// Reloads the files as `reload` does, but leaves it to the next `reload` to report a change.
    package func refresh(validateOnly: Bool) throws(Failure) {
        let contents = try Self.read(sources)
        guard loaded.withLock({ $0.contents != contents }) else { return }
        var new = try Self.load(contents, from: sources, as: role, requiresTLS13: requiresTLS13)
        new.isNew = true
        if !validateOnly { loaded.withLock { [new] in $0 = new } }
    }

    /// Appends TLS to a channel's pipeline.
    ///
    /// - Parameters:
    ///   - host: the name or address that a client connected to, which the server's certificate must match.
    ///   - completion: called when the handshake ends, before any data, with the subject of the peer's verified
    ///     certificate, if any. A client must send nothing before that, and must close the channel after a failure.
    package func secure(
        _ channel: any Channel, host: String = "",
        completion: @escaping (Result<String?, HandshakeFailure>) -> Void
    ) throws {
        let context = loaded.withLock { $0.context }
        let observer: HandshakeObserver
        switch role {
        case .server:
            observer = HandshakeObserver(NIOSSLServerHandler(context: context), completion)
        case .client(_, let verifiesHost):
            // Server name indication takes neither an address nor a final dot (RFC 6066).
            let isAddress = (try? SocketAddress(ipAddress: host, port: 0)) != nil
            let name = isAddress ? nil : String(host.dropLast(host.hasSuffix(".") ? 1 : 0))
            observer = HandshakeObserver(
                try NIOSSLClientHandler(context: context, serverHostname: name), completion)
            if verifiesHost { observer.host = host }
            let server = "\(host):\(channel.remoteAddress?.port ?? 0)"
            observer.onFailure = { self.log($0, with: server) }
        }
        try channel.pipeline.syncOperations.addHandlers(observer.tls, observer)
    }

    private func log(_ failure: HandshakeFailure, with server: String) {
        guard let logger else { return }
        let now = SystemClock.now
        let isDue = logged.withLock { logged in
            logged = logged.filter { now - $0.value < Self.logInterval }
            guard logged[server] == nil else { return false }
            logged[server] = now
            return true
        }
        guard isDue else { return }
        logger.warning(
            "TLS handshake failed", metadata: ["peer": "\(server)", "reason": "\(failure)"])
    }

    private static func read(_ sources: [Source?]) throws(Failure) -> [[UInt8]?] {
        try sources.map { source throws(Failure) -> [UInt8]? in
            if case .text(let text, _) = source { return Array(text.utf8) }
            guard let path = source?.name else { return nil }
            guard let data = FileManager.default.contents(atPath: path) else {
                throw Failure(
                    .invalidConfig, "can't read \(path); check its name and its permissions")
            }
            return Array(data)
        }
    }

    private static func load(
        _ contents: [[UInt8]?], from sources: [Source?], as role: Role, requiresTLS13: Bool
    ) throws(Failure) -> Loaded {
        let paths = sources.map { $0?.name }
        func parse<Value>(
            _ index: Int, _ what: String, _ read: ([UInt8]) throws -> Value
        ) throws(Failure) -> Value? {
            guard let bytes = contents[index] else { return nil }
            guard !bytes.isEmpty, let value = try? read(bytes) else {
                throw Failure(
                    .invalidConfig, "\(paths[index] ?? "") holds no \(what) in PEM format")
            }
            return value
        }
        let caCertificates = try parse(0, "certificate", NIOSSLCertificate.fromPEMBytes)
        let chain = try parse(1, "certificate", NIOSSLCertificate.fromPEMBytes)
        let key = try parse(2, "unencrypted private key") {
            try NIOSSLPrivateKey(bytes: $0, format: .pem)
        }
        guard (chain == nil) == (key == nil) else {
            throw Failure(.invalidConfig, "a certificate and its private key must both be set")
        }
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = requiresTLS13 ? .tlsv13 : .tlsv12
        configuration.cipherSuites = "ECDHE+AESGCM:ECDHE+CHACHA20"
        // Every inner protocol delimits its own messages, so there is no need to wait for the peer's close_notify.
        configuration.shutdownTimeout = .milliseconds(100)
        configuration.certificateChain = (chain ?? []).map { .certificate($0) }
        configuration.privateKey = key.map { .privateKey($0) }
        switch role {
        case .client(let name, _):
            configuration.applicationProtocols = [name]
            configuration.trustRoots = caCertificates.map { .certificates($0) } ?? .default
            // `HandshakeObserver` checks the name: NIOSSL would also accept a certificate for the resolved address.
            configuration.certificateVerification = .noHostnameVerification
        case .server(let requests, let requires):
            configuration.applicationProtocols = ["h2", "http/1.1"]
            configuration.trustRoots = .certificates(caCertificates ?? [])
            configuration.certificateVerification =
                requires ? .noHostnameVerification : requests ? .optionalVerification : .none
        }
        // A chain needs all of its certificates. During a rotation the CA file also holds the old CA, so its newest counts.
        let times = [caCertificates?.map(\.notValidAfter).max(), chain?.map(\.notValidAfter).min()]
        let expiries = zip(paths, times).compactMap { path, time in
            time.map { Expiry(path: path ?? "", time: Int64($0)) }
        }
        do {
            return Loaded(
                contents: contents, context: try NIOSSLContext(configuration: configuration),
                expiries: expiries)
        } catch {
            throw Failure(
                .invalidConfig, "\(paths[2] ?? "") is not the key of \(paths[1] ?? ""): \(error)")
        }
    }
}
