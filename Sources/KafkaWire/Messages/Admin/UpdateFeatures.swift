// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Upgrades or downgrades the cluster's feature levels.
    package enum UpdateFeatures: KafkaAPI {
        package static let key: Int16 = 57
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var timeoutMilliseconds: Int32
            package var featureUpdates: [FeatureUpdate]
            package var validateOnly: Bool

            package init(
                timeoutMilliseconds: Int32 = 60000,
                featureUpdates: [FeatureUpdate] = [],
                validateOnly: Bool = false
            ) {
                self.timeoutMilliseconds = timeoutMilliseconds
                self.featureUpdates = featureUpdates
                self.validateOnly = validateOnly
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                timeoutMilliseconds = try reader.integer()
                featureUpdates = try reader.structures()
                if version >= 1 { validateOnly = try reader.bool() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(timeoutMilliseconds)
                writer.structures(featureUpdates)
                if version >= 1 { writer.bool(validateOnly) }
                writer.taggedFields(0)
            }

            package struct FeatureUpdate: KafkaStruct {
                package var feature: String
                package var maxVersionLevel: Int16
                package var allowDowngrade: Bool
                package var upgradeType: Int8

                package init(
                    feature: String = "",
                    maxVersionLevel: Int16 = 0,
                    allowDowngrade: Bool = false,
                    upgradeType: Int8 = 1
                ) {
                    self.feature = feature
                    self.maxVersionLevel = maxVersionLevel
                    self.allowDowngrade = allowDowngrade
                    self.upgradeType = upgradeType
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    feature = try reader.string()
                    maxVersionLevel = try reader.integer()
                    if version <= 0 { allowDowngrade = try reader.bool() }
                    if version >= 1 { upgradeType = try reader.integer() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.string(feature)
                    writer.integer(maxVersionLevel)
                    if version <= 0 { writer.bool(allowDowngrade) }
                    if version >= 1 { writer.integer(upgradeType) }
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var results: [Result]

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                results: [Result] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
                self.results = results
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                if version <= 1 { results = try reader.structures() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
                if version <= 1 { writer.structures(results) }
                writer.taggedFields(0)
            }

            package struct Result: KafkaStruct {
                package var feature: String
                package var error: ErrorCode?
                package var errorMessage: String?

                package init(
                    feature: String = "",
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil
                ) {
                    self.feature = feature
                    self.error = error
                    self.errorMessage = errorMessage
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    feature = try reader.string()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(feature)
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
