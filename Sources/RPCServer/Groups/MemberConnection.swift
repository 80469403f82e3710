import BrokerServices
import DataProtos
import Essentials
import Groups
import Metadata
import NIOCore
import NodeCore
import RPC

/// A group member's stream, which relays events from the local or remote coordinator and reports its end to it.
final class MemberConnection: @unchecked Sendable {
    // Sendable: mutable state is confined to the call's event loop.

    private enum Coordinator {
        case none
        case local(GroupPartition, MemberStream)
        case remote(ClientStream)
    }

    private let call: ServerCall
    private let eventLoop: any EventLoop
    private let records: MemberRecords?
    private let group: String
    private let groups: GroupService
    private let onEvicted: (_ member: String) -> Void
    private var memberID = ""
    private var hasHadPartitions = false
    private var coordinator = Coordinator.none
    private var hasSentEvent = false
    private var sessionTimeout = Duration.zero

    /// Larger than the record read-ahead plus any assignment.
    private static let maxUnreadBytes = 32 << 20
    /// How long a member whose token has expired keeps its partitions, so that it can return with a new one.
    private static let tokenExpiryGracePeriod = TimeAmount.seconds(1)

    /// - Parameters:
    ///   - records: reads records for the client, if it has requested them.
    ///   - onEvicted: called after the member has lost its access and was detached from the coordinator.
    init(
        _ call: ServerCall, group: String, records: MemberRecords?, groups: GroupService,
        onEvicted: @escaping (_ member: String) -> Void
    ) {
        self.call = call
        eventLoop = call.eventLoop
        self.records = records
        self.group = group
        self.groups = groups
        self.onEvicted = onEvicted
    }

    // MARK: The coordinator

    func join(_ request: MemberHeartbeat, revokesImmediately: Bool, at partition: GroupPartition) {
        begin()
        let stream = partition.join(
            request, of: call.origin.principal, revokesImmediately: revokesImmediately
        ) { event in
            self.eventLoop.executeInlineOrEnqueue {
                if case .ended(let reason) = event { return self.fail(reason) }
                guard let event = WireGroupEvent(event, TopicNames(self.groups.metadata.current))
                else {
                    return
                }
                self.handle(event)
            }
        }
        attach(.local(partition, stream))
    }

    func join(
        _ request: WireJoinGroupRequest, at broker: BrokerRegistration, by peers: BrokerPeers
    ) throws(Failure) {
        let stream = try peers.join(request, at: broker, for: call) { event, size in
            self.eventLoop.executeInlineOrEnqueue {
                if case .remote(let stream) = self.coordinator { stream.consume(size) }
                self.handle(event)
            }
        } onEnd: { reason in
            self.eventLoop.executeInlineOrEnqueue { self.fail(reason) }
        }
        begin()
        attach(.remote(stream))
    }

    private func begin() {
        call.onCancel = { self.handleClientDisconnect() }
        call.onWritable = { self.records?.send() }
        records?.onFailure = { self.fail($0) }
        groups.memberStreams.add(self) { reason in
            self.eventLoop.executeInlineOrEnqueue { self.brokerWillStop(reason) }
        }
    }

    private func attach(_ coordinator: Coordinator) {
        self.coordinator = coordinator
        // The coordinator may have rejected the member before it was attached.
        if call.isClosed { detach(isGone: true) }
    }

    // MARK: Events

    private func handle(_ event: WireGroupEvent) {
        guard !call.isClosed else { return }
        memberID = event.memberID
        do throws(Failure) {
            try authorize(event)
        } catch {
            return fail(error)
        }
        var event = event
        if hasSentEvent {
            event.sessionTimeoutMs = 0
        } else {
            hasSentEvent = true
            sessionTimeout = .milliseconds(event.sessionTimeoutMs)
            if sessionTimeout > .zero { call.endWhenSilent(for: sessionTimeout) }
        }
        guard call.queuedBytes <= Self.maxUnreadBytes else {
            return fail(
                Failure(
                    status: .resourceExhausted,
                    "the client does not read its stream: \(call.queuedBytes) bytes are queued; "
                        + "join again"))
        }
        call.send(event)
        records?.apply(event)
    }

    /// X8: the coordinator does not know the member's permissions, so each event is checked before it is sent.
    private func authorize(_ event: WireGroupEvent) throws(Failure) {
        switch event.event {
        case .assignment(let assignment)?:
            // Until its first partitions, the stream depends on the subscription that it was opened with.
            hasHadPartitions = hasHadPartitions || !assignment.partitions.isEmpty
            guard hasHadPartitions else { return }
            try groups.authorize(
                records == nil ? .membership : .consume,
                assigned: assignment.partitions.map(\.topic), in: group, of: call.caller)
        case .task(let task)?:
            try groups.authorize(disclosureOf: task.partitions.map(\.topic), to: call.caller)
        case .records?, nil: break
        }
    }

    // MARK: Closing

    private func fail(_ reason: Failure) {
        close()
        call.fail(reason)
        if reason.status == .permissionDenied { return evict() }
        // A member that receives its records through the stream cannot continue without it.
        detach(isGone: records != nil)
    }

    private func handleClientDisconnect() {
        close()
        if call.wasRevoked { return evict() }
        let isGone = call.wasClosedByPeer
        guard call.header(BrokerPeers.forwardedHeader) != nil else { return detach(isGone: isGone) }
        // The stream is forwarded. The forwarding broker resets it when the member leaves; if that broker dies instead,
        // the member may be alive and rejoin through another one.
        eventLoop.assumeIsolated().execute {
            self.detach(isGone: isGone && !self.call.hasLostConnection)
        }
    }

    /// Takes the partitions from a member that has lost its access, without waiting for its session to expire (X7).
    private func evict() {
        var isExpired = false
        if case .token(let end) = call.caller.authentication {
            isExpired = end <= SystemClock.unixMilliseconds
        }
        eventLoop.assumeIsolated().scheduleTask(in: isExpired ? Self.tokenExpiryGracePeriod : .zero)
        {
            [isExpired] in
            // The coordinator ends this stream when the member rejoins on another one.
            if isExpired, case .none = self.coordinator { return }
            self.detach(isGone: true)
            if !self.memberID.isEmpty { self.onEvicted(self.memberID) }
        }
    }

    private func brokerWillStop(_ reason: Failure) {
        guard !call.isClosed else { return }
        // The member keeps consuming, and rejoins through another broker. Its coordinator detects that this broker is
        // gone.
        if case .remote = coordinator { coordinator = .none }
        fail(reason)
    }

    private func close() {
        groups.memberStreams.remove(self)
        records?.stop()
        call.onCancel = nil
        call.onWritable = nil
    }

    private func detach(isGone: Bool) {
        switch coordinator {
        case .none: break
        case .local(let partition, let stream): partition.streamEnded(stream, isGone: isGone)
        case .remote(let stream) where isGone: stream.cancel()
        case .remote(let stream):
            // G1: one owner per partition. The coordinator treats the end of the stream as a leave, so delay it: a
            // disconnected member may keep consuming for a session timeout, or rejoin meanwhile.
            eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(sessionTimeout.nanoseconds)) {
                stream.cancel()
            }
        }
        coordinator = .none
    }
}
