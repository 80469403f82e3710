import Access
import Controller
import Essentials
import KafkaWire
import Metadata
import NodeCore

/// `DescribeClientQuotas` and `AlterClientQuotas` (KIP-546).
extension KafkaAdmin {
    func describeClientQuotas(
        _ request: Kafka.DescribeClientQuotas.Request, _ context: KafkaContext
    ) async -> Kafka.DescribeClientQuotas.Response {
        do throws(Failure) {
            let image = try services.cluster.image(
                for: .describeConfigs(topic: nil), of: context.caller)
            let filter = try QuotaFilter(request)
            var entries: [Kafka.DescribeClientQuotas.Response.Entry] = []
            var last: QuotaEntity?
            for (key, limit) in image.access.allQuotas {
                let entity = QuotaEntity(key)
                guard filter.matches(entity) else { continue }
                if entity != last { entries.append(.init(entity: entity.components)) }
                last = entity
                entries[entries.count - 1].values.append(
                    .init(key: key.kind.name, value: limit.value))
            }
            return .init(entries: entries)
        } catch {
            return .init(error: error.kafkaCode, errorMessage: error.message)
        }
    }

    func alterClientQuotas(
        _ request: Kafka.AlterClientQuotas.Request, _ context: KafkaContext
    ) async -> Kafka.AlterClientQuotas.Response {
        let counts = Dictionary(
            request.entries.compactMap { try? QuotaEntity($0.entity) }.map { ($0, 1) },
            uniquingKeysWith: +)
        let failures = await alterAccess(
            request.entries, as: .alterConfigs(topic: nil), for: context.caller,
            validateOnly: request.validateOnly
        ) { entry throws(Failure) in
            let entity = try QuotaEntity(entry.entity)
            guard counts[entity] == 1 else {
                throw Failure(.invalidRequest, "the entity is listed twice; list it once")
            }
            // The active controller may run a release that does not know all kinds.
            return try metadata.droppingUnsupportedQuotas(entity.changes(entry.operations))
        }
        return .init(
            entries: zip(request.entries, failures).map { entry, failure in
                .init(
                    error: failure?.kafkaCode, errorMessage: failure?.message,
                    entity: entry.entity.map {
                        .init(entityType: $0.entityType, entityName: $0.entityName)
                    })
            })
    }
}

extension Kafka.AlterClientQuotas: AuditedAPI {
    static func record(_ request: Request, _ response: Response?, in audit: ChangeAudit) {
        for (index, entry) in request.entries.enumerated() where !request.validateOnly {
            let errors = [response?.entries.dropFirst(index).first?.error]
            guard let entity = try? QuotaEntity(entry.entity),
                let changes = try? entity.changes(entry.operations)
            else {
                audit.record("cluster", "an invalid quota", errors: errors)
                continue
            }
            for change in changes {
                audit.record(entity.key(.requests).auditName, change.description, errors: errors)
            }
        }
    }
}

/// The owner of quotas, in the terms of Kafka's protocol.
private struct QuotaEntity: Hashable {
    enum EntityType: String, NamedChoice {
        case user
        case clientID = "client-id"
        case ip

        var name: String { rawValue }
    }

    /// How `QuotaKey` names the default entity, which is null in Kafka's protocol.
    static let defaultName = "*"

    private(set) var names: [EntityType: BytewiseString] = [:]

    init(_ key: QuotaKey) {
        for (type, name) in [(EntityType.user, key.user), (.clientID, key.clientID), (.ip, key.ip)]
        where !name.isEmpty {
            names[type] = BytewiseString(wrappedValue: name)
        }
    }

    init(_ components: [Kafka.AlterClientQuotas.Request.Entry.Component]) throws(Failure) {
        guard !components.isEmpty else {
            throw Failure(.invalidRequest, "name a user, a client id or an IP address")
        }
        var types: [EntityType] = []
        for component in components {
            let type = try EntityType(name: component.entityType)
            types.append(type)
            try Self.checkCombination(types)
            guard component.entityName != "", component.entityName != Self.defaultName else {
                throw Failure(
                    .invalidRequest,
                    "a name must not be empty or '*'; for the default, use null (--entity-default)")
            }
            names[type] = BytewiseString(wrappedValue: component.entityName ?? Self.defaultName)
        }
    }

    static func checkCombination(_ types: [EntityType]) throws(Failure) {
        guard Set(types).count == types.count, types.count == 1 || !types.contains(.ip) else {
            throw Failure(.invalidRequest, "list each entity type once, and ip only by itself")
        }
    }

    subscript(type: EntityType) -> String? { names[type]?.wrappedValue }

    var components: [Kafka.DescribeClientQuotas.Response.Entry.Component] {
        EntityType.allCases.compactMap { type in
            self[type].map {
                .init(entityType: type.name, entityName: $0 == Self.defaultName ? nil : $0)
            }
        }
    }

    func key(_ kind: QuotaKind) -> QuotaKey {
        QuotaKey(
            kind, user: self[.user] ?? "", clientID: self[.clientID] ?? "", ip: self[.ip] ?? "")
    }

    /// Returns the validated changes, at most one per kind.
    func changes(_ operations: [Kafka.AlterClientQuotas.Request.Entry.Operation]) throws(Failure)
        -> [AccessChange]
    {
        guard Set(operations.map(\.key)).count == operations.count else {
            throw Failure(.invalidRequest, "a quota is listed twice; list it once")
        }
        var changes: [AccessChange] = []
        for operation in operations {
            // As in Kafka, removing a quota that the entity cannot have succeeds.
            let isApplicable = QuotaKind(rawValue: operation.key).map {
                ($0 == .connections) == (self[.ip] != nil)
            }
            if operation.remove, isApplicable != true { continue }
            let change = AccessChange.quota(
                key(try QuotaKind(name: operation.key)),
                perSecond: operation.remove ? nil : QuotaLimit(operation.value))
            try change.validate()
            changes.append(change)
        }
        return changes
    }
}

/// The entities that a `DescribeClientQuotas` request asks for.
private struct QuotaFilter {
    private enum Match {
        case name(String)
        case defaultEntity
        case any
    }

    private var components: [(type: QuotaEntity.EntityType, match: Match)] = []
    private let isStrict: Bool

    init(_ request: Kafka.DescribeClientQuotas.Request) throws(Failure) {
        isStrict = request.strict
        for component in request.components {
            guard let type = QuotaEntity.EntityType(rawValue: component.entityType) else {
                throw Failure(
                    component.entityType.isEmpty ? .invalidRequest : .unsupportedVersion,
                    "the entity types are user, client-id and ip")
            }
            switch (component.matchType, component.match) {
            case (0, let name?): components.append((type, .name(name)))
            case (1, nil): components.append((type, .defaultEntity))
            case (2, nil): components.append((type, .any))
            default:
                throw Failure(
                    .invalidRequest, "use match type 0 with a name, or 1 or 2 without one")
            }
            try QuotaEntity.checkCombination(components.map(\.type))
        }
    }

    func matches(_ entity: QuotaEntity) -> Bool {
        guard !isStrict || entity.names.count == components.count else { return false }
        return components.allSatisfy { type, match in
            guard let name = entity[type] else { return false }
            switch match {
            case .name(let wanted):
                return name != QuotaEntity.defaultName && name.hasSameBytes(as: wanted)
            case .defaultEntity: return name == QuotaEntity.defaultName
            case .any: return true
            }
        }
    }
}
