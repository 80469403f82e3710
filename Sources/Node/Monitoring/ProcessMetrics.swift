import Glibc
import NodeCore
import Telemetry

/// The operating system's metrics for this process.
enum ProcessMetrics {
    /// - Parameter start: the node's start time, in milliseconds since the Unix epoch.
    static func add(to samples: inout MetricSamples, start: Int64) {
        // POSIX defines the unit of clock(3) as microseconds.
        samples.add(NodeMetrics.cpuTime, Double(clock()) / 1e6)
        if let pages = residentPages {
            samples.add(NodeMetrics.residentMemory, pages * sysconf(Int32(_SC_PAGESIZE)))
        }
        if let count = openFileCount { samples.add(NodeMetrics.openFiles, count) }
        var limit = rlimit()
        // 7 is RLIMIT_NOFILE.
        if getrlimit(__rlimit_resource_t(7), &limit) == 0 {
            samples.add(NodeMetrics.maxFiles, limit.rlim_cur)
        }
        samples.add(NodeMetrics.startTime, Double(start) / 1e3)
    }

    /// The second field of `/proc/self/statm` (proc(5)).
    private static var residentPages: Int? {
        let descriptor = open("/proc/self/statm", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var bytes = [UInt8](repeating: 0, count: 256)
        let count = read(descriptor, &bytes, bytes.count)
        guard count > 0 else { return nil }
        let words = String(decoding: bytes[..<count], as: UTF8.self).split(separator: " ")
        return words.count > 1 ? Int(words[1]) : nil
    }

    private static var openFileCount: Int? {
        guard let directory = opendir("/proc/self/fd") else { return nil }
        defer { closedir(directory) }
        var count = 0
        while readdir(directory) != nil { count += 1 }
        // Excludes `.`, `..`, and the directory's own descriptor.
        return max(0, count - 3)
    }
}
