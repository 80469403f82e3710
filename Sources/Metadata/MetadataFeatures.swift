package import Access

/// The cluster's versioned features, and the levels that this release supports (KIP-584).
package enum MetadataFeatures {
    /// The feature that versions the metadata records themselves, as it is stored and as release 0.9.0 names it.
    package static let metadataVersion = "metadata.version"
    /// The name of `metadataVersion` for users, since Kafka's tools read `metadata.version` as a Kafka release.
    package static let publicName = "millrace.metadata.version"

    /// The metadata levels at which this release can run.
    ///
    /// - 6: the level of release 0.9.0.
    /// - 7: pinned partitions, share group state in pages, the owners of topics, groups and transactional ids,
    ///   principals that differ only in Unicode normalization, the salt key for unknown users, more kinds of quotas,
    ///   and Kafka's configs.
    ///
    /// Records of lower levels are still replayed, because the log of an upgraded cluster may begin with them.
    package static let supported: ClosedRange<Int32> = 6...7

    /// From this level on the image remembers deleted topics; a replay of older records must not add any.
    static let deletedTopics: Int32 = 4
    /// From this level on access changes compare principals bytewise, and the metadata holds a salt key.
    package static let bytewisePrincipals: Int32 = 7
    /// From this level on the unfinished records of share groups are stored in pages.
    package static let shareGroupPages: Int32 = 7
    /// From this level on `__consumer_offsets` has negative offsets, and the members of groups in Kafka's format.
    package static let kafkaGroupRecords: Int32 = 7
    /// From this level on groups have configs, brokers have topic defaults, and values are stored in Kafka's spellings.
    package static let kafkaConfigs: Int32 = 7
    /// From this level on partitions record whether an operator has chosen their replicas.
    package static let pinnedPartitions: Int32 = 7
    /// From this level on topics, groups and transactional ids are stored with the principal that they count against.
    package static let owners: Int32 = 7

    package static let names = [metadataVersion]

    /// The level from which a kind of quota can be stored.
    package static func level(storing kind: QuotaKind) -> Int32 {
        switch kind {
        case .produce, .fetch, .requests: 0
        case .requestTime, .mutations, .connections: 7
        }
    }

    package static func publicName(of name: String) -> String {
        name == metadataVersion ? publicName : name
    }

    package static func storedName(of name: String) -> String {
        name == publicName ? metadataVersion : name
    }

    /// The levels of `name` that this release supports; `nil` for a feature that it doesn't know.
    package static func supportedLevels(of name: String) -> ClosedRange<Int32>? {
        name == metadataVersion ? supported : nil
    }
}

extension ClosedRange<Int32> {
    /// The range for messages, such as "levels 6 to 7".
    package var text: String {
        lowerBound == upperBound ? "level \(lowerBound)" : "levels \(lowerBound) to \(upperBound)"
    }
}
