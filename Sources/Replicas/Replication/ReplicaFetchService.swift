package import Essentials
package import NIOCore
package import NodeCore
import Synchronization

/// Serves followers' fetches of the partitions that this broker leads.
package final class ReplicaFetchService: Sendable {
    private let replicas: ReplicaManager
    private let open: OpenStreams
    // A follower may reconnect on another event loop.
    private let streams = Mutex<[NodeID: [FollowerStream]]>([:])

    /// - Parameter open: ends the streams when the broker stops.
    package init(replicas: ReplicaManager, open: OpenStreams = OpenStreams()) {
        self.replicas = replicas
        self.open = open
    }

    /// Serves a follower until the stream ends or is superseded; `request` lists all partitions of the stream.
    package func follow(
        _ request: ReplicaFetchRequest, over connection: any FollowerConnection,
        on eventLoop: any EventLoop
    ) throws(Failure) -> FollowerStream {
        let clusterID = replicas.options.clusterID
        guard request.clusterID == clusterID else {
            throw Failure(
                .inconsistentClusterID,
                "this broker belongs to cluster '\(clusterID)', not '\(request.clusterID)'")
        }
        let stream = FollowerStream(
            of: request.follower, brokerEpoch: request.brokerEpoch, id: request.streamID,
            from: replicas,
            over: connection, on: eventLoop, onEnd: { self.streamEnded($0) })
        supersede(by: stream)
        open.add(stream) { reason in
            eventLoop.executeInlineOrEnqueue { stream.end(because: reason) }
        }
        stream.handle(request)
        return stream
    }

    /// Registers `stream`, and ends the follower's previous streams that may have the same partitions.
    private func supersede(by stream: FollowerStream) {
        let replaced = streams.withLock { streams -> [FollowerStream] in
            let old = streams[stream.follower] ?? []
            // A late stream of an older incarnation supersedes nothing.
            if old.contains(where: { $0.brokerEpoch > stream.brokerEpoch }) { return [] }
            func isParallel(_ other: FollowerStream) -> Bool {
                other.brokerEpoch == stream.brokerEpoch && other.id != stream.id && other.id != 0
                    && stream.id != 0
            }
            streams[stream.follower] = old.filter(isParallel) + [stream]
            return old.filter { !isParallel($0) }
        }
        for old in replaced { old.supersede() }
    }

    private func streamEnded(_ stream: FollowerStream) {
        open.remove(stream)
        streams.withLock { streams in
            let others = streams[stream.follower]?.filter { $0 !== stream } ?? []
            streams[stream.follower] = others.isEmpty ? nil : others
        }
    }
}
