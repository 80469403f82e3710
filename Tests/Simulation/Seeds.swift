import Foundation

/// Chooses the seeds of randomized tests from environment variables.
///
/// `SEED=17` runs only that seed, `SEEDS=5000` that many, and `LONG=1` (`Deploy/test --long`) ten times the usual
/// number.
package enum Seeds {
    package static let isLong = ProcessInfo.processInfo.environment["LONG"] != nil
    /// `TRACE=1` asks simulations to print all that happens.
    package static let isTraced = ProcessInfo.processInfo.environment["TRACE"] != nil

    /// The seeds of a test that usually makes `count` runs.
    package static func chosen(usually count: UInt64) -> Range<UInt64> {
        if let one = number("SEED") { return one..<(one + 1) }
        return 1..<(1 + (number("SEEDS") ?? (isLong ? 10 * count : count)))
    }

    /// The same seeds in two halves, as the arguments of a test whose cases run at the same time.
    package static func halves(usually count: UInt64) -> [Range<UInt64>] {
        let all = chosen(usually: count)
        let middle = all.lowerBound + UInt64(all.count / 2)
        return [all.lowerBound..<middle, middle..<all.upperBound].filter { !$0.isEmpty }
    }

    /// Returns a seed of `seeds` for which `finds` is true, or `nil` if there is none.
    ///
    /// - Parameters:
    ///   - what: names the search in the line that is printed with its result.
    ///   - known: a seed that succeeded before; it is tried first. A change of the simulation can make it
    ///     stale, which only costs time: replace it with the seed that is printed.
    package static func search(
        _ seeds: ClosedRange<UInt64>, for what: String, known: UInt64? = nil,
        _ finds: (UInt64) -> Bool
    ) -> UInt64? {
        let seed = ([known].compactMap { $0 } + seeds.filter { $0 != known }).first(where: finds)
        print("\(what): \(seed.map { "seed \($0)" } ?? "not found")")
        return seed
    }

    private static func number(_ name: String) -> UInt64? {
        ProcessInfo.processInfo.environment[name].flatMap { UInt64($0) }
    }
}
