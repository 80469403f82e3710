import Access
import Essentials
import KafkaWire
import NIOCore
import NodeCore
import Synchronization

/// A Kafka API that makes administrative changes, which `KafkaRoutes` writes to the audit log.
protocol AuditedAPI: KafkaAPI {
    /// - Parameter response: `nil` if there is none; `audit` has the failure then.
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit)
}

extension KafkaRoutes {
    /// Returns a closure that audits the request given its response or `nil`; `nil` if the request is not audited.
    static func auditor<API: KafkaAPI>(
        of request: API.Request, _ call: KafkaCall<API>, as api: (any AuditedAPI.Type)?
    ) -> (@Sendable ((any Sendable)?) -> Void)? {
        guard let api, let file = call.exchange.authentication.audit.file else { return nil }
        let audit = ChangeAudit(file: file, caller: call.caller, operation: "kafka/\(API.self)")
        return { api.record(erased: request, $0, in: audit) }
    }

    /// Wraps the handler of an `AuditedAPI` so that its requests and their outcomes are written to the audit log.
    static func auditing<API: KafkaAPI>(
        _ handler: @escaping @Sendable (API.Request, KafkaCall<API>) -> Void
    ) -> @Sendable (API.Request, KafkaCall<API>) -> Void {
        guard let api = API.self as? any AuditedAPI.Type else { return handler }
        return { request, call in
            guard let record = auditor(of: request, call, as: api) else {
                return handler(request, call)
            }
            let (exchange, eventLoop) = (call.exchange, call.eventLoop)
            exchange.onOutcome.withLock { hook in
                hook = { response in
                    // X4: a large request yields many lines, so write them on its handler's loop, not the connection's.
                    if eventLoop.inEventLoop {
                        record(response)
                    } else {
                        eventLoop.execute { record(response) }
                    }
                }
            }
            handler(request, call)
            guard !call.isOnConnectionLoop else { return }
            exchange.eventLoop.execute {
                // An expected race: the client has disconnected just before the hook was set.
                if exchange.outcome != nil { exchange.onOutcome.withLock { $0.take() }?(nil) }
            }
        }
    }
}

extension AuditedAPI {
    fileprivate static func record(erased request: Any, _ response: Any?, in audit: ChangeAudit) {
        guard let request = request as? Request else { return }
        var audit = audit
        if response == nil { audit.failure = ChangeAudit.clientDisconnected }
        record(request, response as? Response, in: audit)
    }
}

/// The distinct errors in a response, by the name of the resource that they are about.
private func errorsByName<Results: Sequence>(
    _ results: Results?, _ each: (Results.Element) -> (String, [ErrorCode?])
) -> [BytewiseString: [ErrorCode?]] {
    Dictionary(
        results?.map(each).map { (BytewiseString(wrappedValue: $0), $1) } ?? [],
        uniquingKeysWith: { Array(Set($0 + $1)) }
    ).mapValues { Array(Set($0)) }
}

extension [BytewiseString: [ErrorCode?]] {
    fileprivate func codes(_ name: String, topLevel general: ErrorCode? = nil) -> [ErrorCode?] {
        general.map { [$0] } ?? self[BytewiseString(wrappedValue: name)] ?? []
    }
}

extension Array {
    /// The result for the request's element at `index`, in a response that keeps the order.
    fileprivate func result(_ index: Int) -> Element? { index < count ? self[index] : nil }
}

// MARK: Topics and partitions

extension Kafka.CreateTopics: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.topics) { ($0.name, [$0.error]) }
        for topic in request.topics where !request.validateOnly {
            let layout =
                topic.assignments.isEmpty
                ? "partitions=\(topic.partitionCount) replicas=\(topic.replicationFactor)"
                : "assignments=\(topic.assignments.map(\.brokerIDs))"
            audit.record(
                ChangeAudit.topic(topic.name),
                ([layout] + topic.configs.map { ChangeAudit.config($0.name, $0.value) }).joined(
                    separator: " "),
                errors: errors.codes(topic.name))
        }
    }
}

extension Kafka.DeleteTopics: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        guard let response else {
            for name in request.topicNames + request.topics.map({ $0.name ?? "\($0.topicID)" }) {
                audit.record(ChangeAudit.topic(name))
            }
            return
        }
        for topic in response.topics {
            audit.record(ChangeAudit.topic(topic.name ?? "\(topic.topicID)"), errors: [topic.error])
        }
    }
}

