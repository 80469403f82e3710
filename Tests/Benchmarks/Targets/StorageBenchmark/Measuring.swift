import Foundation
import Glibc

/// Seconds by the monotonic clock.
func now() -> Double {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
}

/// The CPU seconds of this process, user and system, which excludes kernel threads such as writeback.
func processorTime() -> Double {
    var usage = rusage()
    getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
    func seconds(_ time: timeval) -> Double { Double(time.tv_sec) + Double(time.tv_usec) / 1e6 }
    return seconds(usage.ru_utime) + seconds(usage.ru_stime)
}

extension [Double] {
    /// Returns a percentile, or 0 if there are no values.
    func quantile(_ fraction: Double) -> Double {
        guard !isEmpty else { return 0 }
        let sorted = self.sorted()
        return sorted[Swift.min(count - 1, Int(Double(count) * fraction))]
    }

    var median: Double { quantile(0.5) }
}

/// Returns a system call's result, or exits with its `errno`.
@discardableResult
func check<T: SignedInteger>(_ result: T, _ what: String) -> T {
    if result >= 0 { return result }
    FileHandle.standardError.write(
        Data("can't \(what): \(String(cString: strerror(errno)))\n".utf8))
    exit(1)
}

/// Prints the cells of a row as a line of a Markdown table.
func printRow(_ cells: [String]) {
    print("| " + cells.joined(separator: " | ") + " |")
    // Flush, so that each row appears at once.
    fflush(nil)
}

func printHeader(_ cells: [String]) {
    printRow(cells)
    print("|" + cells.map { _ in "---|" }.joined())
}

func text(_ value: Double, _ digits: Int = 0) -> String {
    String(format: "%.\(digits)f", value)
}

/// Formats a size as 16k or 1m.
func sizeText(_ bytes: Int) -> String {
    bytes >= 1 << 20 ? "\(bytes >> 20)m" : "\(bytes >> 10)k"
}
