package import Configuration
package import Essentials
import HashTreeCollections
import Metadata

/// A broker's request to join the cluster.
package struct RegistrationRequest: Equatable, Sendable {
    package var clusterID: String
    package var broker: NodeID
    package var incarnation: UniqueID
    package var host: String
    package var port: Int
    package var otherListeners: [ListenerAddress] = []
    package var rack: String?
    /// Log directories that it has opened.
    package var directories: [DirectoryID]
    /// Its unusable log directories whose ids it knows.
    package var offlineDirectories: [DirectoryID]
    /// The number of further directories that it cannot open.
    package var missingDirectories: Int
    /// The broker epoch of its last clean shutdown; `none` without a clean-shutdown marker.
    package var previousEpoch: BrokerEpoch
    /// Whether one of its directories dates from an earlier shutdown than that one.
    package var isDirectoryBehind = false
    /// The broker's default flush policy; `nil` for one that this release does not know.
    package var flushPolicy: FlushPolicy?
    /// The highest and lowest metadata level that its release supports.
    package var maxFeatureLevel: Int32
    package var minFeatureLevel: Int32

    package init(
        clusterID: String, broker: NodeID, incarnation: UniqueID, host: String, port: Int,
        rack: String? = nil, directories: [DirectoryID], offlineDirectories: [DirectoryID] = [],
        missingDirectories: Int = 0, previousEpoch: BrokerEpoch = .none,
        flushPolicy: FlushPolicy? = nil, maxFeatureLevel: Int32 = 0, minFeatureLevel: Int32 = 0
    ) {
        self.clusterID = clusterID
        self.broker = broker
        self.incarnation = incarnation
        self.host = host
        self.port = port
        self.rack = rack
        self.directories = directories
        self.offlineDirectories = offlineDirectories
        self.missingDirectories = missingDirectories
        self.previousEpoch = previousEpoch
        self.flushPolicy = flushPolicy
        self.maxFeatureLevel = maxFeatureLevel
        self.minFeatureLevel = minFeatureLevel
    }
}

package struct RegistrationReply: Equatable, Sendable {
    package var epoch: BrokerEpoch
    /// Whether the broker may have lost logs together with their directory.
    package var hasLostDirectories = false
    /// The number of partitions whose only leader candidate is this broker, although it may lack their newest records.
    package var soleCandidateCount = 0

    package init(
        epoch: BrokerEpoch, hasLostDirectories: Bool = false, soleCandidateCount: Int = 0
    ) {
        self.epoch = epoch
        self.hasLostDirectories = hasLostDirectories
        self.soleCandidateCount = soleCandidateCount
    }
}

package struct HeartbeatRequest: Equatable, Sendable {
    package var broker: NodeID
    package var epoch: BrokerEpoch
    /// The end offset, exclusive, of the metadata that the broker has applied.
    package var appliedOffset: Offset
    package var wantsFence: Bool
    package var wantsShutdown: Bool
    /// `nil` from a release that does not probe its peers.
    package var report: BrokerReport?

    package init(
        broker: NodeID, epoch: BrokerEpoch, appliedOffset: Offset, wantsFence: Bool = false,
        wantsShutdown: Bool = false
    ) {
        self.broker = broker
        self.epoch = epoch
        self.appliedOffset = appliedOffset
        self.wantsFence = wantsFence
        self.wantsShutdown = wantsShutdown
    }
}

package struct HeartbeatReply: Equatable, Sendable {
    package var isFenced: Bool
    /// Whether the broker has applied its own registration.
    package var isCaughtUp: Bool
    package var shouldShutDown: Bool
    /// `nil` if the request had no report, or from a release that does not track readiness.
    package var readiness: ReadinessReport?

    package init(isFenced: Bool, isCaughtUp: Bool, shouldShutDown: Bool = false) {
        self.isFenced = isFenced
        self.isCaughtUp = isCaughtUp
        self.shouldShutDown = shouldShutDown
    }
}

