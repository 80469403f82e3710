import Access
import Essentials
import NIOCore
import RPC

/// Interceptors, which apply to the handlers registered so far.
extension Router {
    /// A call that would be throttled for longer is rejected, and the client retries.
    private static let maxQuotaWait = Duration.seconds(10)

    /// Attaches `Grants` to each call, so that it ends when its credential or a permission is revoked (X7).
    ///
    /// Call this after `applyQuotas`, so that it also covers throttled calls.
    package mutating func watchRevocations(by security: NodeSecurity) {
        intercept { _, _, handler in
            { call in
                if let grants = Grants(of: call.caller, security) { call.watch(grants) }
                if !call.isClosed { handler(call) }
            }
        }
    }

    /// Rejects cross-origin requests from browsers.
    package mutating func rejectCrossOriginRequests(by origins: OriginPolicy) {
        intercept { _, _, handler in
            { call in
                // Browsers use HTTP/2 only over TLS, and do not send gRPC's content type cross-origin.
                guard !call.isGRPC, let origin = call.header("origin"),
                    let refusal = origins.rejection(
                        origin: origin, site: call.header("sec-fetch-site"),
                        authority: call.header(":authority") ?? call.header("host"))
                else { return handler(call) }
                call.fail(refusal)
            }
        }
    }

    /// Meters the calls of clients and throttles them by their quotas.
    ///
    /// - Parameter authenticatesNodes: if `false`, the forwarded header is trusted from any caller.
    package mutating func applyQuotas(_ quotaManager: ClientQuotaManager, authenticatesNodes: Bool)
    {
        intercept { path, isStreaming, handler in
            let kind: QuotaKind
            switch MethodAccess.of(path) {
            case .anyone, .nodes: return handler
            case .clients(let quota): kind = quota
            }
            return { call in
                if call.caller.isNode || !authenticatesNodes && call.isForwarded {
                    return handler(call)
                }
                Self.throttle(call, kind, isStreaming: isStreaming, quotaManager, then: handler)
            }
        }
    }

    private static func throttle(
        _ call: ServerCall, _ kind: QuotaKind, isStreaming: Bool,
        _ quotaManager: ClientQuotaManager,
        then handler: @escaping (ServerCall) -> Void
    ) {
        let throttle = quotaManager.throttle(kind, of: call.caller)
        if let throttle {
            // Unlike a timeout, a rejection gives the reason and shows that the call had no effect.
            let remaining =
                call.deadline.map { Duration($0 - call.eventLoop.now) / 2 } ?? maxQuotaWait
            if throttle.wait > min(remaining, maxQuotaWait),
                !isStreaming || throttle.quota.kind != kind
            {
                return call.fail(
                    Failure(.throttlingQuotaExceeded, "this client has to wait \(throttle)"))
            }
            call.throttleDescription = "\(throttle)"
        }
        var handler = handler
        if quotaManager.charge(kind, requestBytes: call.request.readableBytes, of: call.caller) {
            handler = { [handler] call in
                let start = SystemClock.now
                handler(call)
                quotaManager.charge(time: SystemClock.now - start, of: call.caller)
            }
        }
        let isThrottled = { quotaManager.throttle(kind, of: call.caller) != nil }
        if kind == .fetch {
            call.onSend = { bytes in
                let next = quotaManager.charge(fetchedBytes: bytes, of: call.caller)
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
    package var isForwarded: Bool { header(BrokerPeers.forwardedHeader) != nil }
}
