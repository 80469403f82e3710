import Access
import Essentials
import NIOCore
import RPC

/// What stands before the handlers that are registered so far.
extension Router {
    /// A call that would have to wait longer for a quota is refused, and its client sends it again.
    private static let longestQuotaWait = Duration.seconds(10)

    /// Gives each call its `Grants`, by which it ends when its credential or a permission is revoked.
    ///
    /// Call this after `applyQuotas`, so that it also covers calls that wait for a quota.
    package mutating func watchRevocations(by security: NodeSecurity) {
        intercept { _, _, handler in
            { call in
                if let grants = Grants(of: call.caller, security) { call.watch(grants) }
                if !call.isClosed { handler(call) }
            }
        }
    }

    /// Has the calls refused that a foreign web page makes a browser send.
    package mutating func refuseForeignPages(by origins: PageOrigins) {
        intercept { _, _, handler in
            { call in
                // Browsers speak HTTP/2 over TLS only, and send gRPC's content type for no other site.
                guard !call.isGRPC, let origin = call.header("origin"),
                    let refusal = origins.refusal(
                        origin: origin, site: call.header("sec-fetch-site"),
                        authority: call.header(":authority") ?? call.header("host"))
                else { return handler(call) }
                call.fail(refusal)
            }
        }
    }

    /// Has clients' calls counted, and held back for their quotas.
    ///
    /// - Parameter knowsNodes: if not, a call that says that a broker has passed it on is believed.
    package mutating func applyQuotas(_ usage: ClientUsage, knowsNodes: Bool) {
        intercept { path, isStreaming, handler in
            let kind: QuotaKind
            switch MethodAccess.of(path) {
            case .anybody, .nodes: return handler
            case .clients(let quota): kind = quota
            }
            return { call in
                if call.caller.isNode || !knowsNodes && call.isPassedOn { return handler(call) }
                Self.throttle(call, kind, isStreaming: isStreaming, usage, then: handler)
            }
        }
    }

    private static func throttle(
        _ call: ServerCall, _ kind: QuotaKind, isStreaming: Bool, _ usage: ClientUsage,
        then handler: @escaping (ServerCall) -> Void
    ) {
        let throttle = usage.throttle(kind, of: call.caller)
        if let throttle {
            // A refusal tells why, and that nothing was done; a deadline that passes tells neither.
            let left =
                call.deadline.map { Duration($0 - call.eventLoop.now) / 2 } ?? longestQuotaWait
            if throttle.wait > min(left, longestQuotaWait),
                !isStreaming || throttle.quota.kind != kind
            {
                return call.fail(
                    Failure(.throttlingQuotaExceeded, "this client has to wait \(throttle)"))
            }
            call.throttleNote = "\(throttle)"
        }
        usage.count(kind, requestBytes: call.request.readableBytes, of: call.caller)
        let isThrottled = { usage.throttle(kind, of: call.caller) != nil }
        if kind == .fetch {
            call.onSend = { bytes in
                let next = usage.count(fetchedBytes: bytes, of: call.caller)
                if let next, isStreaming { call.pause(for: next.wait, while: isThrottled) }
            }
        }
        guard isStreaming else {
            return call.start(after: throttle?.wait ?? .zero, keepsOrder: kind == .produce, handler)
        }
        if let throttle { call.pause(for: throttle.wait, while: isThrottled) }
        handler(call)
    }
}

extension ServerCall {
    package var isPassedOn: Bool { header(BrokerPeers.passedOnHeader) != nil }
}