extension Kafka.CreatePartitions: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.results) { ($0.name, [$0.error]) }
        for topic in request.topics where !request.validateOnly {
            audit.record(
                ChangeAudit.topic(topic.name), "partitions=\(topic.partitionCount)",
                errors: errors.codes(topic.name))
        }
    }
}

extension Kafka.DeleteRecords: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.topics) { ($0.name, $0.partitions.map(\.error)) }
        for topic in request.topics where !topic.partitions.isEmpty {
            audit.record(
                ChangeAudit.topic(topic.name),
                topic.partitions.map { "partition \($0.partition) before \($0.offset)" }.joined(
                    separator: ", "),
                errors: errors.codes(topic.name))
        }
    }
}

extension Kafka.WriteTxnMarkers: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        for (index, marker) in request.markers.enumerated() {
            let results = response?.markers.result(index)?.topics
            let errors = errorsByName(results) { ($0.name, $0.partitions.map(\.error)) }
            let action = marker.committed ? "commit" : "abort"
            for topic in marker.topics where !topic.partitions.isEmpty {
                audit.record(
                    ChangeAudit.topic(topic.name),
                    "\(action) the transaction of producer \(marker.producerID) in partitions \(topic.partitions)",
                    errors: errors.codes(topic.name))
            }
        }
    }
}

extension Kafka.AlterPartitionReassignments: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.topics) { ($0.name, $0.partitions.map(\.error)) }
        for topic in request.topics where !topic.partitions.isEmpty {
            audit.record(
                ChangeAudit.topic(topic.name),
                topic.partitions.map { move in
                    "partition \(move.partition) "
                        + (move.replicas.map { "to \($0)" } ?? "cancelled")
                }.joined(separator: ", "),
                errors: errors.codes(topic.name, topLevel: response?.error))
        }
    }
}

extension Kafka.AlterReplicaLogDirs: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.results) { ($0.name, $0.partitions.map(\.error)) }
        for directory in request.directories {
            for topic in directory.topics where !topic.partitions.isEmpty {
                audit.record(
                    ChangeAudit.topic(topic.name),
                    "partitions \(topic.partitions) to \(directory.path.truncated)",
                    errors: errors.codes(topic.name))
            }
        }
    }
}

extension Kafka.ElectLeaders: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let kind = request.electionType == 0 ? "preferred election" : "unclean election"
        let topics = (response?.topics ?? []).map { topic in
            (
                name: topic.name,
                partitions: topic.partitions.filter { $0.error != .electionNotNeeded }
            )
        }.filter { !$0.partitions.isEmpty }
        if topics.isEmpty { audit.record("cluster", kind, errors: [response?.error]) }
        for topic in topics {
            audit.record(
                ChangeAudit.topic(topic.name),
                "\(kind) in partitions \(topic.partitions.map(\.partition))",
                errors: topic.partitions.map(\.error))
        }
    }
}

// MARK: Configs and the cluster

private func configResource(_ type: Int8, _ name: String) -> String {
    switch type {
    case AccessResource.Kind.topic.rawValue: ChangeAudit.topic(name)
    case KafkaConfigResource.groupType: ChangeAudit.group(name)
    default: name.isEmpty ? "cluster" : "broker:" + name.truncated
    }
}

extension Kafka.AlterConfigs: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.resources) {
            (configResource($0.resourceType, $0.resourceName), [$0.error])
        }
        for resource in request.resources where !request.validateOnly {
            let name = configResource(resource.resourceType, resource.resourceName)
            audit.record(
                name,
                "replace all with: "
                    + resource.configs.map { ChangeAudit.config($0.name, $0.value) }.joined(
                        separator: ", "),
                errors: errors.codes(name))
        }
    }
}

extension Kafka.IncrementalAlterConfigs: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.resources) {
            (configResource($0.resourceType, $0.resourceName), [$0.error])
        }
        let verbs: [Int8: String] = [0: "set ", 1: "delete ", 2: "append ", 3: "subtract "]
        for resource in request.resources where !request.validateOnly {
            let name = configResource(resource.resourceType, resource.resourceName)
            audit.record(
                name,
                resource.configs.map {
                    verbs[$0.configOperation, default: ""] + ChangeAudit.config($0.name, $0.value)
                }.joined(separator: ", "), errors: errors.codes(name))
        }
    }
}

