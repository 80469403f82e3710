package import Access
package import Essentials
package import Metadata

extension ControllerState {
    private static let maxAccessChanges = 1_000
    private static let maxAccessEntries = 200_000

    /// Changes users, ACLs and quotas atomically.
    ///
    /// - Parameter saltKey: random bytes, which become `AccessImage.saltKey` if there is none yet.
    /// - Throws: the errors of `AccessChange.validate`; `UNSUPPORTED_VERSION` for a name or quota that needs metadata level 7.
    package func alterAccess(_ changes: [AccessChange], saltKey: [UInt8]? = nil) throws(Failure)
        -> ControllerResult<Void>
    {
        guard changes.count <= Self.maxAccessChanges else {
            throw Failure(
                .invalidRequest,
                "a request may contain at most \(Self.maxAccessChanges) changes; split it")
        }
        for change in changes { try change.validate() }
        var changes = try image.droppingUnsupportedQuotas(changes)
        if image.featureLevel < MetadataFeatures.bytewisePrincipals {
            try rejectEquivalentNames(in: changes)
        } else if let saltKey, image.access.saltKey == nil, !changes.isEmpty {
            changes.append(.saltKey(saltKey))
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.append(changes.map { MetadataRecord.access($0) })
        guard builder.fitsInBatch else {
            throw Failure(.invalidRequest, "the changes are too large for one request; split it")
        }
        guard builder.image.access.count <= Self.maxAccessEntries else {
            throw Failure(
                .policyViolation,
                "a cluster may have at most \(Self.maxAccessEntries) users, ACLs and quotas; use roles "
                    + "and prefixes to reduce the number of ACLs")
        }
        return builder.result(())
    }

    /// Rejects a change that this metadata level would apply to another principal (X9: names are compared bytewise).
    private func rejectEquivalentNames(in changes: [AccessChange]) throws(Failure) {
        var access = image.access
        for change in changes {
            guard access.legacyEquivalent(of: change) == nil else {
                throw Failure(
                    .unsupportedVersion,
                    "a name in '\(change)' differs from a stored one only in Unicode normalization; use the stored "
                        + "spelling, or run `millrace cluster upgrade` to have both")
            }
            access.apply(change)
        }
    }
}

extension MetadataImage {
    /// Returns the changes without the removals of quotas that this metadata level cannot store.
    ///
    /// Declarative tools remove every quota that they do not set.
    /// - Throws: `UNSUPPORTED_VERSION` if a change sets such a quota.
    package func droppingUnsupportedQuotas(_ changes: [AccessChange]) throws(Failure)
        -> [AccessChange]
    {
        var kept: [AccessChange] = []
        for change in changes {
            guard case .quota(let key, let limit) = change,
                featureLevel < MetadataFeatures.level(storing: key.kind)
            else {
                kept.append(change)
                continue
            }
            guard limit == nil else {
                throw Failure(
                    .unsupportedVersion,
                    "\(key.kind.name) needs a higher metadata level; run `millrace cluster upgrade`"
                )
            }
        }
        return kept
    }
}
