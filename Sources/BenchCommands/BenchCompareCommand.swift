import ArgumentParser
import CommandSupport
import Essentials

/// A benchmark whose results can be compared between runs.
protocol Benchmark: AsyncParsableCommand {
    func measure() async throws -> BenchReport
}

/// `millrace bench compare`: runs one benchmark alternately on two clusters.
struct BenchCompareCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "compare",
        abstract: "Compare two clusters by running a benchmark alternately on each.",
        discussion: """
            Machine performance varies over time, so the runs alternate between the clusters and their medians are \
            compared. RATIO is the second cluster's value divided by the first's.

            Put the benchmark (produce, consume or latency) and its options last:

            millrace bench compare --first old:9092 --second new:9092 latency --rate 1000
            """)

    @Option(help: ArgumentHelp("Bootstrap server of the first cluster.", valueName: "host:port"))
    var first: String

    @Option(help: ArgumentHelp("Bootstrap server of the second cluster.", valueName: "host:port"))
    var second: String

    @Option(
        help: ArgumentHelp(
            "The first cluster's cluster.json, to report CPU and memory.", valueName: "file"))
    var firstClusterJSON: String?

    @Option(
        help: ArgumentHelp(
            "The second cluster's cluster.json, to report CPU and memory.", valueName: "file"))
    var secondClusterJSON: String?

    @Option(help: "Number of runs per cluster.")
    var runs = 5

    @Option(
        name: .customLong("protocol"),
        help: ArgumentHelp(
            "The client protocol for both clusters. Use 'kafka' to compare with any Kafka cluster.",
            valueName: "protocol"))
    var wire: BenchProtocolOptions.Name?

    @OptionGroup var output: OutputOptions

    @Argument(
        parsing: .captureForPassthrough,
        help: "The benchmark and its options, as for `millrace bench`.")
    var benchmark: [String] = []

    func validate() throws {
        guard (1...1000).contains(runs) else {
            throw ValidationError("--runs must be between 1 and 1000.")
        }
        guard wire == nil || !benchmark.contains(where: { $0.hasPrefix("--protocol") }) else {
            throw ValidationError("Specify --protocol only once.")
        }
        for isFirst in [true, false] { _ = try command(onFirst: isFirst) }
    }

    private func command(onFirst isFirst: Bool) throws -> any Benchmark {
        var arguments = benchmark + ["--bootstrap", isFirst ? first : second]
        if let wire { arguments += ["--protocol", wire.rawValue] }
        if let file = isFirst ? firstClusterJSON : secondClusterJSON {
            arguments += ["--cluster-json", file]
        }
        do {
            if !benchmark.isEmpty,
                let command = try BenchCommand.parseAsRoot(arguments) as? any Benchmark
            {
                return command
            }
        } catch {
            throw ValidationError(BenchCommand.message(for: error))
        }
        throw ValidationError(
            "Specify the benchmark last: produce, consume or latency, followed by its options.")
    }

    func run() async throws {
        var reports: (first: [BenchReport], second: [BenchReport]) = ([], [])
        for round in 0..<runs {
            // Reverse the order in every round, so that neither cluster always runs first.
            for isFirst in round.isMultiple(of: 2) ? [true, false] : [false, true] {
                let report = try await command(onFirst: isFirst).measure()
                if isFirst { reports.first.append(report) } else { reports.second.append(report) }
            }
        }
        let metrics = BenchComparison.metrics(of: reports.first, and: reports.second)
        var table = Table("METRIC", "FIRST", "SECOND", "RATIO")
        for metric in metrics {
            table.add(
                metric.label, rounded(metric.first, 3), rounded(metric.second, 3),
                metric.ratio.map { rounded($0, 2) } ?? "-")
        }
        printResult(
            output.output,
            json: .object([
                ("runs", JSONValue(runs)),
                ("metrics", .object(metrics.map { ($0.name, $0.json) })),
            ]), text: table.lines)
    }
}

/// The medians of one metric on two clusters.
struct BenchComparison {
    var name: String
    var label: String
    var first: Double
    var second: Double

    /// The second median divided by the first, or `nil` if the first is zero.
    var ratio: Double? { first == 0 ? nil : second / first }

    var json: JSONValue {
        .object([
            ("first", .number(first)), ("second", .number(second)),
            ("ratio", ratio.map { JSONValue.number($0) } ?? .null),
        ])
    }

    /// Compares every measured metric, skipping those that are constant across all runs.
    static func metrics(of first: [BenchReport], and second: [BenchReport]) -> [BenchComparison] {
        guard let names = first.first?.numbers else { return [] }
        return names.compactMap { name, label, _ in
            let values = [first, second].map { reports in
                reports.compactMap { report in report.numbers.first { $0.name == name }?.value }
            }
            guard Set(values.joined()).count > 1, let one = median(values[0]),
                let other = median(values[1])
            else { return nil }
            return BenchComparison(name: name, label: label, first: one, second: other)
        }
    }

    static func median(_ values: [Double]) -> Double? {
        guard !values.isEmpty else { return nil }
        let sorted = values.sorted()
        return (sorted[(sorted.count - 1) / 2] + sorted[sorted.count / 2]) / 2
    }
}
