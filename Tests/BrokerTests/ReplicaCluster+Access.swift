import Access
import Essentials
import Metadata
import NIOCore

@testable import NodeCore
@testable import RPC
@testable import Replicas

/// The users of a `ReplicaCluster`, which has no TLS: a call's client id is its user, with the password `key(1)`.
enum TestUser {
    static func key(_ password: UInt8) -> [UInt8] { Array(repeating: password, count: 32) }

    static func identifyCallers(in router: inout Router) {
        router.intercept { _, _, handler in
            { call in
                if call.isForwarded {
                    call.caller = call.caller.authenticated(as: .node, by: .node)
                } else if let name = call.caller.clientID, !name.isEmpty {
                    call.caller = call.caller.authenticated(
                        as: Principal(name: name),
                        by: .password(key: key(1)))
                }
                handler(call)
            }
        }
    }
}

extension ReplicaCluster {
    /// Commits the changes, and returns when these brokers have applied them.
    func change(_ changes: [AccessChange], at brokers: [NodeID] = [1]) async throws {
        commit(changes.map { .access($0) })
        for broker in brokers { try await manager(broker).controlLoop.submit {}.get() }
    }
}

extension AccessChange {
    /// Adds or removes an ACL that allows something; Kafka clients are `ANONYMOUS`.
    static func allow(
        _ user: String, _ operation: AccessOperation, _ resource: AccessResource,
        isPrefix: Bool = false, exists: Bool = true
    ) -> AccessChange {
        .rule(
            ACL("User:" + user, operation, ACL.Scope(resource, isPrefix: isPrefix)),
            exists: exists)
    }

    /// Sets a password, or deletes the user.
    static func password(_ password: UInt8?, of user: String) -> AccessChange {
        .credential(
            user: user, .sha256,
            password.map {
                ScramCredential(
                    salt: [1], iterations: 4096, storedKey: TestUser.key($0),
                    serverKey: TestUser.key($0))
            })
    }
}
