import NIOCore
import NIOSSL
import NIOTLS

/// Verifies the server's host name, and reports the result of the TLS handshake once.
final class HandshakeObserver: ChannelInboundHandler {
    typealias InboundIn = NIOAny

    let tls: NIOSSLHandler
    /// The host that the peer's certificate must match; `nil` if the peer is a client.
    var host: String?
    /// Called at most once, also for an alert just after the handshake, which is how TLS 1.3 rejects a client
    /// certificate.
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
        // A crashed process closes its socket without close_notify. That must count as a close by the peer, so that a
        // group member leaves at once, and not as a network failure.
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

/// The reason for a failed TLS handshake, describing the peer and what to check.
package struct HandshakeFailure: Error, CustomStringConvertible {
    /// Descriptions by BoringSSL's name for the error or for the peer's alert.
    private static let reasons = [
        (
            "CERTIFICATE_VERIFY_FAILED",
            "its certificate has expired, or is not signed by a trusted CA (--ca, ssl.ca.location)"
        ),
        (
            "UNKNOWN_CA",
            "it does not trust the CA of the local certificate; check its ssl.ca.location"
        ),
        (
            "CERTIFICATE_EXPIRED",
            "it reports that the local certificate has expired, or is not valid yet"
        ),
        (
            "CERTIFICATE_REQUIRED",
            "it requires a client certificate (--cert, ssl.certificate.location)"
        ),
        (
            "PEER_DID_NOT_RETURN_A_CERTIFICATE",
            "it sent no certificate, and ssl.client.auth requires one"
        ),
        (
            "HANDSHAKE_FAILURE",
            "it rejected TLS; check whether the listener is plaintext or requires a client certificate"
        ),
        ("EOF during handshake", "the connection was closed during the TLS handshake"),
    ]

    package let description: String

    package init(_ error: any Error) {
        let text = "\(error)"
        description =
            (error as? HandshakeFailure)?.description
            ?? Self.reasons.first { text.contains($0.0) }?.1
            ?? "the TLS handshake failed: \(text)"
    }

    static let plaintext = HandshakeFailure(
        reason:
            "it does not use TLS, which this listener requires; check its security.protocol, or a node's "
            + "listener.security.protocol.map")

    private init(reason: String) { description = reason }

    fileprivate init(wrongHost host: String) {
        description =
            "its certificate is not valid for \(host); connect to a name or address in the certificate, "
            + "or add this one to its subjectAltName"
    }
}
