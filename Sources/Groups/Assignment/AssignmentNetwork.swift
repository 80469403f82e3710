/// Computes how many partitions of each topic each member gets, as a minimum-cost flow.
///
/// The costs are imbalance, moves and rack mismatches, each outweighing all of the next. Interchangeable partitions and
/// members share a node, so a group with identical subscriptions takes linear time.
struct AssignmentNetwork {
    /// Partitions of one topic that have replicas in the same racks.
    struct Bundle {
        var topic: Int
        var racks: Set<String>
        var partitions: [Int] = []
    }

    /// An independent subproblem.
    struct Subproblem {
        var bundles: [Bundle]
        var members: [Int]
    }

    /// Members with the same rack and topics, which are eligible for the same partitions.
    private struct MemberClass: Hashable {
        var topics: [Int]
        var rack: String?
    }

    /// An arc, with the index of the member or member class that it leads to.
    private typealias Edge = (number: Int, arc: Int)

    let bundles: [Bundle]
    private let members: [Int]
    private var network: FlowNetwork
    private let firstMemberNode: Int
    private let average: Int
    /// For each bundle, the arcs to its current owners.
    private var ownerEdges: [[Edge]] = []
    /// For each bundle, the arcs to the eligible member classes.
    private var classEdges: [[Edge]] = []
    /// For each member class, the arcs to its members.
    private var memberEdges: [[Edge]]
    /// For each member, the arcs for its load up to the average, for one more, and for the rest.
    private var loads: [[Int]] = []

    /// Solves a subproblem; returns `nil` if none of its topics has a subscriber.
    init?(_ part: Subproblem, of table: AssignmentTable, current: [Int?]) {
        let bundles = part.bundles.filter { !$0.partitions.isEmpty }
        var topics = [[Int]](repeating: [], count: table.members.count)
        for topic in Set(bundles.map(\.topic)).sorted() {
            for member in table.subscribers[topic] { topics[member].append(topic) }
        }
        let members = part.members.filter { !topics[$0].isEmpty }
        guard !members.isEmpty else { return nil }

        var classNumbers: [MemberClass: Int] = [:]
        var classesOfTopic = [[(number: Int, rack: String?)]](
            repeating: [], count: table.topics.count)
        let classOfMember = members.map { member in
            let memberClass = MemberClass(topics: topics[member], rack: table.members[member].rack)
            if let number = classNumbers[memberClass] { return number }
            let number = classNumbers.count
            classNumbers[memberClass] = number
            for topic in memberClass.topics {
                classesOfTopic[topic].append((number, memberClass.rack))
            }
            return number
        }

        let firstClassNode = 2 + bundles.count
        let firstMemberNode = firstClassNode + classNumbers.count
        var nodes = [Int?](repeating: nil, count: table.members.count)
        for (index, member) in members.enumerated() { nodes[member] = firstMemberNode + index }
        let total = bundles.reduce(0) { $0 + $1.partitions.count }
        let moveCost = total + 1
        let imbalanceCost = moveCost * moveCost

        self.bundles = bundles
        self.members = members
        self.firstMemberNode = firstMemberNode
        average = total / members.count
        network = FlowNetwork(nodeCount: firstMemberNode + members.count)
        memberEdges = Array(repeating: [], count: classNumbers.count)
        for (index, bundle) in bundles.enumerated() {
            let node = 2 + index
            let size = bundle.partitions.count
            network.connect(FlowNetwork.source, to: node, capacity: size)
            var counts: [Int: Int] = [:]
            for partition in bundle.partitions {
                if let owner = current[partition] { counts[owner, default: 0] += 1 }
            }
            var ownerEdges: [Edge] = []
            for (owner, count) in counts.sorted(by: { $0.key < $1.key }) {
                guard let member = nodes[owner] else { continue }
                let cost = Self.rackCost(bundle, table.members[owner].rack)
                ownerEdges.append(
                    (owner, network.connect(node, to: member, capacity: count, cost: cost)))
            }
            self.ownerEdges.append(ownerEdges)
            var edges: [Edge] = []
            for memberClass in classesOfTopic[bundle.topic] {
                let cost = moveCost + Self.rackCost(bundle, memberClass.rack)
                let end = firstClassNode + memberClass.number
                edges.append(
                    (memberClass.number, network.connect(node, to: end, capacity: size, cost: cost))
                )
            }
            classEdges.append(edges)
        }
        for (index, member) in members.enumerated() {
            let node = firstMemberNode + index
            let memberClass = classOfMember[index]
            memberEdges[memberClass].append(
                (member, network.connect(firstClassNode + memberClass, to: node, capacity: total)))
            loads.append([
                network.connect(node, to: FlowNetwork.sink, capacity: average),
                network.connect(node, to: FlowNetwork.sink, capacity: 1, cost: imbalanceCost),
                network.connect(
                    node, to: FlowNetwork.sink, capacity: total, cost: 2 * imbalanceCost),
            ])
        }
        network.solve()
    }

    private static func rackCost(_ bundle: Bundle, _ rack: String?) -> Int {
        guard let rack, !bundle.racks.isEmpty else { return 0 }
        return bundle.racks.contains(rack) ? 0 : 1
    }

    // MARK: Results

    var memberClassCount: Int { memberEdges.count }

    /// Returns how many partitions of the bundle each current owner keeps.
    func retainedCounts(of bundle: Int) -> [Int: Int] {
        Dictionary(
            uniqueKeysWithValues: ownerEdges[bundle].map { ($0.number, network.flow($0.arc)) })
    }

    /// Returns how many partitions of the bundle move to each member class.
    func movedCounts(of bundle: Int) -> [(memberClass: Int, count: Int)] {
        classEdges[bundle].map { ($0.number, network.flow($0.arc)) }
    }

    /// Returns how many new partitions each member of a class receives.
    func recipients(in memberClass: Int) -> [(member: Int, count: Int)] {
        memberEdges[memberClass].map { ($0.number, network.flow($0.arc)) }.filter { $0.1 > 0 }
    }

    /// Returns the subproblems that are still unbalanced.
    ///
    /// Each member gets the average, rounded down or up, unless subscriptions prevent it. Overloaded members and all
    /// members they can pass partitions to form a subproblem with its own average. So do underloaded members and all
    /// members that can pass partitions to them.
    func unbalancedSubproblems() -> [Subproblem] {
        var above: [Int] = []
        var below: [Int] = []
        for (index, arcs) in loads.enumerated() {
            let load = arcs.reduce(0) { $0 + network.flow($1) }
            if load > average + 1 { above.append(firstMemberNode + index) }
            if load < average { below.append(firstMemberNode + index) }
        }
        return [(above, false), (below, true)].compactMap { nodes, backwards in
            guard !nodes.isEmpty else { return nil }
            let connected = network.connected(to: nodes, backwards: backwards)
            return Subproblem(
                bundles: bundles.indices.filter { connected.contains(2 + $0) }.map { bundles[$0] },
                members: members.indices.filter { connected.contains(firstMemberNode + $0) }
                    .map { members[$0] })
        }
    }
}
