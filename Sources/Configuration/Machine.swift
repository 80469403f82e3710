#if canImport(Glibc)
    import Glibc
#elseif canImport(Musl)
    import Musl
#endif

/// Returns the host name of this machine.
func hostName() -> String {
    var name = [CChar](repeating: 0, count: 256)
    guard gethostname(&name, name.count - 1) == 0 else { return "localhost" }
    let text = name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
    return text.isEmpty ? "localhost" : String(decoding: text, as: UTF8.self)
}

/// Returns the number of usable cores: the CPU affinity, capped by the cgroup quota.
package func availableCores() -> Int {
    var cores = max(1, Int(sysconf(Int32(_SC_NPROCESSORS_ONLN))))
    if let status = try? readFile("/proc/self/status"),
        let allowed = status.split(separator: "\n").first(where: {
            $0.hasPrefix("Cpus_allowed:")
        })
    {
        // A mask in hexadecimal, such as "Cpus_allowed:\tff,ffffffff".
        let bits = allowed.dropFirst("Cpus_allowed:".count)
            .reduce(0) { $0 + ($1.hexDigitValue ?? 0).nonzeroBitCount }
        if bits > 0 { cores = min(cores, bits) }
    }
    // "max 100000" without a quota, otherwise microseconds of CPU time per period.
    if let quota = try? readFile("/sys/fs/cgroup/cpu.max") {
        let numbers = quota.split(whereSeparator: \.isWhitespace).map { Int($0) }
        if numbers.count == 2, let allowed = numbers[0], let period = numbers[1], period > 0 {
            cores = min(cores, max(1, (allowed + period - 1) / period))
        }
    }
    return cores
}

/// Returns freed memory to the system with `malloc_trim`, which only glibc has.
package func trimHeap() {
    // Swift's Glibc module does not expose the function.
    guard let symbol = dlsym(nil, "malloc_trim") else { return }
    _ = unsafeBitCast(symbol, to: (@convention(c) (Int) -> Int32).self)(0)
}

/// Reads a UTF-8 file of at most 1 MiB.
package func readFile(_ path: String) throws(ConfigurationError) -> String {
    let bytes = try readBytes(ofFile: path)
    guard let text = String(validating: bytes, as: UTF8.self) else {
        throw .unreadableFile(path: path, reason: "it is not UTF-8 text")
    }
    return text
}

/// Reads a file of at most 1 MiB.
func readBytes(ofFile path: String) throws(ConfigurationError) -> [UInt8] {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else {
        throw .unreadableFile(path: path, reason: String(cString: strerror(errno)))
    }
    defer { close(descriptor) }
    var bytes: [UInt8] = []
    var chunk = [UInt8](repeating: 0, count: 16_384)
    while true {
        let count = read(descriptor, &chunk, chunk.count)
        if count < 0 {
            if errno == EINTR { continue }
            throw .unreadableFile(path: path, reason: String(cString: strerror(errno)))
        }
        if count == 0 { break }
        bytes += chunk[..<count]
        if bytes.count > 1 << 20 {
            throw .unreadableFile(path: path, reason: "it is larger than 1 MiB")
        }
    }
    return bytes
}
