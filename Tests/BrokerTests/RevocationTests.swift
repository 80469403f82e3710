import Access
import Configuration
import DataProtos
import Essentials
import Logging
import NIOCore
import RPC
import Testing

@testable import NodeCore

/// X7 and X8 over gRPC: waiting and streaming requests end on revocation, and leak no hidden names.
@Suite(.timeLimit(.minutes(10))) struct RevocationTests {
    enum Revocation: CaseIterable {
        case acl, role, deletedUser, changedPassword

        /// Grants alice access to topics with the prefix `t`, which `change` revokes.
        var setUp: [AccessChange] {
            let scope = ACL.Scope(.topic("t"), isPrefix: true)
            return [
                .password(1, of: "alice"), .allow("alice", .read, .group("g")),
                .roles(user: "alice", ["readers"]),
                .rule(
                    ACL(self == .role ? "Role:readers" : "User:alice", .read, scope),
                    exists: true),
                .password(1, of: "bob"), .allow("bob", .read, .group("g")),
                .allow("bob", .read, .topic("*")),
            ]
        }

        var change: AccessChange {
            switch self {
            case .acl: .allow("alice", .read, .topic("t"), isPrefix: true, exists: false)
            case .role: .roles(user: "alice", [])
            case .deletedUser: .password(nil, of: "alice")
            case .changedPassword: .password(2, of: "alice")
            }
        }

        var code: ErrorCode {
            self == .acl || self == .role ? .topicAuthorizationFailed : .networkException
        }
    }

    private func join(pattern: String = "", instance: String = "") -> WireJoinGroupRequest {
        var request = WireJoinGroupRequest()
        request.group = "g"
        request.topics = pattern.isEmpty ? ["t"] : []
        request.topicPattern = pattern
        request.instanceID = instance
        // Longer than the test waits for anything.
        request.sessionTimeoutMs = 120_000
        return request
    }

    @Test func aWaitingFetchEndsWhenItsAccessIsRevoked() async throws {
        try await ReplicaCluster.run(brokers: [1], enforcesACLs: true) { cluster in
            _ = try cluster.createTopic("t", replicas: [1])
            _ = try await cluster.produce(["old"], to: "t", at: 1)
            let client = try GroupClient(of: cluster, at: 1, as: "alice")
            defer { client.close() }
            for revocation in Revocation.allCases {
                try await cluster.change(revocation.setUp)
                var request = WireFetchRequest()
                request.topic = "t"
                #expect(try await client.fetch(request).highWatermark == 1)
                (request.offset, request.minBytes, request.maxWaitMs) = (1, 5_000, .max)
                let waiting = Task { [request] in try await client.fetch(request) }
                // The fetch is usually waiting by then; otherwise it is rejected with the same code.
                try await Task.sleep(for: .milliseconds(50))
                try await cluster.change([revocation.change])
                let error = await #expect(throws: Failure.self) { try await waiting.value }
                #expect(error?.code == revocation.code)
            }
        }
    }

    @Test(arguments: [
        (Revocation.deletedUser, false, ""), (.acl, true, "static"), (.role, false, "static"),
        (.changedPassword, true, ""),
    ])
    func aRevokedMemberLosesItsPartitions(
        revocation: Revocation, isRelayed: Bool, instance: String
    ) async throws {
        try await ReplicaCluster.run(brokers: [1, 2], enforcesACLs: true) { cluster in
            _ = try cluster.createTopic("t", replicas: [1, 2], partitions: 2)
            try await cluster.change(
                revocation.setUp + [.allow("ANONYMOUS", .describe, .group("*"))], at: [1, 2])
            try await cluster.startCoordinators()
            let coordinator = try cluster.coordinator(of: "g")
            let other: NodeID = coordinator == 1 ? 2 : 1
            let alice = try GroupClient(
                of: cluster, at: isRelayed ? other : coordinator, as: "alice")
            let bob = try GroupClient(of: cluster, at: other, as: "bob")
            defer { for client in [alice, bob] { client.close() } }
            var request = join(pattern: "t.*", instance: instance)
            if revocation == .role { request.records = WireRecordDelivery() }
            let first = try alice.join(request)
            try await cluster.eventually("alice has all") { first.assigned?.count == 2 }
            let second = try bob.join(join())
            try await cluster.eventually("bob is a member") { second.member != nil }

            try await cluster.change([revocation.change], at: [1, 2])
            _ = try cluster.createTopic("top-secret", replicas: [1, 2])
            try await cluster.eventually("alice's stream has ended") { first.hasEnded }
            try await cluster.eventually("bob has all") { second.assigned?.count == 2 }
            #expect(first.error?.code == revocation.code)
            #expect(!"\(first.events) \(String(describing: first.error))".contains("top-secret"))
            #expect(!second.hasEnded)
        }
    }

    @Test func aMemberThatReturnsWithoutItsSubscriptionIsAuthorizedByItsAssignment() async throws {
        try await withGroup { cluster, alice, bob in
            let first = try bob.join(join(pattern: "hidden.*"))
            try await cluster.eventually("bob has the topic") { first.assigned?.count == 1 }
            var request = WireJoinGroupRequest()
            request.group = "g"
            let member = try #require(first.member)
            (request.memberID, request.memberEpoch) = (member.id, member.epoch)
            let second = try alice.join(request)
            try await cluster.eventually("the stream has ended") { second.hasEnded }
            #expect(second.error?.code == .topicAuthorizationFailed)
            #expect(!"\(second.events) \(String(describing: second.error))".contains("hidden"))
        }
    }

    @Test func responsesLeaveOutTopicsThatTheCallerMayNotDescribe() async throws {
        try await withGroup { cluster, alice, bob in
            for topic in ["t", "hidden"] {
                #expect(try await bob.commit(0, of: topic, for: "g").error == "")
            }
            var request = join()
            request.topics.append("hidden")
            let stream = try bob.join(request)
            try await cluster.eventually("bob has both") { stream.assigned?.count == 2 }

            var describe = WireDescribeGroupRequest()
            describe.group = "g"
            let group: WireDescribeGroupResponse = try await alice.call("DescribeGroup", describe)
            #expect(group.partitions.map(\.topic) == ["t"] && !"\(group)".contains("hidden"))
            var fetch = WireFetchOffsetsRequest()
            fetch.group = "g"
            let all: WireFetchOffsetsResponse = try await alice.call("FetchOffsets", fetch)
            #expect(all.offsets.map(\.topic) == ["t"])

            var byID = WireTopicPartitions()
            byID.topicID = try #require(cluster.topicID("hidden")).description
            byID.partitions = [0]
            fetch.partitions = [byID]
            let error = await #expect(throws: Failure.self) {
                try await alice.call(
                    "FetchOffsets", fetch, returning: WireFetchOffsetsResponse.self)
            }
            #expect(error?.code == .topicAuthorizationFailed)
            #expect(error?.message.contains("hidden") == false)
        }
    }

    /// Runs `body` with the topics `t` and `hidden`; alice may use only `t`, and her requests are forwarded.
    private func withGroup(
        _ body: (ReplicaCluster, _ alice: GroupClient, _ bob: GroupClient) async throws -> Void
    ) async throws {
        try await ReplicaCluster.run(brokers: [1, 2], enforcesACLs: true) { cluster in
            for topic in ["t", "hidden"] { _ = try cluster.createTopic(topic, replicas: [1, 2]) }
            try await cluster.change(
                Revocation.acl.setUp + [.allow("ANONYMOUS", .describe, .group("*"))], at: [1, 2])
            try await cluster.startCoordinators()
            let other: NodeID = try cluster.coordinator(of: "g") == 1 ? 2 : 1
            let alice = try GroupClient(of: cluster, at: other, as: "alice")
            let bob = try GroupClient(of: cluster, at: other, as: "bob")
            defer { for client in [alice, bob] { client.close() } }
            try await body(cluster, alice, bob)
        }
    }
}

