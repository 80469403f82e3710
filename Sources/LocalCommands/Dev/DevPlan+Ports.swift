import CommandSupport
import Configuration
import Glibc

extension DevPlan {
    /// With these first ports, all ports are below Linux's ephemeral range, so no outgoing connection takes one.
    private static let firstPorts = 10_000..<22_000

    /// Returns a plan whose ports are free, and reserves them until this process exits.
    ///
    /// - Parameters:
    ///   - previous: The first port of the previous run, which clients may still be using.
    ///   - plan: Creates the plan for a given first port.
    static func onFreePorts(preferring previous: Int?, _ plan: (Int) -> DevPlan)
        throws(CommandFailure) -> DevPlan
    {
        var ports = firstPorts.shuffled()
        if let previous, firstPorts.contains(previous) { ports[0] = previous }
        for port in ports.prefix(200) {
            let candidate = plan(port)
            let endpoints = candidate.nodes.flatMap(\.listeners).map(\.bound)
            let reservations = endpoints.compactMap { PortProbe.reserve($0.port) }
            if reservations.count == endpoints.count, !endpoints.contains(where: PortProbe.isInUse)
            {
                return candidate
            }
            for descriptor in reservations { close(descriptor) }
        }
        throw CommandFailure("found no free ports; choose the first one with --port")
    }

    /// Throws if another process is listening on one of the nodes' ports.
    func checkPorts() throws(CommandFailure) {
        for node in nodes {
            for listener in node.listeners where PortProbe.isInUse(listener.bound) {
                throw CommandFailure(
                    "port \(listener.bound.port) for \(node.name) is already in use; "
                        + "stop the process that uses it, or choose other ports with --port")
            }
        }
    }
}
