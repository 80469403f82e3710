package import Access
package import Essentials
import Metadata

extension ControllerState {
    private static let maxAccessChanges = 1_000
    private static let maxAccessEntries = 200_000

    /// Changes users, ACLs and quotas atomically.
    ///
    /// - Parameter saltKey: random bytes, which become `AccessImage.saltKey` if there is none yet.
    /// - Throws: the errors of `AccessChange.validate`; `UNSUPPORTED_VERSION` for a name that needs metadata level 7.
    package func alterAccess(_ changes: [AccessChange], saltKey: [UInt8]? = nil) throws(Failure)
        -> ControllerResult<Void>
    {
        guard changes.count <= Self.maxAccessChanges else {
            throw Failure(
                .invalidRequest,
                "a request may contain at most \(Self.maxAccessChanges) changes; split it")
        }
        for change in changes { try change.validate() }
        var changes = changes
        if image.featureLevel < MetadataFeatures.bytewisePrincipals {
            try rejectEquivalentNames(in: changes)
        } else if let saltKey, image.access.saltKey == nil, !changes.isEmpty {
            changes.append(.saltKey(saltKey))
        }
        var builder = MetadataChangeBuilder(image: image, options: options)
        builder.append(changes.map { MetadataRecord.access($0) })
        guard builder.fits else {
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
            guard access.legacyMeaning(of: change) == nil else {
                throw Failure(
                    .unsupportedVersion,
                    "a name in '\(change)' differs from a stored one only in Unicode normalization; use the stored "
                        + "spelling, or run `millrace cluster upgrade` to have both")
            }
            access.apply(change)
        }
    }
}
