// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Returns the cluster's brokers or controllers.
    package enum DescribeCluster: KafkaAPI {
        package static let key: Int16 = 60
        package static let versions: ClosedRange<Int16> = 0...2
        package static let firstFlexibleVersion: Int16 = 0

        package struct Request: KafkaStruct {
            package var includeClusterAuthorizedOperations: Bool
            package var endpointType: Int8
            package var includeFencedBrokers: Bool

            package init(
                includeClusterAuthorizedOperations: Bool = false,
                endpointType: Int8 = 1,
                includeFencedBrokers: Bool = false
            ) {
                self.includeClusterAuthorizedOperations = includeClusterAuthorizedOperations
                self.endpointType = endpointType
                self.includeFencedBrokers = includeFencedBrokers
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                includeClusterAuthorizedOperations = try reader.bool()
                if version >= 1 { endpointType = try reader.integer() }
                if version >= 2 { includeFencedBrokers = try reader.bool() }
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.bool(includeClusterAuthorizedOperations)
                if version >= 1 { writer.integer(endpointType) }
                if version >= 2 { writer.bool(includeFencedBrokers) }
                writer.taggedFields(0)
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var error: ErrorCode?
            package var errorMessage: String?
            package var endpointType: Int8
            package var clusterID: String
            package var controllerID: Int32
            package var brokers: [Broker]
            package var clusterAuthorizedOperations: Int32

            package init(
                throttleMilliseconds: Int32 = 0,
                error: ErrorCode? = nil,
                errorMessage: String? = nil,
                endpointType: Int8 = 1,
                clusterID: String = "",
                controllerID: Int32 = -1,
                brokers: [Broker] = [],
                clusterAuthorizedOperations: Int32 = .min
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.error = error
                self.errorMessage = errorMessage
                self.endpointType = endpointType
                self.clusterID = clusterID
                self.controllerID = controllerID
                self.brokers = brokers
                self.clusterAuthorizedOperations = clusterAuthorizedOperations
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                let version = reader.version
                self.init()
                throttleMilliseconds = try reader.integer()
                error = try reader.error()
                errorMessage = try reader.nullableString()
                if version >= 1 { endpointType = try reader.integer() }
                clusterID = try reader.string()
                controllerID = try reader.integer()
                brokers = try reader.structures()
                clusterAuthorizedOperations = try reader.integer()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                let version = writer.version
                writer.integer(throttleMilliseconds)
                writer.error(error)
                writer.errorMessage(errorMessage)
                if version >= 1 { writer.integer(endpointType) }
                writer.string(clusterID)
                writer.integer(controllerID)
                writer.structures(brokers)
                writer.integer(clusterAuthorizedOperations)
                writer.taggedFields(0)
            }

            package struct Broker: KafkaStruct {
                package var brokerID: Int32
                package var host: String
                package var port: Int32
                package var rack: String?
                package var isFenced: Bool

                package init(
                    brokerID: Int32 = 0,
                    host: String = "",
                    port: Int32 = 0,
                    rack: String? = nil,
                    isFenced: Bool = false
                ) {
                    self.brokerID = brokerID
                    self.host = host
                    self.port = port
                    self.rack = rack
                    self.isFenced = isFenced
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    brokerID = try reader.integer()
                    host = try reader.string()
                    port = try reader.integer()
                    rack = try reader.nullableString()
                    if version >= 2 { isFenced = try reader.bool() }
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.integer(brokerID)
                    writer.string(host)
                    writer.integer(port)
                    writer.nullableString(rack)
                    if version >= 2 { writer.bool(isFenced) }
                    writer.taggedFields(0)
                }
            }
        }
    }
}
