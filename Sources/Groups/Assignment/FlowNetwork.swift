import HeapModule

/// A minimum-cost maximum-flow solver.
///
/// Uses successive shortest paths: each round runs Dijkstra with potentials, then Dinic's blocking flow.
struct FlowNetwork {
    private struct Arc {
        var end: Int
        var capacity: Int
        var cost: Int
    }

    private struct QueueEntry: Comparable {
        var distance: Int
        var hops: Int
        var node: Int

        static func < (left: Self, right: Self) -> Bool {
            (left.distance, left.hops, left.node) < (right.distance, right.hops, right.node)
        }
    }

    static let source = 0
    static let sink = 1

    /// Each even-numbered arc is followed by its reverse, whose residual capacity is the arc's flow.
    private var arcs: [Arc] = []
    private var outgoing: [[Int]]
    /// Node potentials, which keep the reduced cost of every residual arc non-negative.
    private var potentials: [Int]
    private var hops: [Int] = []

    init(nodeCount: Int) {
        outgoing = Array(repeating: [], count: nodeCount)
        potentials = Array(repeating: 0, count: nodeCount)
    }

    /// - Parameter cost: the non-negative cost per unit of flow.
    /// - Returns: the arc's index, for `flow`.
    @discardableResult
    mutating func connect(_ start: Int, to end: Int, capacity: Int, cost: Int = 0) -> Int {
        let number = arcs.count
        arcs.append(Arc(end: end, capacity: capacity, cost: cost))
        arcs.append(Arc(end: start, capacity: 0, cost: -cost))
        outgoing[start].append(number)
        outgoing[end].append(number + 1)
        return number
    }

    func flow(_ arc: Int) -> Int { arcs[arc + 1].capacity }

    mutating func solve() {
        while findShortestPaths() { pushBlockingFlow() }
    }

    /// Computes the cost and hop count of the shortest paths; returns `false` if the sink is unreachable.
    private mutating func findShortestPaths() -> Bool {
        var distances = [Int](repeating: .max, count: outgoing.count)
        hops = distances
        var open = Heap<QueueEntry>()
        distances[Self.source] = 0
        hops[Self.source] = 0
        open.insert(QueueEntry(distance: 0, hops: 0, node: Self.source))
        while let next = open.popMin(), next.node != Self.sink {
            guard next.distance == distances[next.node], next.hops == hops[next.node] else {
                continue  // A stale heap entry.
            }
            for number in outgoing[next.node] where arcs[number].capacity > 0 {
                let arc = arcs[number]
                let distance =
                    next.distance + arc.cost + potentials[next.node] - potentials[arc.end]
                guard (distance, next.hops + 1) < (distances[arc.end], hops[arc.end]) else {
                    continue
                }
                distances[arc.end] = distance
                hops[arc.end] = next.hops + 1
                open.insert(QueueEntry(distance: distance, hops: next.hops + 1, node: arc.end))
            }
        }
        let farthest = distances[Self.sink]
        guard farthest < .max else { return false }
        for node in potentials.indices { potentials[node] += min(distances[node], farthest) }
        return true
    }

    private mutating func pushBlockingFlow() {
        var tried = [Int](repeating: 0, count: outgoing.count)
        var path: [Int] = []
        while true {
            let node = path.last.map { arcs[$0].end } ?? Self.source
            if node == Self.sink {
                let amount = path.reduce(.max) { min($0, arcs[$1].capacity) }
                for arc in path {
                    arcs[arc].capacity -= amount
                    arcs[arc ^ 1].capacity += amount
                }
                let full = path.firstIndex { arcs[$0].capacity == 0 } ?? 0
                path.removeSubrange(full...)
            } else if let arc = nextArc(from: node, &tried[node]) {
                path.append(arc)
            } else if let last = path.popLast() {
                tried[arcs[last ^ 1].end] += 1
            } else {
                return
            }
        }
    }

    private func nextArc(from node: Int, _ tried: inout Int) -> Int? {
        while tried < outgoing[node].count {
            let number = outgoing[node][tried]
            let arc = arcs[number]
            if arc.capacity > 0, hops[arc.end] == hops[node] + 1,
                arc.cost + potentials[node] == potentials[arc.end]
            {
                return number
            }
            tried += 1
        }
        return nil
    }

    /// Returns the nodes reachable from `nodes` in the residual network, or with `backwards` those that reach them.
    ///
    /// Includes `nodes`, and excludes the source and the sink.
    func connected(to nodes: [Int], backwards: Bool) -> Set<Int> {
        var found = Set(nodes)
        var open = nodes
        while let node = open.popLast() {
            for number in outgoing[node] where arcs[backwards ? number ^ 1 : number].capacity > 0 {
                let end = arcs[number].end
                guard end != Self.source, end != Self.sink, found.insert(end).inserted else {
                    continue
                }
                open.append(end)
            }
        }
        return found
    }
}