@Suite struct GrantsTests {
    private let security: NodeSecurity

    init() throws {
        var configuration = NodeConfiguration(nodeID: 1)
        configuration.authorization = .enforce
        security = try NodeSecurity(
            configuration, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        security.authorizer.update(AccessImage())
        apply(.password(1, of: "alice"), .allow("alice", .all, .topic("orders")))
    }

    private func apply(_ changes: AccessChange...) {
        var image = security.authorizer.image ?? AccessImage()
        for change in changes { image.apply(change) }
        security.authorizer.update(image)
    }

    /// Starts a request by alice that requires `operation` on the topic `orders`.
    private func startRequest(
        _ operation: AccessOperation,
        authentication: Caller.Authentication = .password(key: TestUser.key(1))
    ) throws -> Grants {
        var caller = ServiceCallTests.caller.authenticated(
            as: Principal(name: "alice"), by: authentication)
        let grants = try #require(Grants(of: caller, security))
        caller.grants = grants
        try security.authorizer.require(operation, .topic("orders"), of: caller)
        return grants
    }

    @Test func onlyRevokingItsOwnPermissionEndsARequest() throws {
        let grants = try startRequest(.read)
        apply(.password(2, of: "bob"), .allow("alice", .read, .topic("other")))
        #expect(grants.revocation(isResponding: false) == nil)
        apply(.allow("alice", .all, .topic("orders"), exists: false))
        // Repeated checks keep reporting the revocation.
        for isResponding in [false, true] {
            let denial = grants.revocation(isResponding: isResponding)
            #expect(denial?.code == .topicAuthorizationFailed)
            #expect(denial?.message.contains("orders") == false)
        }
    }

    @Test func aWriteReportsItsResultOrAnUnknownOutcomeButNeverADenial() throws {
        let grants = try startRequest(.write)
        apply(.allow("alice", .all, .topic("orders"), exists: false))
        #expect(grants.revocation(isResponding: true) == nil)
        #expect(grants.revocation(isResponding: false)?.code == .networkException)
    }

    @Test func aRequestEndsWithItsToken() throws {
        #expect(
            try startRequest(.read, authentication: .token(end: .max)).revocation(
                isResponding: true) == nil)
        let expired = try startRequest(.read, authentication: .token(end: 1))
        #expect(expired.revocation(isResponding: true)?.code == .networkException)
    }

    @Test func unlistedMethodsAreForNodes() {
        for path in ["/millrace.v1.Admin/Unlisted", "/millrace.internal.v1.Raft/Vote"] {
            if case .nodes = MethodAccess.of(path) { continue }
            Issue.record("\(path) is open to clients")
        }
    }
}
