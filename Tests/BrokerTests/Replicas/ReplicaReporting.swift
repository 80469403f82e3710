import Controller
import Essentials

@testable import NodeCore

extension ReplicaReport {
    /// What a controller says that takes every report.
    var accepted: [ReplicaReportAnswer] {
        replicas.map { ReplicaReportAnswer(id: $0.id) }
    }
}
