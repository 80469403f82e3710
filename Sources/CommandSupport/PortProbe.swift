package import Configuration
import Glibc
import NIOCore

/// Checks whether a port is available.
package enum PortProbe {
    /// Returns whether another process is listening on this address, or `false` if that can't be determined.
    package static func isInUse(_ endpoint: Endpoint) -> Bool {
        guard
            let address = try? SocketAddress.makeAddressResolvingHost(
                endpoint.bindHost, port: endpoint.port)
        else { return false }
        let family = address.protocol == .inet6 ? AF_INET6 : AF_INET
        let descriptor = socket(family, Int32(SOCK_STREAM.rawValue), 0)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        // The server sets this option too, so connections in TIME_WAIT do not count.
        var yes: Int32 = 1
        setsockopt(
            descriptor, SOL_SOCKET, SO_REUSEADDR, &yes, socklen_t(MemoryLayout<Int32>.size))
        let result = address.withSockAddr { pointer, size in
            bind(descriptor, pointer, socklen_t(size))
        }
        // On some systems, `bind` succeeds beside a listener that also sets SO_REUSEADDR, and only `listen` fails.
        return result != 0 ? errno == EADDRINUSE : listen(descriptor, 1) != 0
    }
}
