// swift-format-ignore-file
// Generated from Protocols/kafka/messages.txt by Protocols/kafka/generate. Do not edit.

package import Essentials

extension Kafka {
    /// Deletes the ACLs that match filters.
    package enum DeleteAcls: KafkaAPI {
        package static let key: Int16 = 31
        package static let versions: ClosedRange<Int16> = 0...3
        package static let firstFlexibleVersion: Int16 = 2

        package struct Request: KafkaStruct {
            package var filters: [Filter]

            package init(
                filters: [Filter] = []
            ) {
                self.filters = filters
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                filters = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.structures(filters)
                writer.taggedFields(0)
            }

            package struct Filter: KafkaStruct {
                package var resourceTypeFilter: Int8
                package var resourceNameFilter: String?
                package var patternTypeFilter: Int8
                package var principalFilter: String?
                package var hostFilter: String?
                package var operation: Int8
                package var permissionType: Int8

                package init(
                    resourceTypeFilter: Int8 = 0,
                    resourceNameFilter: String? = nil,
                    patternTypeFilter: Int8 = 3,
                    principalFilter: String? = nil,
                    hostFilter: String? = nil,
                    operation: Int8 = 0,
                    permissionType: Int8 = 0
                ) {
                    self.resourceTypeFilter = resourceTypeFilter
                    self.resourceNameFilter = resourceNameFilter
                    self.patternTypeFilter = patternTypeFilter
                    self.principalFilter = principalFilter
                    self.hostFilter = hostFilter
                    self.operation = operation
                    self.permissionType = permissionType
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    let version = reader.version
                    self.init()
                    resourceTypeFilter = try reader.integer()
                    resourceNameFilter = try reader.nullableString()
                    if version >= 1 { patternTypeFilter = try reader.integer() }
                    principalFilter = try reader.nullableString()
                    hostFilter = try reader.nullableString()
                    operation = try reader.integer()
                    permissionType = try reader.integer()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    let version = writer.version
                    writer.integer(resourceTypeFilter)
                    writer.nullableString(resourceNameFilter)
                    if version >= 1 { writer.integer(patternTypeFilter) }
                    writer.nullableString(principalFilter)
                    writer.nullableString(hostFilter)
                    writer.integer(operation)
                    writer.integer(permissionType)
                    writer.taggedFields(0)
                }
            }
        }

        package struct Response: KafkaStruct {
            package var throttleMilliseconds: Int32
            package var filterResults: [Result]

            package init(
                throttleMilliseconds: Int32 = 0,
                filterResults: [Result] = []
            ) {
                self.throttleMilliseconds = throttleMilliseconds
                self.filterResults = filterResults
            }

            package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                self.init()
                throttleMilliseconds = try reader.integer()
                filterResults = try reader.structures()
                try reader.skipTaggedFields()
            }

            package func write(to writer: inout KafkaWriter) {
                writer.integer(throttleMilliseconds)
                writer.structures(filterResults)
                writer.taggedFields(0)
            }

            package struct Result: KafkaStruct {
                package var error: ErrorCode?
                package var errorMessage: String?
                package var matches: [Match]

                package init(
                    error: ErrorCode? = nil,
                    errorMessage: String? = nil,
                    matches: [Match] = []
                ) {
                    self.error = error
                    self.errorMessage = errorMessage
                    self.matches = matches
                }

                package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                    self.init()
                    error = try reader.error()
                    errorMessage = try reader.nullableString()
                    matches = try reader.structures()
                    try reader.skipTaggedFields()
                }

                package func write(to writer: inout KafkaWriter) {
                    writer.error(error)
                    writer.errorMessage(errorMessage)
                    writer.structures(matches)
                    writer.taggedFields(0)
                }

                package struct Match: KafkaStruct {
                    package var error: ErrorCode?
                    package var errorMessage: String?
                    package var resourceType: Int8
                    package var resourceName: String
                    package var patternType: Int8
                    package var principal: String
                    package var host: String
                    package var operation: Int8
                    package var permissionType: Int8

                    package init(
                        error: ErrorCode? = nil,
                        errorMessage: String? = nil,
                        resourceType: Int8 = 0,
                        resourceName: String = "",
                        patternType: Int8 = 3,
                        principal: String = "",
                        host: String = "",
                        operation: Int8 = 0,
                        permissionType: Int8 = 0
                    ) {
                        self.error = error
                        self.errorMessage = errorMessage
                        self.resourceType = resourceType
                        self.resourceName = resourceName
                        self.patternType = patternType
                        self.principal = principal
                        self.host = host
                        self.operation = operation
                        self.permissionType = permissionType
                    }

                    package init(from reader: inout KafkaReader) throws(KafkaWireError) {
                        let version = reader.version
                        self.init()
                        error = try reader.error()
                        errorMessage = try reader.nullableString()
                        resourceType = try reader.integer()
                        resourceName = try reader.string()
                        if version >= 1 { patternType = try reader.integer() }
                        principal = try reader.string()
                        host = try reader.string()
                        operation = try reader.integer()
                        permissionType = try reader.integer()
                        try reader.skipTaggedFields()
                    }

                    package func write(to writer: inout KafkaWriter) {
                        let version = writer.version
                        writer.error(error)
                        writer.errorMessage(errorMessage)
                        writer.integer(resourceType)
                        writer.string(resourceName)
                        if version >= 1 { writer.integer(patternType) }
                        writer.string(principal)
                        writer.string(host)
                        writer.integer(operation)
                        writer.integer(permissionType)
                        writer.taggedFields(0)
                    }
                }
            }
        }
    }
}