extension ControllerState {
    /// Registers a broker process and assigns its broker epoch.
    ///
    /// The broker starts fenced and outside every ISR, because it may have lost unsynced records. `ELREligibility`
    /// decides where it stays in the ELR. A retry by the same incarnation gets the same epoch.
    /// - Throws: `brokerNotAvailable` (retriable) while another incarnation has a session and no clean shutdown is
    ///   proven; `duplicateBrokerRegistration` once that incarnation has shown that it is alive.
    package mutating func registerBroker(
        _ request: RegistrationRequest, now: MonotonicTime
    ) throws(Failure) -> ControllerResult<RegistrationReply> {
        try check(request)
        var builder = MetadataChangeBuilder(image: image, options: options, readiness: readiness)
        let known = image.brokers[request.broker]
        if let known, known.incarnation == request.incarnation {
            renewSession(known.id, epoch: known.epoch, now: now)
            return builder.result(
                RegistrationReply(
                    epoch: known.epoch, hasLostDirectories: !known.lostDirectories.isEmpty))
        }
        let stoppedCleanly = known.map { request.previousEpoch == $0.epoch } ?? false
        // C2: no second incarnation during a valid session, unless the first has provably shut down.
        if let known, !stoppedCleanly, hasValidSession(known.id, at: now) {
            throw rejection(of: request.incarnation, whileHeldBy: known)
        }

        let directoryStatus = DirectoryStatus(of: request, after: known)
        let comparesLogsBeforeElection = eligibleLeaderWait > .zero
        // A lost directory changes no partition here: the broker reports which logs were in it (S12).
        var reply = RegistrationReply(
            epoch: .none, hasLostDirectories: !directoryStatus.lost.isEmpty)
        // C5: the broker leaves every ISR in the change that registers it.
        builder.deactivate(
            request.broker, because: .brokerRestarted,
            with: { offset in
                // C1: broker epochs are unique and rise, because each is the offset of its registration record.
                reply.epoch = BrokerEpoch(offset.rawValue)
                return .registerBroker(
                    BrokerRegistration(
                        id: request.broker, incarnation: request.incarnation, epoch: reply.epoch,
                        host: request.host, port: request.port,
                        otherListeners: request.otherListeners, rack: request.rack,
                        directories: request.directories,
                        offlineDirectories: directoryStatus.offline,
                        lostDirectories: directoryStatus.lost,
                        featureLevels: request.minFeatureLevel...request.maxFeatureLevel))
            }
        ) { [image, flushPolicyChanges] id, update in
            // The broker reports its offline logs again. A clean shutdown proves nothing about a log that was offline.
            let wasOffline = update.offlineReplicas.contains(request.broker)
            update.offlineReplicas.removeAll { $0 == request.broker }
            let topic = image.topics[id.topic]?.name ?? ""
            let eligibility = ELREligibility(
                stoppedCleanly: stoppedCleanly, wasOffline: wasOffline,
                countsDurableOnly: request.flushPolicy.map { policy in
                    (image.value(of: Settings.all.flushPolicy, for: .topic(topic)) ?? policy)
                        == .commit
                        && flushPolicyChanges.isPastGracePeriod(topic: topic, at: now)
                } ?? false)
            switch eligibility {
            case .complete:
                let isProven = stoppedCleanly && !wasOffline && !request.isDirectoryBehind
                if comparesLogsBeforeElection, !isProven { update.unprovenReplica = request.broker }
            case .mayLackNewest where update.state.isOnlyCandidate(request.broker):
                // No other replica could have more records.
                reply.soleCandidateCount += 1
            case .mayLackNewest: update.ineligible = request.broker
            }
        }
        sessions[request.broker] = Session(
            epoch: reply.epoch, deadline: now + options.node.brokerSessionTimeout)
        return builder.result(reply)
    }

    /// Returns the error for a second incarnation: retriable while the first may be dead, final once it is known to be
    /// alive.
    private mutating func rejection(
        of incarnation: UniqueID, whileHeldBy known: BrokerRegistration
    ) -> Failure {
        guard sessions[known.id]?.duplicates.isProvenAlive(to: incarnation) == true else {
            return Failure(
                .brokerNotAvailable,
                "the previous process of broker \(known.id) at \(known.host):\(known.port) still has a "
                    + "session, which expires after \(options.node.brokerSessionTimeout) without a heartbeat; this "
                    + "process can register then")
        }
        return Failure(
            .duplicateBrokerRegistration,
            "broker \(known.id) is alive at \(known.host):\(known.port); give this one another "
                + "node.id, or stop that process if this one is to replace it")
    }

    private func check(_ request: RegistrationRequest) throws(Failure) {
        guard request.clusterID == options.clusterID else {
            throw Failure(
                .inconsistentClusterID,
                "broker \(request.broker) belongs to cluster '\(request.clusterID)', this one is "
                    + "'\(options.clusterID)'; point it at its own controllers, or format its "
                    + "storage for this cluster")
        }
        guard request.maxFeatureLevel >= image.featureLevel else {
            throw Failure(
                .unsupportedVersion,
                "the cluster's metadata is at level \(image.featureLevel), and broker "
                    + "\(request.broker) supports only up to \(request.maxFeatureLevel); upgrade it"
            )
        }
        // A cluster without a level is about to get the first.
        guard
            request.minFeatureLevel
                <= max(image.featureLevel, MetadataFeatures.supported.lowerBound)
        else {
            throw Failure(
                .unsupportedVersion,
                "the cluster's metadata is at level \(image.featureLevel), and broker "
                    + "\(request.broker) supports no level below \(request.minFeatureLevel); "
                    + "raise the cluster's \(MetadataFeatures.publicName) first")
        }
        guard request.broker.rawValue >= 0, !options.controllers.contains(request.broker) else {
            throw Failure(
                .invalidRequest,
                "node.id \(request.broker) is not a valid broker id: it is negative or belongs to a controller"
            )
        }
        guard (1...1000).contains(request.host.utf8.count), (1...65535).contains(request.port),
            request.incarnation != .zero, request.otherListeners.count <= 16,
            request.otherListeners.allSatisfy({ $0.description.utf8.count <= 1000 })
        else {
            throw Failure(
                .invalidRequest, "a registration needs host, port and incarnation id")
        }
        let directories = request.directories + request.offlineDirectories
        guard Set(directories).count == directories.count,
            (0...1000).contains(request.missingDirectories)
        else {
            throw Failure(
                .invalidRequest, "a registration lists each log directory once, as open or offline")
        }
        guard (request.rack?.utf8.count ?? 0) <= 1000, directories.count <= 1000,
            (0...request.maxFeatureLevel).contains(request.minFeatureLevel)
        else {
            throw Failure(
                .invalidRequest,
                "a registration may have a rack of at most 1000 bytes and at most 1000 log directories, "
                    + "and its minimum feature level must not exceed its maximum")
        }
    }

