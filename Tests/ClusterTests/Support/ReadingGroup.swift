import Foundation
import Testing

/// Consumer processes in group `g`, and one producer process at a time that writes unique lines.
final class ReadingGroup {
    struct Description: Decodable {
        struct Member: Decodable {
            struct Partition: Decodable {}
            var assigned: [Partition]
        }
        struct Partition: Decodable {
            var topic: String
            var partition: Int
            var offset: Int?
        }
        var coordinator: Int?
        var members: [Member]
        var partitions: [Partition]
    }

    private let cluster: Cluster
    private let source: [String]
    private var producer: RunningProcess?
    private(set) var lineCount = 0
    /// All members ever started.
    private(set) var members: [RunningProcess] = []

    /// - Parameter source: The arguments of `consume` that select the topics.
    init(_ cluster: Cluster, reading source: String...) {
        self.cluster = cluster
        self.source = source
    }

    // MARK: Lines

    /// Writes lines to a topic, each with its own key so that they spread over all partitions.
    func write(_ count: Int, to topic: String = "t") throws {
        let producer = try producer ?? cluster.begin("produce", topic, "--key-separator", ":")
        self.producer = producer
        let lines = (lineCount..<lineCount + count).map { "\($0):\($0)\n" }.joined()
        try producer.write(Data(lines.utf8))
        lineCount += count
    }

    /// Waits until all lines are written; later writes use a new process.
    func finishWriting() async throws {
        let last = try #require(producer)
        producer = nil
        try last.closeInput()
        let result = try await last.wait(within: .seconds(120))
        #expect(result.exitCode == 0, "\(result.errors)")
    }

    /// Returns the numbers that members have printed, ignoring partial lines of killed processes.
    func read(by members: [RunningProcess]? = nil) -> [Int] {
        (members ?? self.members).flatMap { member in
            member.output.split(separator: "\n", omittingEmptySubsequences: false).dropLast()
                .compactMap { Int($0) }
        }
    }

    func awaitEveryLine() async throws {
        try await eventually(within: .seconds(90), "every line is read") {
            Set(read()).count == lineCount
        }
    }

    /// Waits until every line is committed, assuming that the topic has no other records.
    func awaitCommits() async throws {
        try await eventually(within: .seconds(60), "every line is committed") {
            try await describe().partitions.reduce(0) { $0 + ($1.offset ?? 0) } == lineCount
        }
    }

    // MARK: Members

    /// - Parameter user: The user id to run as, for per-user network rules.
    @discardableResult
    func join(as user: Int? = nil) throws -> RunningProcess {
        let member = try cluster.begin(["consume"] + source + ["--group", "g"], as: user)
        members.append(member)
        return member
    }

    /// Starts a member that uses a Kafka client; see `Clients/member.py`.
    @discardableResult
    func join(with client: String) throws -> RunningProcess {
        let script = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
            .appendingPathComponent("../Clients/member.py").standardizedFileURL
        let member = try RunningProcess(
            unblocked: try #require(RunningProcess.python),
            [script.path, client, cluster.bootstrap, "g"] + source.prefix(1),
            in: cluster.directory)
        members.append(member)
        return member
    }

    func describe() async throws -> Description {
        try await cluster.millrace("group", "describe", "g", as: Description.self)
    }

    func awaitMembers(_ count: Int) async throws {
        try await eventually(within: .seconds(60), "\(count) members share the topic") {
            // The group does not exist until its first member joins.
            guard let members = try? await describe().members else { return false }
            return members.count == count && members.allSatisfy { !$0.assigned.isEmpty }
        }
    }
}
