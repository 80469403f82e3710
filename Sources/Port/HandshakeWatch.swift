internal import NIOCore
internal import NIOSSL
internal import NIOTLS

/// Verifies a server's name, and reports once how a TLS handshake has ended.
final class HandshakeWatch: ChannelInboundHandler {
    typealias InboundIn = NIOAny

    let tls: NIOSSLHandler
    /// The host that the peer's certificate has to be for; `nil` if the peer is a client.
    var host: String?
    /// Called once, also for an alert just after the handshake: in TLS 1.3 that is how a client's certificate is refused.
    var onFailure: ((HandshakeFailure) -> Void)?
    private var completion: ((Result<String?, HandshakeFailure>) -> Void)?
    private var isVerified = false

    init(_ tls: NIOSSLHandler, _ completion: @escaping (Result<String?, HandshakeFailure>) -> Void)
    {
        self.tls = tls
        self.completion = completion
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if case .handshakeCompleted? = event as? TLSUserEvent {
            let names = (try? tls.peerCertificate?.toDERBytes()).map(CertificateNames.init)
            if let host, names?.matches(host: host) != true {
                return fail(HandshakeFailure(wrongHost: host))
            }
            isVerified = true
            completion.take()?(.success(names?.subject))
        }
        context.fireUserInboundEventTriggered(event)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard isVerified else { return }
        onFailure = nil
        context.fireChannelRead(data)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !isVerified || error is BoringSSLError { fail(HandshakeFailure(error)) }
        // A process that dies closes its socket without a farewell. That has to look like the end of the peer, by
        // which a member leaves its group at once, and not like a failure of the network.
        if case .uncleanShutdown? = error as? NIOSSLError { return }
        context.fireErrorCaught(error)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        if !isVerified { fail(HandshakeFailure(ChannelError.eof)) }
    }

    private func fail(_ failure: HandshakeFailure) {
        onFailure.take()?(failure)
        completion.take()?(.failure(failure))
    }
}

/// Why a handshake has failed, in words about the peer that say what to check.
package struct HandshakeFailure: Error, CustomStringConvertible {
    /// By BoringSSL's name of the error, or of the alert that the peer has sent.
    private static let reasons = [
        (
            "CERTIFICATE_VERIFY_FAILED",
            "its certificate has expired, or is not signed by an authority that is trusted here (--ca, ssl.ca.location)"
        ),
        (
            "UNKNOWN_CA",
            "it does not trust the CA of this end's certificate; check its ssl.ca.location"
        ),
        (
            "CERTIFICATE_EXPIRED",
            "it reports that this end's certificate has expired, or is not valid yet"
        ),
        (
            "CERTIFICATE_REQUIRED",
            "it requires a client certificate (--cert, ssl.certificate.location)"
        ),
        (
            "PEER_DID_NOT_RETURN_A_CERTIFICATE",
            "it has sent no certificate, and ssl.client.auth requires one"
        ),
        (
            "HANDSHAKE_FAILURE",
            "it refuses TLS; is this a plain listener, or does it want a client's certificate?"
        ),
        ("EOF during handshake", "the connection was closed during the TLS handshake"),
    ]

    package let description: String

    package init(_ error: any Error) {
        let text = "\(error)"
        description =
            (error as? HandshakeFailure)?.description
            ?? Self.reasons.first { text.contains($0.0) }?.1
            ?? "the TLS handshake has failed: \(text)"
    }

    static let plaintext = HandshakeFailure(
        reason:
            "it does not use TLS, which this listener requires; check its security.protocol, or a node's "
            + "listener.security.protocol.map")

    private init(reason: String) { description = reason }

    fileprivate init(wrongHost host: String) {
        description =
            "its certificate is for another name or address than \(host); connect to one that the certificate has, "
            + "or add this one to its subjectAltName"
    }
}
