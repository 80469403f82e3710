// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the supported API versions and the cluster's features.
    package enum ApiVersions: KafkaAPI {
        package static let key: Int16 = 18
        package static let versions: ClosedRange<Int16> = 0...4
        package static let firstFlexibleVersion: Int16 = 3

        package struct Request: KafkaStruct {
            package var softwareName: String
            package var softwareVersion: String

            package init(
                softwareName: String = "",
                softwareVersion: String = ""
            ) {
                self.softwareName = softwareName
                self.softwareVersion = softwareVersion
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                if version >= 3 { softwareName = try reader.string() }
                if version >= 3 { softwareVersion = try reader.string() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                if version >= 3 { writer.string(softwareName) }
                if version >= 3 { writer.string(softwareVersion) }
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var error: ErrorCode?
            package var apiKeys: [API]
            package var throttleMilliseconds: Int32
            package var supportedFeatures: [SupportedFeature]
            package var finalizedFeaturesEpoch: Int64
            package var finalizedFeatures: [FinalizedFeature]

            package init(
                error: ErrorCode? = nil,
                apiKeys: [API] = [],
                throttleMilliseconds: Int32 = 0,
                supportedFeatures: [SupportedFeature] = [],
                finalizedFeaturesEpoch: Int64 = -1,
                finalizedFeatures: [FinalizedFeature] = []
            ) {
                self.error = error
                self.apiKeys = apiKeys
                self.throttleMilliseconds = throttleMilliseconds
                self.supportedFeatures = supportedFeatures
                self.finalizedFeaturesEpoch = finalizedFeaturesEpoch
                self.finalizedFeatures = finalizedFeatures
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                error = try reader.error()
                apiKeys = try reader.structures()
                if version >= 1 { throttleMilliseconds = try reader.integer() }
                var tags = try reader.taggedFields()
                while let tag = try reader.next(&tags) {
                    switch tag {
                    case 0 where version >= 3: supportedFeatures = try reader.structures()
                    case 1 where version >= 3: finalizedFeaturesEpoch = try reader.integer()
                    case 2 where version >= 3: finalizedFeatures = try reader.structures()
                    default: break
                    }
                }
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.error(error)
                writer.structures(apiKeys)
                if version >= 1 { writer.integer(throttleMilliseconds) }
                let hasSupportedFeatures = version >= 3 && !supportedFeatures.isEmpty
                let hasFinalizedFeaturesEpoch = version >= 3 && finalizedFeaturesEpoch != -1
                let hasFinalizedFeatures = version >= 3 && !finalizedFeatures.isEmpty
                writer.taggedFields((hasSupportedFeatures ? 1 : 0) + (hasFinalizedFeaturesEpoch ? 1 : 0) + (hasFinalizedFeatures ? 1 : 0))
                if hasSupportedFeatures {
                    let start = writer.beginTaggedField(0)
                    writer.structures(supportedFeatures)
                    writer.endTaggedField(start)
                }
                if hasFinalizedFeaturesEpoch {
                    let start = writer.beginTaggedField(1)
                    writer.integer(finalizedFeaturesEpoch)
                    writer.endTaggedField(start)
                }
                if hasFinalizedFeatures {
                    let start = writer.beginTaggedField(2)
                    writer.structures(finalizedFeatures)
                    writer.endTaggedField(start)
                }
            }

            package struct API: KafkaStruct {
                package var apiKey: Int16
                package var minVersion: Int16
                package var maxVersion: Int16

                package init(
                    apiKey: Int16 = 0,
                    minVersion: Int16 = 0,
                    maxVersion: Int16 = 0
                ) {
                    self.apiKey = apiKey
                    self.minVersion = minVersion
                    self.maxVersion = maxVersion
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    apiKey = try reader.integer()
                    minVersion = try reader.integer()
                    maxVersion = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.integer(apiKey)
                    writer.integer(minVersion)
                    writer.integer(maxVersion)
                    writer.taggedFields(0)
                }
            }

            package struct SupportedFeature: KafkaStruct {
                package var name: String
                package var minVersion: Int16
                package var maxVersion: Int16

                package init(
                    name: String = "",
                    minVersion: Int16 = 0,
                    maxVersion: Int16 = 0
                ) {
                    self.name = name
                    self.minVersion = minVersion
                    self.maxVersion = maxVersion
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    minVersion = try reader.integer()
                    maxVersion = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.integer(minVersion)
                    writer.integer(maxVersion)
                    writer.taggedFields(0)
                }
            }

            package struct FinalizedFeature: KafkaStruct {
                package var name: String
                package var maxVersionLevel: Int16
                package var minVersionLevel: Int16

                package init(
                    name: String = "",
                    maxVersionLevel: Int16 = 0,
                    minVersionLevel: Int16 = 0
                ) {
                    self.name = name
                    self.maxVersionLevel = maxVersionLevel
                    self.minVersionLevel = minVersionLevel
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    name = try reader.string()
                    maxVersionLevel = try reader.integer()
                    minVersionLevel = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.string(name)
                    writer.integer(maxVersionLevel)
                    writer.integer(minVersionLevel)
                    writer.taggedFields(0)
                }
            }
        }
    }
}
