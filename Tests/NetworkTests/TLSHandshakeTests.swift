import Essentials
import Foundation
import Logging
import NIOCore
import NIOEmbedded
import NIOPosix
import Synchronization
import Testing

@testable import Network

@Suite final class TLSHandshakeTests {
    /// Self-signed for a hundred years, with their keys: `CN=localhost` with only `IP:127.0.0.1`, or `DNS:localhost`.
    private static let forAddress = """
        -----BEGIN CERTIFICATE-----
        MIIBqTCCAVCgAwIBAgIUQHZaa+fs/vpwEBi5A3l2RVMTg1cwCgYIKoZIzj0EAwIw
        ITELMAkGA1UEBRMCNDIxEjAQBgNVBAMMCWxvY2FsaG9zdDAgFw0yNjEyMjYxOTUw
        NTdaGA8yMTI2MTIwMjE5NTA1N1owITELMAkGA1UEBRMCNDIxEjAQBgNVBAMMCWxv
        Y2FsaG9zdDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABKZjSM7x4MCS/GwV0x/e
        DdxY5T3UlmixzOTvuJSUiy9dygFPwbwMpsxZ0+//Dp1XjlDDYMWWTg8MoaC2ikYY
        oIqjZDBiMB0GA1UdDgQWBBRehMrm/8tY5cauWRf/arcSBBzchjAfBgNVHSMEGDAW
        gBRehMrm/8tY5cauWRf/arcSBBzchjAPBgNVHRMBAf8EBTADAQH/MA8GA1UdEQQI
        MAaHBH8AAAEwCgYIKoZIzj0EAwIDRwAwRAIgePCPvMK2gC/CsmEzShOufOk3/Eu1
        r0icQrNeSIsv6H4CIHACjv2Il/io4T/ALyw6jTtEP7FfMtmv+dVKYgOG95kX
        -----END CERTIFICATE-----
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQghts+OCwkDgB9qxUI
        3LYDXsPX2XPIkSikPVD1SljI9bKhRANCAASmY0jO8eDAkvxsFdMf3g3cWOU91JZo
        sczk77iUlIsvXcoBT8G8DKbMWdPv/w6dV45Qw2DFlk4PDKGgtopGGKCK
        -----END PRIVATE KEY-----
        """
    private static let forName = """
        -----BEGIN CERTIFICATE-----
        MIIBrzCCAVWgAwIBAgIUBJXtWoSColRgLe2M9bBk4G1Z/TswCgYIKoZIzj0EAwIw
        ITELMAkGA1UEBRMCNDIxEjAQBgNVBAMMCWxvY2FsaG9zdDAgFw0yNjEyMjYxOTUw
        NTdaGA8yMTI2MTIwMjE5NTA1N1owITELMAkGA1UEBRMCNDIxEjAQBgNVBAMMCWxv
        Y2FsaG9zdDBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABFYr3lj0cumNbVHTUmvi
        TBinWAhy/duUI9fcqTkLnk7b7rmIZEo7cCdy+E0K9AUuFtCLBEsksFpM4P0VHk3D
        g1ijaTBnMB0GA1UdDgQWBBQKU/bRGO0TSToV3Orl87SCyoT2LDAfBgNVHSMEGDAW
        gBQKU/bRGO0TSToV3Orl87SCyoT2LDAPBgNVHRMBAf8EBTADAQH/MBQGA1UdEQQN
        MAuCCWxvY2FsaG9zdDAKBggqhkjOPQQDAgNIADBFAiEAmYYIjkqIx69dk08B/gzH
        xDT1NMsOqV9+dSsvlYXYq1MCIE/egLtGeCEchoSMKbQtuBRF3CnQnVXyHlO8l/lL
        WvWZ
        -----END CERTIFICATE-----
        -----BEGIN PRIVATE KEY-----
        MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQgSnfam3UtROAQRleg
        vC7WU6LkpB2HTPlCJsnJLN2U4J2hRANCAARWK95Y9HLpjW1R01Jr4kwYp1gIcv3b
        lCPX3Kk5C55O2+65iGRKO3AncvhNCvQFLhbQiwRLJLBaTOD9FR5Nw4NY
        -----END PRIVATE KEY-----
        """

    private final class Lines: Sendable { let all = Mutex<[String]>([]) }

    private struct Recorder: LogHandler {
        let lines: Lines
        var metadata: Logger.Metadata = [:]
        var logLevel = Logger.Level.warning

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { metadata[key] }
            set { metadata[key] = newValue }
        }

