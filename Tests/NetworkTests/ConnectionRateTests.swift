import Logging
import NIOCore
import NIOEmbedded
import Testing

@testable import Network

@Suite struct ConnectionRateTests {
    @Test("X2", arguments: [false, true])
    func onlyNodesCanConnectAboveTheRate(servesNodes: Bool) throws {
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        var limits = PortLimits()
        limits.maxConnectionRate = 2
        let limiter = try ConnectionLimiter(limits, servesNodes: servesNodes, logger: logger)
        let loop = EmbeddedEventLoop()
        var channels: [EmbeddedChannel] = []
        func connect(times: Int) -> [String] {
            (0..<times).map { _ in
                let channel = EmbeddedChannel(loop: loop)
                channels.append(channel)
                let connection = PortConnection(
                    channel, listener: "A", detector: ProtocolDetector(handlers: []),
                    limits: limits, logger: logger)
                guard limiter.add(connection, isWithinQuota: true) else { return "closed" }
                return connection.isOnProbation ? "on probation" : "open"
            }
        }
        let excess = servesNodes ? "on probation" : "closed"
        #expect(connect(times: 4) == ["open", "open", excess, excess])
        loop.advanceTime(by: .milliseconds(500))
        #expect(connect(times: 2) == ["open", excess])
        for channel in channels { channel.close(promise: nil) }
        loop.run()
        #expect(limiter.count == 0)
    }
}
