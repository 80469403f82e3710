import Essentials
import NIOCore

/// Carries the fetches of several event loops on one stream.
///
/// When a fetcher closes its connection, the stream ends for all of them. Otherwise their heartbeats would keep
/// confirming that fetcher's last positions.
final class SharedLeaderStream: @unchecked Sendable {
    // Sendable: mutable state is used on `eventLoop` only.

    /// One fetcher's part of the stream.
    private final class Member: LeaderConnection {
        let stream: SharedLeaderStream
        let shard: Int
        let deliver: @Sendable (LeaderEvent) -> Void

        init(
            of stream: SharedLeaderStream, shard: Int,
            deliver: @escaping @Sendable (LeaderEvent) -> Void
        ) {
            self.stream = stream
            self.shard = shard
            self.deliver = deliver
        }

        func send(_ request: ReplicaFetchRequest) {
            whileJoined { stream in
                var request = request
                request.streamID = stream.id
                request.maxBytes *= stream.open?.members.count ?? 1
                stream.open?.connection.send(request)
            }
        }

        func consumed(_ bytes: Int) {
            whileJoined { [shard] stream in
                stream.open?.unconsumed[shard, default: 0] -= bytes
                stream.open?.connection.consumed(bytes)
            }
        }

        func close() { whileJoined { $0.end(SharedLeaderStream.restarted) } }

        func leave() {
            whileJoined { [shard] stream in
                stream.open?.members[shard] = nil
                // The fetcher ignores the responses that are on their way to it.
                if let bytes = stream.open?.unconsumed.removeValue(forKey: shard) {
                    stream.open?.connection.consumed(bytes)
                }
                if stream.open?.members.isEmpty == true { stream.end(SharedLeaderStream.restarted) }
            }
        }

        private func whileJoined(_ body: @escaping @Sendable (SharedLeaderStream) -> Void) {
            stream.eventLoop.execute { [self] in
                if stream.open?.members[shard] === self { body(stream) }
            }
        }
    }

    private struct Open {
        let connection: any LeaderConnection
        let address: (host: String, port: Int)
        var members: [Int: Member] = [:]
        /// The flow control window that each member holds.
        var unconsumed: [Int: Int] = [:]
        /// The leader's first message without its entries; every member gets it as its confirmation.
        var confirmation: ReplicaFetchResponse?
    }

    private let id: Int
    private let count: Int
    private let eventLoop: any EventLoop
    private let connect: ConnectToLeader
    private var open: Open?
    /// Counts the ended connections, whose late events are ignored.
    private var generation = 0

    private static let restarted = Failure(
        .networkException, "another event loop has closed the shared replication stream")

    /// - Parameter id: see `ReplicaFetchRequest.streamID`.
    /// - Parameter count: the number of the broker's event loops.
    init(id: Int, count: Int, on eventLoop: any EventLoop, connect: @escaping ConnectToLeader) {
        self.id = id
        self.count = count
        self.eventLoop = eventLoop
        self.connect = connect
    }

    /// Returns the connection for the fetcher of the event loop with index `shard`; call it on `memberLoop`.
    func join(
        as shard: Int, host: String, port: Int, on memberLoop: any EventLoop,
        onEvent: @escaping @Sendable (LeaderEvent) -> Void
    ) -> any LeaderConnection {
        let member = Member(of: self, shard: shard) { event in
            memberLoop.execute { onEvent(event) }
        }
        eventLoop.execute { self.add(member, host: host, port: port) }
        return member
    }

    private func add(_ member: Member, host: String, port: Int) {
        if let open, open.address != (host, port) || open.members[member.shard] != nil {
            end(Self.restarted)
        }
        if open == nil {
            let connection = connect(host, port, eventLoop) { [self, generation] event in
                if generation == self.generation { handle(event) }
            }
            open = Open(connection: connection, address: (host, port))
        }
        open?.members[member.shard] = member
        if let confirmation = open?.confirmation {
            member.deliver(.responses(confirmation, size: 0))
        }
    }

    private func handle(_ event: LeaderEvent) {
        switch event {
        case .lost(let error): end(error)
        case .responses(let response, let size): distribute(response, size: size)
        }
    }

    private func distribute(_ response: ReplicaFetchResponse, size: Int) {
        guard let current = open else { return }
        var part = response
        part.partitions = []
        let isFirst = current.confirmation == nil
        open?.confirmation = part
        let byShard = Dictionary(grouping: response.partitions) { $0.id.shardIndex(of: count) }
        var remaining = size
        for (shard, member) in current.members where isFirst || byShard[shard] != nil {
            part.partitions = byShard[shard] ?? []
            // The records hold the flow control window until they are appended.
            let bytes = part.partitions.reduce(0) { $0 + $1.content.byteCount }
            remaining -= bytes
            open?.unconsumed[shard, default: 0] += bytes
            member.deliver(.responses(part, size: bytes))
        }
        current.connection.consumed(remaining)
    }

    private func end(_ reason: Failure) {
        guard let ended = open else { return }
        open = nil
        generation += 1
        // Deferred, because this may run inside a callback of the connection.
        eventLoop.execute { [connection = ended.connection] in connection.close() }
        for member in ended.members.values { member.deliver(.lost(reason)) }
    }
}
