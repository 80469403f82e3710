import CommandSupport
import Glibc

/// Reports a node's state to systemd, for units with `Type=notify` (sd_notify(3)).
enum SystemdNotifier {
    /// - Parameters:
    ///   - state: The notification, such as `READY=1`.
    ///   - name: The path of systemd's notification socket.
    static func notify(_ state: String, at name: String? = processEnvironment()["NOTIFY_SOCKET"]) {
        var path = Array((name ?? "").utf8)
        var address = sockaddr_un()
        guard (1..<MemoryLayout.size(ofValue: address.sun_path)).contains(path.count) else {
            return
        }
        // A leading @ stands for the zero byte that begins a name in the abstract namespace.
        if path[0] == UInt8(ascii: "@") { path[0] = 0 }
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        withUnsafePointer(to: address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                let size = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
                _ = sendto(descriptor, state, state.utf8.count, 0, $0, size)
            }
        }
    }
}