        func log(event: LogEvent) { lines.all.withLock { $0.append("\(event.metadata ?? [:])") } }
    }

    private let address = NSTemporaryDirectory() + "\(UniqueID.random()).pem"
    private let name = NSTemporaryDirectory() + "\(UniqueID.random()).pem"
    private let lines = Lines()

    init() throws {
        try Self.forAddress.write(toFile: address, atomically: false, encoding: .utf8)
        try Self.forName.write(toFile: name, atomically: false, encoding: .utf8)
    }

    deinit {
        for path in [address, name] { try? FileManager.default.removeItem(atPath: path) }
    }

    private func client(trusting caCertificate: String, certificate: String? = nil) throws
        -> TLSContext
    {
        try TLSContext(
            .client(protocol: "h2"), caFile: caCertificate, certificate: certificate,
            key: certificate,
            logger: Logger(label: "test") { [lines] _ in Recorder(lines: lines) })
    }

    /// Connects to 127.0.0.1; returns what each end has learned: the peer's subject, or the failure.
    private func handshake(
        _ client: TLSContext, host: String, with certificate: String,
        requiring caCertificate: String? = nil
    ) throws -> (client: String, server: String) {
        let server = try TLSContext(
            .server(
                requestsCertificate: caCertificate != nil, requiresCertificate: caCertificate != nil
            ),
            caFile: caCertificate, certificate: certificate, key: certificate)
        let channels = [EmbeddedChannel(), EmbeddedChannel()]
        var results = ["", ""]
        for (index, context) in [client, server].enumerated() {
            try context.secure(channels[index], host: host) { result in
                switch result {
                case .success(let subject): results[index] = subject ?? "no certificate"
                case .failure(let failure): results[index] = failure.description
                }
            }
            channels[index].connect(
                to: try SocketAddress(ipAddress: "127.0.0.1", port: 1), promise: nil)
        }
        for turn in 0..<8 {
            while let bytes = try channels[turn % 2].readOutbound(as: ByteBuffer.self) {
                _ = try? channels[1 - turn % 2].writeInbound(bytes)
            }
        }
        for channel in channels {
            channel.close(promise: nil)
            channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        }
        return (results[0], results[1])
    }

    @Test func theCertificateMustMatchTheRequestedHost() throws {
        let (byAddress, byName) = (try client(trusting: address), try client(trusting: name))
        let subject = "CN=localhost,2.5.4.5=#13023432"
        #expect(try handshake(byAddress, host: "127.0.0.1", with: address).client == subject)
        #expect(try handshake(byName, host: "localhost", with: name).client == subject)
        #expect(lines.all.withLock { $0 }.isEmpty)
        #expect(
            try handshake(byAddress, host: "localhost", with: address).client.contains(
                "is not valid for"))
        #expect(
            try handshake(byName, host: "127.0.0.1", with: name).client.contains("is not valid for")
        )
        #expect(lines.all.withLock { $0 }.count == 2)
    }

    @Test func aClientWithoutTLSIsReported() async throws {
        let context = try TLSContext(
            .server(requestsCertificate: false, requiresCertificate: false), caFile: nil,
            certificate: name, key: name)
        let handler = TLSHandler(
            context, identify: { caller, _ in caller },
            onFailure: { [lines] _, failure in lines.all.withLock { $0.append("\(failure)") } })
        let group = MultiThreadedEventLoopGroup.singleton
        let listener = try await Listener.start(
            host: "127.0.0.1", port: 0, outerHandler: handler, handlers: [], group: group,
            logger: Logger(label: "test"))
        let channel = try await ClientBootstrap(group: group)
            .connect(host: "127.0.0.1", port: listener.port).get()
        try await channel.writeAndFlush(ByteBuffer(string: "PRI * HTTP/2.0\r\n")).get()
        try await channel.closeFuture.get()
        await listener.stop(grace: .zero)
        let reported = lines.all.withLock { $0 }
        #expect(reported.count == 1 && reported[0].contains("does not use TLS"))
    }

    @Test func bothEndsLearnThatTheServerIsNotTrusted() throws {
        let results = try handshake(try client(trusting: address), host: "localhost", with: name)
        #expect(results.client.contains("not signed by a trusted CA"))
        #expect(results.server.contains("does not trust the CA"), "\(results)")
    }

    @Test func aClientWhoseCertificateIsRefusedLogsTheReason() throws {
        let client = try client(trusting: name, certificate: address)
        let results = try handshake(client, host: "localhost", with: name, requiring: name)
        #expect(results.server.contains("not signed by a trusted CA"))
        let logged = lines.all.withLock { $0 }
        #expect(logged.count == 1 && logged[0].contains("does not trust the CA"), "\(logged)")
    }
}