extension Kafka.UpdateFeatures: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.results) { ($0.feature, [$0.error]) }
        for update in request.featureUpdates where !request.validateOnly {
            audit.record(
                "cluster", "\(update.feature.truncated)=\(update.maxVersionLevel)",
                errors: errors.codes(update.feature, topLevel: response?.error))
        }
    }
}

extension Kafka.UnregisterBroker: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        audit.record("broker:\(request.brokerID)", errors: [response?.error])
    }
}

// MARK: Groups

extension Kafka.DeleteGroups: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.results) { ($0.groupID, [$0.error]) }
        for group in request.groupIDs {
            audit.record(ChangeAudit.group(group), errors: errors.codes(group))
        }
    }
}

extension Kafka.OffsetDelete: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.topics) { ($0.name, $0.partitions.map(\.error)) }
        for topic in request.topics where !topic.partitions.isEmpty {
            audit.record(
                ChangeAudit.group(request.groupID),
                "\(ChangeAudit.topic(topic.name)) partitions \(topic.partitions.map(\.partition))",
                errors: errors.codes(topic.name, topLevel: response?.error))
        }
    }
}

extension Kafka.AlterShareGroupOffsets: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.topics) { ($0.name, $0.partitions.map(\.error)) }
        for topic in request.topics where !topic.partitions.isEmpty {
            let starts = topic.partitions.map { "partition \($0.partition) to \($0.startOffset)" }
            audit.record(
                ChangeAudit.group(request.groupID),
                "\(ChangeAudit.topic(topic.name)) \(starts.joined(separator: ", "))",
                errors: errors.codes(topic.name, topLevel: response?.error))
        }
    }
}

extension Kafka.DeleteShareGroupOffsets: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.topics) { ($0.name, [$0.error]) }
        for topic in request.topics {
            audit.record(
                ChangeAudit.group(request.groupID), ChangeAudit.topic(topic.name),
                errors: errors.codes(topic.name, topLevel: response?.error))
        }
    }
}

// MARK: ACLs and users

/// Records the addition or deletion of an ACL, in the format of `AccessChange`.
private func recordACL(
    isCreation: Bool, _ acl: Kafka.CreateAcls.Request.Rule, error: ErrorCode?, in audit: ChangeAudit
) {
    guard let binding = try? ACL(acl) else { return audit.record("cluster", errors: [error]) }
    audit.record(
        binding.scope.resource.auditName,
        AccessChange.rule(binding, exists: isCreation).description,
        errors: [error])
}

extension Kafka.CreateAcls: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        for (index, acl) in request.rules.enumerated() {
            recordACL(
                isCreation: true, acl, error: response?.results.result(index)?.error, in: audit)
        }
    }
}

extension Kafka.DeleteAcls: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        for (index, filter) in request.filters.enumerated() {
            let result = response?.filterResults.result(index)
            if result?.matches.isEmpty ?? true {
                audit.record("cluster", "\(filter)", errors: [result?.error])
            }
            for match in result?.matches ?? [] {
                let acl = Kafka.CreateAcls.Request.Rule(
                    resourceType: match.resourceType, resourceName: match.resourceName,
                    resourcePatternType: match.patternType, principal: match.principal,
                    host: match.host, operation: match.operation,
                    permissionType: match.permissionType)
                recordACL(isCreation: false, acl, error: match.error, in: audit)
            }
        }
    }
}

extension Kafka.AlterUserScramCredentials: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        let errors = errorsByName(response?.results) { ($0.user, [$0.error]) }
        let changes =
            request.deletions.map { ($0.name, $0.mechanism, "no") }
            + request.additions.map { ($0.name, $0.mechanism, "a new") }
        for (user, mechanism, what) in changes {
            let name = ScramMechanism(rawValue: mechanism)?.name ?? "an unknown mechanism"
            audit.record(
                ChangeAudit.user(user), "user \(user.truncated) has \(what) password for \(name)",
                errors: errors.codes(user))
        }
    }
}
