package import Essentials

/// A one-line summary of a cluster's most important health finding.
package struct HealthSummary: Sendable, Equatable {
    /// The state of a cluster that has an active controller.
    package struct ClusterState: Sendable {
        package var controllers = 0
        /// The IDs of the voters that are not in contact with the quorum leader.
        package var unreachableVoters: [Int32] = []
        package var brokers = 0
        /// The IDs of the fenced brokers, and whether any of them has replicas.
        package var fencedBrokers: [Int32] = []
        package var fencedHaveReplicas = false
        package var hasActiveBroker = true
        package var partitions = 0
        package var unhealthyPartitions: [UnhealthyPartition] = []
        /// The findings that nodes report, including informational notes.
        package var problems: [HealthFinding] = []

        package init() {}
    }

    /// An under-replicated or offline partition.
    package struct UnhealthyPartition: Sendable, Equatable {
        let topic: String
        let partition: Int32
        let isOffline: Bool
        let isUnderMinISR: Bool

        package init(topic: String, partition: Int32, isOffline: Bool, isUnderMinISR: Bool) {
            self.topic = topic
            self.partition = partition
            self.isOffline = isOffline
            self.isUnderMinISR = isUnderMinISR
        }
    }

    package let message: String
    /// Whether no operator action is needed.
    package let isHealthy: Bool
    /// All problems that nodes report; `message` includes at most one.
    package private(set) var problems: [String] = []

    package init(message: String, isHealthy: Bool) {
        self.message = message
        self.isHealthy = isHealthy
    }

    /// - Parameter listsProblems: whether the caller also shows `problems`, so that `message` need not refer to them.
    package init(_ facts: ClusterState, listsProblems: Bool = false) {
        // H2: the summary keeps no state, so it recovers once the findings end. Informational ones do not count.
        let problems = facts.problems.filter { !$0.isNote }.map(\.text)
        let note = facts.problems.first(where: \.isNote).map { ". \($0.text)" } ?? ""
        let (down, unreachableVoters, unhealthyPartitions) = (
            facts.fencedBrokers, facts.unreachableVoters, facts.unhealthyPartitions
        )
        // Such a node is running, with a new disk or a stalled event loop, so "start it" would be wrong advice.
        func cause(ofAny nodes: [Int32]) -> String? {
            facts.problems.first { finding in
                nodes.contains { NodeID($0) == finding.unavailableNode }
            }?.text
        }
        let (brokerCause, voterCause) = (cause(ofAny: down), cause(ofAny: unreachableVoters))
        let remedy = brokerCause ?? (down.isEmpty ? nil : "start \(Self.names("broker", down))")
        let offline = unhealthyPartitions.filter(\.isOffline)
        let underMinISR = unhealthyPartitions.filter(\.isUnderMinISR)
        if !offline.isEmpty {
            self.init(
                message: "\(Self.count(offline)) without a leader, and can't be read or written: "
                    + (remedy ?? "see `millrace topic describe \(offline[0].topic)` for what to do"),
                isHealthy: false)
        } else if !underMinISR.isEmpty {
            self.init(
                message:
                    "\(Self.count(underMinISR)) below min.insync.replicas and rejecting acks=all writes: "
                    + (remedy
                        ?? "wait for the replicas to catch up; if they don't, see the brokers' logs"),
                isHealthy: false)
        } else if let cause = voterCause ?? brokerCause {
            self.init(message: cause, isHealthy: false)
        } else if !facts.hasActiveBroker {
            self.init(
                message: "No broker is active, so nothing can be read or written: "
                    + (remedy ?? "start one with `millrace broker`"), isHealthy: false)
        } else if !unreachableVoters.isEmpty {
            self.init(
                message:
                    "\(Self.names("controller", unreachableVoters)) can't be reached, and the quorum may not "
                    + "survive the loss of another one: start \(unreachableVoters.count == 1 ? "it" : "them")",
                isHealthy: false)
        } else if let first = down.first {
            self.init(
                message:
                    "\(Self.names("broker", down)) \(down.count == 1 ? "is" : "are") down, but all partitions "
                    + "are available: start \(down.count == 1 ? "it" : "them"); if that is not possible, "
                    + (facts.fencedHaveReplicas
                        ? "add a broker if too few remain, and run `millrace partition reassign --drain \(first)`"
                        : "run `millrace cluster unregister \(first)`"),
                isHealthy: false)
        } else if let problem = problems.first {
            self.init(
                message: problem
                    + (problems.count > 1 && !listsProblems
                        ? " (and \(problems.count - 1) more: `millrace cluster health` lists them)"
                        : ""),
                isHealthy: false)
        } else if !unhealthyPartitions.isEmpty {
            self.init(
                message:
                    "\(Self.count(unhealthyPartitions)) catching up, and no action is needed: see `millrace topic"
                    + " list --under-replicated`\(note)", isHealthy: true)
        } else {
            // H1: "All is well" only if nothing is down, unreachable or out of sync, as checked above.
            let partitions =
                switch facts.partitions {
                case 0: "no topics yet"
                case 1: "the only partition in sync"
                default: "all \(facts.partitions) partitions in sync"
                }
            self.init(
                message:
                    "All is well: \(counted(facts.controllers, "controller")), "
                    + "\(counted(facts.brokers, "broker")), and \(partitions)" + note,
                isHealthy: true)
        }
        self.problems = problems
    }

    private static func count(_ partitions: [UnhealthyPartition]) -> String {
        let first = partitions.prefix(3).map { "\($0.topic)-\($0.partition)" }.joined(
            separator: ", ")
        let more = partitions.count > 3 ? " ..." : ""
        return partitions.count == 1
            ? "1 partition (\(first)) is" : "\(partitions.count) partitions (\(first)\(more)) are"
    }

    private static func names(_ role: String, _ ids: [Int32]) -> String {
        "\(role)\(ids.count == 1 ? "" : "s") \(ids.map { "\($0)" }.joined(separator: ", "))"
    }
}
