import Essentials
import Groups

/// Runs a scenario file against one group with one topic, and prints the events that its members receive.
///
/// - `topic COUNT`: sets the partition count; must come first.
/// - `join A [instance=i] [timeout=30s]`: A joins with a stream and this rebalance timeout.
/// - `back A`: A opens a new stream and reports its partitions.
/// - `confirm A [0,1]`: A reports that it owns exactly these partitions.
/// - `gone A`, `silent A`: A's connection is closed, or A becomes unreachable.
/// - `commit A PARTITION OFFSET [epoch=1]`: A commits, by default with the latest epoch it has received.
/// - `time 11s`: advances the clock.
/// - `takeover`: another broker loads the committed records and becomes the coordinator.
/// - `status`: prints the members and the committed offsets.
final class ScenarioRunner {
    private struct Member {
        var stream: MemberStream
        var epoch: Int32 = 0
        var partitions: [Int32] = []
        var instance: String?
        var hasEnded = false
    }

    private var groups = TestGroups(partitions: 1)
    private var members: [String: Member] = [:]

    func run(_ command: String) -> String {
        let words = command.split(separator: " ").map(String.init)
        let plain = words.filter { !$0.contains("=") }
        let options = Dictionary(
            words.filter { $0.contains("=") }.map { word in
                let parts = word.split(separator: "=").map(String.init)
                return (parts[0], parts.last ?? "")
            }, uniquingKeysWith: { $1 })
        var output: [String] = []
        do {
            output += try perform(plain, options)
        } catch let error as Failure {
            output.append("refused: \(error.code?.name ?? "\(error)")")
        } catch {
            output.append("\(error)")
        }
        output += assignmentUpdates()
        return output.isEmpty ? "ok" : output.joined(separator: "\n")
    }

    private func perform(_ words: [String], _ options: [String: String]) throws -> [String] {
        let name = words.count > 1 ? words[1] : ""
        switch words.first {
        case "topic": groups = TestGroups(partitions: Int(name) ?? 1)
        case "join":
            let stream = groups.join(name) { request in
                request.instance = options["instance"]
                request.rebalanceTimeout = options["timeout"].map(duration)
            }
            members[name] = Member(stream: stream, instance: options["instance"])
        case "back":
            guard let member = members[name] else { return ["who?"] }
            let stream = groups.join(name, epoch: member.epoch, owned: member.partitions) {
                $0.instance = member.instance
            }
            members[name]?.stream = stream
            members[name]?.hasEnded = false
        case "confirm":
            let owned = words.count > 2 ? list(words[2]) : []
            try groups.confirm(name, members[name]?.epoch ?? 0, owned: owned)
        case "gone", "silent":
            guard let member = members[name] else { return ["who?"] }
            members[name]?.hasEnded = true
            groups.step(.streamEnded(member.stream, isGone: words[0] == "gone"))
        case "commit":
            let epoch = options["epoch"].flatMap { Int32($0) } ?? members[name]?.epoch ?? 0
            try groups.commit(
                name, epoch, partition: Int32(words[2]) ?? 0, offset: Offset(Int64(words[3]) ?? 0))
        case "time": groups.wait(duration(name))
        case "takeover":
            for id in members.keys { members[id]?.hasEnded = true }
            try groups.takeOver()
        case "status": return status()
        default: return ["unknown command"]
        }
        return []
    }

    /// The events that members have received since the last command.
    private func assignmentUpdates() -> [String] {
        members.keys.sorted().compactMap { id in
            guard members[id]?.hasEnded == false else { return nil }
            do {
                guard let sentAssignment = try groups.assignmentUpdate(id) else { return nil }
                members[id]?.epoch = sentAssignment.epoch
                members[id]?.partitions = sentAssignment.partitions
                return
                    "\(id) may read \(text(sentAssignment.partitions)) in epoch \(sentAssignment.epoch)"
            } catch {
                members[id]?.hasEnded = true
                return "\(id) is out: \((error as? Failure)?.code?.name ?? "\(error)")"
            }
        }
    }

    private func status() -> [String] {
        guard let group = groups.coordinator.describe(groups.group) else { return ["no group"] }
        let members = group.members.map { member in
            "\(member.id) has \(text(member.assigned.map(\.partition)))"
                + (member.assigned == member.target
                    ? "" : ", will have \(text(member.target.map(\.partition)))")
        }
        let committed = groups.committed.sorted { $0.key < $1.key }
            .map { "partition \($0.key) at \($0.value)" }
        return ["\(group.summary.state)"] + members + committed
    }

    private func text(_ partitions: [Int32]) -> String {
        partitions.isEmpty ? "nothing" : partitions.sorted().map { "\($0)" }.joined(separator: ",")
    }

    private func list(_ text: String) -> [Int32] {
        text.split(separator: ",").compactMap { Int32($0) }
    }

    private func duration(_ text: String) -> Duration { .seconds(Int(text.dropLast()) ?? 0) }
}
