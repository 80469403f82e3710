package import AccessProtos
import DataProtos
import RPC

/// `millrace.v1.Access`, for the command line.
extension Admin {
    private static let access = MethodPath.access

    package func alterAccess(_ changes: [WireAccessChange]) async throws(MillraceError) {
        var request = WireAlterAccessRequest()
        request.changes = changes
        let _: WireAlterAccessResponse = try await core.callAnyBroker(
            Self.access + "AlterAccess", request, attemptTimeout: .seconds(5))
    }

    package func describeAccess() async throws(MillraceError) -> WireDescribeAccessResponse {
        try await core.callAnyBroker(Self.access + "DescribeAccess", WireDescribeAccessRequest())
    }

    package func explainAccess(
        _ request: WireExplainAccessRequest
    ) async throws(MillraceError) -> WireExplainAccessResponse {
        try await core.callAnyBroker(Self.access + "ExplainAccess", request)
    }

    /// Returns the client traffic of each reachable live broker, by broker id.
    package func describeUsage() async throws(MillraceError) -> [Int32: WireDescribeUsageResponse] {
        var request = WireMetadataRequest()
        request.brokersOnly = true
        let cluster: WireMetadataResponse = try await core.callAnyBroker(
            MethodPath.metadata, request)
        var usage: [Int32: WireDescribeUsageResponse] = [:]
        for broker in cluster.brokers {
            do throws(MillraceError) {
                usage[broker.id] = try await core.callNode(
                    BrokerAddress(host: broker.host, port: Int(broker.port)),
                    Self.access + "DescribeUsage",
                    WireDescribeUsageRequest(), returning: WireDescribeUsageResponse.self,
                    timeout: .seconds(1))
            } catch {
                guard error.isRetriable else { throw error }
            }
        }
        return usage
    }
}
