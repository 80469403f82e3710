internal import Essentials
internal import NIOCore
internal import RPC
internal import Telemetry

/// The pages by which a node is watched: `/metrics` for Prometheus, and three that say with their status whether
/// something is so, as load balancers and Kubernetes ask it.
enum MonitoringPages {
    /// - Parameter liveness: bad only if the process should be restarted.
    static func register(
        _ monitor: any Monitor, in router: inout Router,
        liveness: @escaping @Sendable () -> HealthVerdict = { .good }
    ) {
        router.page("/healthz") { $0.respond(liveness()) }
        register("/readyz", in: &router) { await monitor.readiness() }
        register("/safe-to-stop", in: &router) { await monitor.safetyOfStop() }
        router.page("/metrics") { call in
            answer(call) {
                var samples = MetricSamples()
                await monitor.measure(into: &samples)
                let page = ByteBuffer(string: "\(samples)")
                return { call.respond(page: page, contentType: MetricSamples.contentType) }
            }
        }
    }

    private static func register(
        _ path: String, in router: inout Router,
        _ judge: @escaping @Sendable () async -> HealthVerdict
    ) {
        router.page(path) { call in
            answer(call) {
                let verdict = await judge()
                return { call.respond(verdict) }
            }
        }
    }

    /// Works the answer out off the event loop, and gives it there.
    private static func answer(
        _ call: ServerCall, _ body: @escaping @Sendable () async -> @Sendable () -> Void
    ) {
        let task = Task {
            let respond = await body()
            call.eventLoop.execute(respond)
        }
        call.onCancel = { task.cancel() }
    }
}

extension ServerCall {
    fileprivate func respond(_ verdict: HealthVerdict) {
        let (status, text) =
            switch verdict {
            case .good: (200, #"{"ok":true}"#)
            case .bad(let reason): (503, #"{"ok":false,"reason":\#(jsonString(reason))}"#)
            }
        respond(
            page: ByteBuffer(string: text + "\n"), contentType: "application/json",
            httpStatus: status)
    }
}
