/// The uniform assignor: as balanced as subscriptions allow, then fewest moves, then best rack locality.
struct UniformAssignment {
    private let table: AssignmentTable
    private let current: [Int?]
    private var owners: [Int?]

    static func owners(_ table: AssignmentTable) -> [Int?] {
        var assignment = UniformAssignment(table)
        var open = [
            AssignmentNetwork.Subproblem(
                bundles: assignment.makeBundles(), members: Array(table.members.indices))
        ]
        while let part = open.popLast() {
            guard
                let network = AssignmentNetwork(part, of: table, current: assignment.current)
            else { continue }
            assignment.distribute(by: network)
            // Solve each unbalanced subproblem again separately.
            open += network.unbalancedSubproblems()
        }
        return assignment.owners
    }

    private init(_ table: AssignmentTable) {
        self.table = table
        current = table.currentOwners()
        owners = Array(repeating: nil, count: table.partitionCount)
    }

    private func makeBundles() -> [AssignmentNetwork.Bundle] {
        let hasRacks = table.members.contains { $0.rack != nil }
        return table.topics.indices.flatMap { topic in
            var bundles: [AssignmentNetwork.Bundle] = []
            var bundleIndexes: [Set<String>: Int] = [:]
            for number in table.partitions(of: topic) {
                let racks = hasRacks ? table.racks(table.partition(number, of: topic)) : []
                let bundleIndex = bundleIndexes[racks] ?? bundles.count
                if bundleIndex == bundles.count {
                    bundleIndexes[racks] = bundleIndex
                    bundles.append(AssignmentNetwork.Bundle(topic: topic, racks: racks))
                }
                bundles[bundleIndex].partitions.append(number)
            }
            return bundles
        }
    }

    /// Converts the network's partition counts into concrete partitions.
    private mutating func distribute(by network: AssignmentNetwork) {
        var pools = [[Int]](repeating: [], count: network.memberClassCount)
        for (bundleIndex, bundle) in network.bundles.enumerated() {
            var kept = network.retainedCounts(of: bundleIndex)
            var rest: [Int] = []
            for partition in bundle.partitions {
                if let owner = current[partition], let left = kept[owner], left > 0 {
                    kept[owner] = left - 1
                    owners[partition] = owner
                } else {
                    rest.append(partition)
                }
            }
            for (memberClass, count) in network.movedCounts(of: bundleIndex) {
                pools[memberClass] += rest.suffix(count)
                rest.removeLast(count)
            }
        }
        for (memberClass, pool) in pools.enumerated() {
            // Round-robin, so that the partitions of a busy topic spread over several members.
            var recipients = network.recipients(in: memberClass)
            var rest = pool[...]
            while !recipients.isEmpty {
                for (bundleIndex, partition) in zip(recipients.indices, rest) {
                    owners[partition] = recipients[bundleIndex].member
                    recipients[bundleIndex].count -= 1
                }
                rest = rest.dropFirst(recipients.count)
                recipients.removeAll { $0.count == 0 }
            }
        }
    }
}
