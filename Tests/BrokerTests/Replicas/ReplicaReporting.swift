import Controller
import Essentials

@testable import NodeCore

extension ReplicaReport {
    /// The response of a controller that accepts every report.
    var accepted: [ReplicaReportResult] {
        replicas.map { ReplicaReportResult(id: $0.id) }
    }
}
