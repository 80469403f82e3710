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

    /// Binds the UDP port with this number, and returns the socket, or `nil` if the port is taken.
    ///
    /// A chosen TCP port stays free until its node has started. The UDP port is a lock that keeps clusters which start
    /// at the same time from choosing it too.
    package static func reserve(_ port: Int) -> Int32? {
        guard let address = try? SocketAddress(ipAddress: "127.0.0.1", port: port) else {
            return nil
        }
        let descriptor = socket(AF_INET, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return nil }
        guard address.withSockAddr({ bind(descriptor, $0, socklen_t($1)) }) == 0 else {
            close(descriptor)
            return nil
        }
        return descriptor
    }
}