    /// Renews a broker's session, and fences, unfences or shuts down the broker as requested.
    package mutating func heartbeat(
        _ request: HeartbeatRequest, now: MonotonicTime
    ) throws(Failure) -> ControllerResult<HeartbeatReply> {
        guard let broker = image.brokers[request.broker] else {
            throw Failure(
                .brokerIDNotRegistered,
                "broker \(request.broker) is not registered; register it again")
        }
        // C1: a stale broker epoch changes nothing, not even the session.
        guard broker.epoch == request.epoch else {
            throw Failure(
                .staleBrokerEpoch,
                "broker \(request.broker) is registered with epoch \(broker.epoch), "
                    + "not \(request.epoch); a newer process holds this id")
        }
        renewSession(broker.id, epoch: broker.epoch, now: now)
        let applied = max(request.appliedOffset, sessions[broker.id]?.appliedOffset ?? 0)
        sessions[broker.id]?.appliedOffset = applied

        var builder = MetadataChangeBuilder(image: image, options: options, readiness: readiness)
        var reply = HeartbeatReply(
            isFenced: broker.fenced, isCaughtUp: applied.rawValue > broker.epoch.rawValue)
        if request.wantsShutdown {
            reply.shouldShutDown = advanceShutdown(broker, &builder)
            reply.isFenced = builder.image.brokers[broker.id]?.fenced ?? true
        } else if request.wantsFence {
            if !broker.fenced { builder.fence(broker) }
            reply.isFenced = true
        } else if broker.fenced, reply.isCaughtUp {
            // C4: unfenced only after applying its own registration, whose offset is the broker epoch.
            builder.append(
                .brokerChange(BrokerChange(id: broker.id, epoch: broker.epoch, fenced: false)))
            builder.reconcilePartitions(on: broker.id)
            reply.isFenced = false
        }
        readiness.update(
            broker, report: request.report, image: builder.image,
            stabilization: image.settings(of: .clusterDefault, node: options.node)
                .brokerStabilization, sessionTimeout: options.node.brokerSessionTimeout, now: now)
        if request.report != nil {
            reply.readiness = readiness.report(for: broker.id, in: builder.image)
        }
        return builder.result(reply)
    }

    private mutating func renewSession(_ broker: NodeID, epoch: BrokerEpoch, now: MonotonicTime) {
        var session = Session(epoch: epoch, deadline: now)
        if let known = sessions[broker], known.epoch == epoch { session = known }
        session.deadline = now + options.node.brokerSessionTimeout
        session.duplicates.recordHeartbeat(now: now)
        sessions[broker] = session
    }

    /// Removes the registration of a stopped broker that hosts no replicas.
    package mutating func unregisterBroker(
        _ id: NodeID, now: MonotonicTime
    ) throws(Failure) -> ControllerResult<Void> {
        guard let broker = image.brokers[id] else {
            throw Failure(.brokerIDNotRegistered, "broker \(id) is not registered")
        }
        // A fenced broker with a session has just started, and the request may be a delayed one.
        guard broker.fenced, !hasValidSession(id, at: now) else {
            throw Failure(
                .invalidRequest,
                hasValidSession(id, at: now)
                    ? "broker \(id) is alive at \(broker.host):\(broker.port); stop it before "
                        + "unregistering it"
                    : "broker \(id) has stopped sending heartbeats but is not fenced yet; try again shortly"
            )
        }
        let hosted = image.partitions(on: id)
        guard hosted.isEmpty else {
            let first = hosted.smallest(3).map {
                "\(image.topics[$0.topic]?.name ?? "?")-\($0.partition)"
            }
            throw Failure(
                .invalidRequest,
                "broker \(id) is a replica of \(hosted.count) partitions "
                    + "(\(first.joined(separator: ", "))\(hosted.count > 3 ? " ..." : "")); move them "
                    + "to other brokers first: millrace partition reassign --drain \(id)")
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.append(.unregisterBroker(id, epoch: broker.epoch))
        for name in (image.configs[.broker(id)] ?? [:]).keys.sorted() {
            builder.append(
                .config(ConfigChange(resource: .broker(id), name: name, value: nil)))
        }
        sessions[id] = nil
        readiness.forget(id)
        return builder.result(())
    }
}
