/// A part of the memory budget, with its own limit.
///
/// No pool waits for another, so requests and responses cannot deadlock, and neither can starve nodes (X2).
package enum MemoryPool: Int, CaseIterable, Sendable {
    /// Headers, bodies and decoded requests, until their calls end.
    case requests
    /// Responses, from when their records are read until the socket has them.
    case responses
    /// The partition state of Kafka fetch sessions.
    case fetchSessions
    /// Buffers in which worker threads decompress and convert records.
    case decompression
    /// Everything that is held for connections that have yet to authenticate.
    case unauthenticated
    /// Requests to the methods that only nodes call.
    case nodes

    /// The label of the pool in metrics and logs.
    package var name: String { self == .fetchSessions ? "fetch_sessions" : "\(self)" }

    /// The setting from which the pool's limit is derived.
    package var setting: String {
        switch self {
        case .requests, .fetchSessions, .decompression, .nodes: "queued.max.request.bytes"
        case .responses: "queued.max.response.bytes"
        case .unauthenticated: "queued.max.unauthenticated.bytes"
        }
    }

    /// Whether exhaustion only slows the node, so that no connection is evicted for the pool.
    package var isOptional: Bool { self == .fetchSessions || self == .decompression }
}

/// The sizes of the pools, in bytes.
package struct MemoryLimits: Sendable, Hashable {
    package var requests = 512 << 20
    package var responses = 256 << 20
    package var unauthenticated = 64 << 20
    /// The minimum limit for responses and node traffic: one record batch or metadata response must fit.
    package var minLimit = 64 << 20

    package init() {}

    /// The largest request that can ever be admitted.
    package var largestRequest: Int { requests / 4 * 3 }

    /// The limit of the pool.
    package subscript(pool: MemoryPool) -> Int {
        switch pool {
        case .requests: requests
        case .responses: max(responses, minLimit)
        case .fetchSessions: requests / 4
        case .decompression: requests / 2
        case .unauthenticated: unauthenticated
        case .nodes: max(requests / 4, minLimit)
        }
    }

    /// The usage from which clients wait for the pool; the rest is kept for connections that hold little.
    func backPressureLevel(of pool: MemoryPool) -> Int {
        switch pool {
        case .requests, .nodes: self[pool] / 2
        case .responses: responses / 2
        case .fetchSessions, .decompression, .unauthenticated: self[pool]
        }
    }
}
