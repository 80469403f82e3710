internal import Essentials

/// The features whose levels a cluster agrees on, and what this release knows of each (KIP-584).
package enum MetadataFeatures {
    /// The feature that versions the metadata records themselves.
    package static let metadataVersion = "metadata.version"

    /// The levels of `metadata.version` that this release reads and writes.
    ///
    /// - 1: the first.
    /// - 2: blocks of producer ids, the levels that a broker supports in its registration, and the
    ///   request that created a topic.
    /// - 3: replicas that their brokers can't use, and log directories that could not be opened.
    /// - 4: the ids of deleted topics in snapshots, leader epochs that skip some, and log directories that
    ///   a broker has lost.
    /// - 5: partitions that are reassigned, why each leader was elected, several listeners of a broker, users,
    ///   access rules and quotas, transactions and share groups.
    /// - 6: eligible leader replicas whose brokers have started without proof of a clean stop.
    /// - 7: partitions that are pinned to the replicas that an operator has chosen, the state of share groups
    ///   in pages, the owners of topics, groups and transactional ids, principals that differ only in Unicode
    ///   normalization, and the salt key for unknown users.
    package static let supported: ClosedRange<Int32> = 1...7

    /// From this level on registrations say which levels their broker supports.
    package static let registrationLevels: Int32 = 2
    /// From this level on a topic says which request created it.
    package static let creationRequests: Int32 = 2
    /// From this level on producer ids are given out.
    package static let producerIDs: Int32 = 2
    /// From this level on partitions say which of their replicas can't be used, and registrations which
    /// log directories.
    package static let offlineReplicas: Int32 = 3
    /// From this level on the metadata remember which topics were deleted.
    static let deletedTopics: Int32 = 4
    /// From this level on a change of a partition's leader may say which leader epoch begins.
    package static let chosenLeaderEpochs: Int32 = 4
    /// From this level on a broker that has lost a log directory says itself which logs were in it.
    package static let lostDirectories: Int32 = 4

    /// From this level on partitions can get other replicas.
    package static let reassignments: Int32 = 5
    /// From this level on a change of a partition's leader says why.
    package static let electionReasons: Int32 = 5
    /// From this level on a registration has all listeners of its broker.
    package static let listeners: Int32 = 5
    /// From this level on there are users, access rules and quotas.
    package static let access: Int32 = 5
    /// From this level on changes of access compare principals by their bytes, and the metadata hold a salt key.
    package static let bytewisePrincipals: Int32 = 7
    /// From this level on every broker can coordinate transactions, and take part in them.
    package static let transactions: Int32 = 5
    /// From this level on every broker can coordinate share groups.
    package static let shareGroups: Int32 = 5
    /// From this level on the unfinished records of share groups are stored in pages.
    package static let shareGroupPages: Int32 = 7
    /// From this level on partitions say which of their eligible replicas have to compare their logs before one leads.
    package static let unprovenReplicas: Int32 = 6
    /// From this level on partitions say whether an operator has chosen their replicas.
    package static let pinnedPartitions: Int32 = 7

    /// From this level on topics, groups and transactional ids are stored with the principal that they count against.
    package static let owners: Int32 = 7

    /// Every feature there is.
    package static let names = [metadataVersion]

    /// The levels of `name` that this release supports; `nil` for a feature that it doesn't know.
    package static func supportedLevels(of name: String) -> ClosedRange<Int32>? {
        name == metadataVersion ? supported : nil
    }
}

extension ClosedRange<Int32> {
    /// As a person would say it.
    package var text: String {
        lowerBound == upperBound ? "level \(lowerBound)" : "levels \(lowerBound) to \(upperBound)"
    }
}
