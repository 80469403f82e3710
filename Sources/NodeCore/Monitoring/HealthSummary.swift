package import Essentials

/// The most important thing to say of a cluster.
package struct HealthSummary: Sendable, Equatable {
    /// What is known of a cluster that has an active controller.
    package struct Facts: Sendable {
        package var controllers = 0
        /// The voters that the quorum's leader does not hear from, by their ids.
        package var silentVoters: [Int32] = []
        package var brokers = 0
        /// The brokers that are fenced, by their ids, and whether any of them has replicas.
        package var fencedBrokers: [Int32] = []
        package var fencedHaveReplicas = false
        package var hasActiveBroker = true
        package var partitions = 0
        /// The partitions with fewer in-sync replicas than they should have.
        package var troubled: [Trouble] = []
        /// What nodes say is wrong with them, and notes on what nobody can mend.
        package var problems: [HealthFinding] = []

        package init() {}
    }

    /// A partition that lacks an in-sync replica.
    package struct Trouble: Sendable, Equatable {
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

    package let sentence: String
    /// Whether nobody has to do anything.
    package let isGood: Bool
    /// All that nodes report, of which the sentence has at most one.
    package private(set) var problems: [String] = []

    package init(sentence: String, isGood: Bool) {
        self.sentence = sentence
        self.isGood = isGood
    }

    /// - Parameter listsProblems: whether the caller shows `problems` too, so that the sentence need not refer to them.
    package init(_ facts: Facts, listsProblems: Bool = false) {
        let problems = facts.problems.filter { !$0.isNote }.map(\.text)
        let note = facts.problems.first(where: \.isNote).map { ". \($0.text)" } ?? ""
        let (down, silentVoters, troubled) = (
            facts.fencedBrokers, facts.silentVoters, facts.troubled
        )
        // Such a node runs, with a new disk or a stalled event loop, so starting it is the wrong advice.
        func cause(ofAny nodes: [Int32]) -> String? {
            facts.problems.first { finding in
                nodes.contains { NodeID($0) == finding.unavailableNode }
            }?.text
        }
        let (brokerCause, voterCause) = (cause(ofAny: down), cause(ofAny: silentVoters))
        let start = brokerCause ?? (down.isEmpty ? nil : "start \(Self.names("broker", down))")
        let offline = troubled.filter(\.isOffline)
        let refusing = troubled.filter(\.isUnderMinISR)
        if !offline.isEmpty {
            self.init(
                sentence: "\(Self.count(offline)) without a leader, and can't be read or written: "
                    + (start ?? "see `millrace topic describe \(offline[0].topic)` for what to do"),
                isGood: false)
        } else if !refusing.isEmpty {
            self.init(
                sentence:
                    "\(Self.count(refusing)) refusing acks=all writes, as too few replicas are in sync: "
                    + (start
                        ?? "wait until they have caught up; if that doesn't happen, see the brokers' logs"),
                isGood: false)
        } else if let cause = voterCause ?? brokerCause {
            self.init(sentence: cause, isGood: false)
        } else if !facts.hasActiveBroker {
            self.init(
                sentence: "No broker is active, so nothing can be read or written: "
                    + (start ?? "start one with `millrace broker`"), isGood: false)
        } else if !silentVoters.isEmpty {
            self.init(
                sentence:
                    "\(Self.names("controller", silentVoters)) can't be reached, and the cluster may not "
                    + "survive the loss of another one: start \(silentVoters.count == 1 ? "it" : "them")",
                isGood: false)
        } else if let first = down.first {
            self.init(
                sentence:
                    "\(Self.names("broker", down)) \(down.count == 1 ? "is" : "are") down, everything is "
                    + "served by others: start \(down.count == 1 ? "it" : "them"); if that can't be done, "
                    + (facts.fencedHaveReplicas
                        ? "add a broker where too few are left, and run `millrace partition reassign --drain \(first)`"
                        : "run `millrace cluster unregister \(first)`"),
                isGood: false)
        } else if let problem = problems.first {
            self.init(
                sentence: problem
                    + (problems.count > 1 && !listsProblems
                        ? " (and \(problems.count - 1) more: `millrace cluster health` lists them)"
                        : ""),
                isGood: false)
        } else if !troubled.isEmpty {
            self.init(
                sentence:
                    "\(Self.count(troubled)) catching up, and nothing has to be done: see `millrace topic"
                    + " list --under-replicated`\(note)", isGood: true)
        } else {
            let partitions =
                switch facts.partitions {
                case 0: "no topics yet"
                case 1: "the only partition in sync"
                default: "all \(facts.partitions) partitions in sync"
                }
            self.init(
                sentence:
                    "All is well: \(counted(facts.controllers, "controller")), "
                    + "\(counted(facts.brokers, "broker")), and \(partitions)" + note,
                isGood: true)
        }
        self.problems = problems
    }

    private static func count(_ partitions: [Trouble]) -> String {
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
