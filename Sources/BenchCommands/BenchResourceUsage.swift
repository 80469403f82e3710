import CommandSupport
import Glibc

/// The CPU time and memory that this process and the cluster's processes used during an interval.
struct BenchResourceUsage {
    /// CPU seconds of this process.
    let clientCPUSeconds: Double
    /// Total CPU seconds per role.
    let cpuSecondsByRole: [(role: String, seconds: Double)]
    /// The resident set size of each process at the end of the interval.
    let residentMemory: [(name: String, megabytes: Double)]

    /// The CPU times at the start of an interval; `end()` returns the usage since then.
    struct Start {
        fileprivate let cluster: BenchCluster?
        fileprivate let clientCPUSeconds: Double
        fileprivate let cpuSecondsByPID: [Int32: Double]

        init(_ cluster: BenchCluster?) {
            self.cluster = cluster
            clientCPUSeconds = ownCPUSeconds()
            var cpuSecondsByPID: [Int32: Double] = [:]
            for process in cluster?.processes ?? [] {
                if let pid = process.pid { cpuSecondsByPID[pid] = cpuSeconds(of: pid) }
            }
            self.cpuSecondsByPID = cpuSecondsByPID
        }

        func end() -> BenchResourceUsage {
            let running = cluster?.processes ?? []
            var seconds: [String: Double] = [:]
            var residentMemory: [(String, Double)] = []
            for process in running {
                guard let pid = process.pid else { continue }
                let used = max(0, cpuSeconds(of: pid) - (cpuSecondsByPID[pid] ?? 0))
                seconds[process.role, default: 0] += used
                residentMemory.append((process.name, residentMegabytes(of: pid)))
            }
            return BenchResourceUsage(
                clientCPUSeconds: ownCPUSeconds() - clientCPUSeconds,
                cpuSecondsByRole: seconds.sorted { $0.key < $1.key }.map { ($0.key, $0.value) },
                residentMemory: residentMemory)
        }
    }
}

private func ownCPUSeconds() -> Double { cpuSeconds(of: getpid()) }

/// Returns the user and system CPU time of a process, or 0 if it has exited.
private func cpuSeconds(of pid: Int32) -> Double {
    guard let text = try? readText(of: "/proc/\(pid)/stat"), let end = text.lastIndex(of: ")")
    else {
        return 0
    }
    // The fields after the parenthesized command name start at field 3; utime and stime are fields 14 and 15.
    let fields = text[text.index(after: end)...].split(separator: " ")
    guard fields.count > 12, let user = Double(fields[11]), let system = Double(fields[12]) else {
        return 0
    }
    return (user + system) / Double(max(sysconf(Int32(_SC_CLK_TCK)), 1))
}

func residentMegabytes(of pid: Int32) -> Double {
    let fields = (try? readText(of: "/proc/\(pid)/statm"))?.split(separator: " ") ?? []
    guard fields.count > 1, let pages = Double(fields[1]) else { return 0 }
    return pages * Double(sysconf(Int32(_SC_PAGESIZE))) / 1e6
}
