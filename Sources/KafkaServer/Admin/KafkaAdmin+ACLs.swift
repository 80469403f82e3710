import Access
import AccessProtos
import BrokerServices
import Essentials
import KafkaWire
import Metadata
import NodeCore

/// `DescribeAcls`, `CreateAcls` and `DeleteAcls` (KIP-140).
extension KafkaAdmin {
    /// Few enough for one controller request, even with the longest names.
    private static let changesPerRequest = 250

    func describeAcls(
        _ request: Kafka.DescribeAcls.Request, _ context: KafkaContext
    ) async -> Kafka.DescribeAcls.Response {
        do throws(Failure) {
            let image = try services.cluster.image(for: .describeACLs, of: context.caller)
            return .init(image.access.rules.all.filter(request.matches))
        } catch {
            return .init(error: error.kafkaCode, errorMessage: error.message)
        }
    }

    func createAcls(
        _ request: Kafka.CreateAcls.Request, _ context: KafkaContext
    ) async -> Kafka.CreateAcls.Response {
        let failures = await alterAccess(request.rules, as: .alterACLs, for: context.caller) {
            rule throws(Failure) in
            [.rule(try ACL(rule), exists: true)]
        }
        return .init(
            results: failures.map { .init(error: $0?.kafkaCode, errorMessage: $0?.message) })
    }

    func deleteAcls(
        _ request: Kafka.DeleteAcls.Request, _ context: KafkaContext
    ) async -> Kafka.DeleteAcls.Response {
        let image = try? services.cluster.image(for: .alterACLs, of: context.caller)
        var rules = image?.access.rules.all ?? []
        // The first filter that matches an ACL deletes it, so that no ACL is in the response twice.
        let found = request.filters.map { filter in
            defer { rules.removeAll(where: filter.matches) }
            return rules.filter(filter.matches)
        }
        let failures = await alterAccess(found, as: .alterACLs, for: context.caller) {
            rules throws(Failure) in
            // Deny ACLs come last, so that a deletion in several steps never grants access in between.
            (rules.filter { !$0.denies } + rules.filter(\.denies)).map { .rule($0, exists: false) }
        }
        return .init(
            filterResults: zip(found, failures).map { rules, failure in
                .init(
                    error: failure?.kafkaCode, errorMessage: failure?.message,
                    matches: failure == nil ? rules.map { .init($0) } : [])
            })
    }

    /// Applies the access changes for each item of a request, and returns each item's failure, if any.
    func alterAccess<Item>(
        _ items: [Item], as operation: AdminOperation, for caller: Caller,
        validateOnly: Bool = false,
        _ changes: (Item) throws(Failure) -> [AccessChange]
    ) async -> [Failure?] {
        var failures: [Failure?] = []
        for item in items where !Task.isCancelled {
            do throws(Failure) {
                // X8: authorize first, because the errors of `changes` reveal which users exist.
                try services.cluster.authorize(operation, of: caller)
                var rest = try changes(item)[...]
                repeat {
                    var request = WireAlterAccessRequest()
                    request.changes = rest.prefix(Self.changesPerRequest).map(\.wire)
                    request.validateOnly = validateOnly
                    let _: WireAlterAccessResponse = try await sendToController(
                        "Access/AlterAccess", request, for: caller, as: operation)
                    rest = rest.dropFirst(Self.changesPerRequest)
                } while !rest.isEmpty
                failures.append(nil)
            } catch {
                failures.append(error)
            }
        }
        if failures.contains(nil) { await propagation.waitForAllBrokers() }
        return failures
    }
}

/// The Kafka protocol's codes for ACL pattern types and permission types.
private enum ACLCode {
    static let any: Int8 = 1
    /// Kafka's MATCH filter: every ACL that applies to the named resource.
    static let match: Int8 = 2
    static let literal: Int8 = 3
    static let prefixed: Int8 = 4
    static let deny: Int8 = 2
    static let allow: Int8 = 3
}

private protocol ACLFilter {
    var resourceTypeFilter: Int8 { get }
    var resourceNameFilter: String? { get }
    var patternTypeFilter: Int8 { get }
    var principalFilter: String? { get }
    var hostFilter: String? { get }
    var operation: Int8 { get }
    var permissionType: Int8 { get }
}

extension Kafka.DescribeAcls.Request: ACLFilter {}
extension Kafka.DeleteAcls.Request.Filter: ACLFilter {}

extension ACLFilter {
    fileprivate func matches(_ rule: ACL) -> Bool {
        func fits(_ requested: Int8, _ code: Int8) -> Bool {
            requested == ACLCode.any || requested == code
        }
        func fits(_ requested: String?, _ text: String) -> Bool {
            requested == nil || requested == text
        }
        let scope = rule.scope
        let isInScope =
            patternTypeFilter == ACLCode.match
            ? resourceNameFilter.map(scope.covers) ?? true
            : fits(patternTypeFilter, scope.patternType)
                && fits(resourceNameFilter, scope.resource.name)
        return isInScope && fits(resourceTypeFilter, scope.resource.kind.rawValue)
            && principalFilter?.hasSameBytes(as: rule.principal) != false
            && fits(hostFilter, rule.host)
            && fits(operation, rule.operation.rawValue) && fits(permissionType, rule.permissionType)
    }
}

extension ACL.Scope {
    fileprivate var patternType: Int8 { isPrefix ? ACLCode.prefixed : ACLCode.literal }
}

extension ACL {
    fileprivate var permissionType: Int8 { denies ? ACLCode.deny : ACLCode.allow }

    init(_ rule: Kafka.CreateAcls.Request.Rule) throws(Failure) {
        guard let kind = AccessResource.Kind(rawValue: rule.resourceType),
            let operation = AccessOperation(rawValue: rule.operation),
            [ACLCode.literal, ACLCode.prefixed].contains(rule.resourcePatternType),
            [ACLCode.deny, ACLCode.allow].contains(rule.permissionType)
        else {
            throw Failure(
                .invalidRequest,
                "an ACL must allow or deny one operation on a topic, group, transactional id or the "
                    + "cluster, with a literal or prefixed pattern")
        }
        guard kind != .cluster || rule.resourceName == AccessResource.cluster.name else {
            throw Failure(
                .invalidRequest, "name the cluster resource '\(AccessResource.cluster.name)'")
        }
        self.init(
            rule.principal, operation,
            Scope(
                AccessResource(kind, rule.resourceName),
                isPrefix: rule.resourcePatternType == ACLCode.prefixed),
            host: rule.host, denies: rule.permissionType == ACLCode.deny)
    }
}

extension Kafka.DescribeAcls.Response {
    fileprivate init(_ rules: [ACL]) {
        let resources = Dictionary(grouping: rules, by: \.scope).map { scope, rules in
            Resource(
                resourceType: scope.resource.kind.rawValue, resourceName: scope.resource.name,
                patternType: scope.patternType,
                rules: rules.map {
                    Resource.Rule(
                        principal: $0.principal, host: $0.host, operation: $0.operation.rawValue,
                        permissionType: $0.permissionType)
                })
        }
        self.init(resources: resources.sorted { $0.resourceName < $1.resourceName })
    }
}

extension Kafka.DeleteAcls.Response.Result.Match {
    fileprivate init(_ rule: ACL) {
        self.init(
            resourceType: rule.scope.resource.kind.rawValue, resourceName: rule.scope.resource.name,
            patternType: rule.scope.patternType, principal: rule.principal, host: rule.host,
            operation: rule.operation.rawValue, permissionType: rule.permissionType)
    }
}
