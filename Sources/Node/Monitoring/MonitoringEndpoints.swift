import Essentials
import NIOCore
import NodeCore
import RPC
import Telemetry

/// Serves `/metrics` for Prometheus, and the health checks for load balancers and Kubernetes.
enum MonitoringEndpoints {
    /// - Parameter liveness: unhealthy only if the process should be restarted.
    static func register(
        _ monitor: any Monitor, authorizer: Authorizer, in router: inout Router,
        liveness: @escaping @Sendable () -> HealthStatus = { .healthy }
    ) {
        router.page("/healthz") { $0.respond(liveness()) }
        router.page("/readyz") { call in respond(call) { await monitor.readiness() } }
        router.page("/safe-to-stop") { call in
            guard authorize(call, by: authorizer) else { return }
            respond(call) { await monitor.safeToStopStatus() }
        }
        router.page("/metrics") { call in
            guard authorize(call, by: authorizer) else { return }
            respondAsync(call) {
                var samples = MetricSamples()
                await monitor.measure(into: &samples)
                let page = ByteBuffer(string: "\(samples)")
                return { call.respond(page: page, contentType: MetricSamples.contentType) }
            }
        }
    }

    /// Returns whether the caller may describe the cluster, and fails the call otherwise.
    private static func authorize(_ call: ServerCall, by authorizer: Authorizer) -> Bool {
        do throws(Failure) {
            try authorizer.require(.describeCluster, of: call.caller)
            return true
        } catch {
            call.fail(error)
            return false
        }
    }

    private static func respond(
        _ call: ServerCall, _ check: @escaping @Sendable () async -> HealthStatus
    ) {
        respondAsync(call) {
            let health = await check()
            return { call.respond(health) }
        }
    }

    /// Computes the response off the event loop, and sends it on the loop.
    private static func respondAsync(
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
    fileprivate func respond(_ health: HealthStatus) {
        let (status, text) =
            switch health {
            case .healthy: (200, #"{"ok":true}"#)
            case .unhealthy(let reason): (503, #"{"ok":false,"reason":\#(jsonString(reason))}"#)
            }
        respond(
            page: ByteBuffer(string: text + "\n"), contentType: "application/json",
            httpStatus: status)
    }
}
