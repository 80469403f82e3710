/// The paths of gRPC methods, shared by their handlers and their callers.
///
/// This file is written by hand; `Protocols/regenerate` replaces only the `.pb.swift` files.
package enum MethodPath {
    // Services: a method's path is the service's prefix plus the method's name.
    package static let access = "/millrace.v1.Access/"
    package static let admin = "/millrace.v1.Admin/"
    package static let groups = "/millrace.v1.Groups/"
    package static let queues = "/millrace.v1.Queues/"
    package static let quorum = "/millrace.v1.Quorum/"
    package static let transactions = "/millrace.v1.Transactions/"
    package static let participants = "/millrace.internal.v1.Participants/"

    package static let produce = "/millrace.v1.Broker/Produce"
    package static let fetch = "/millrace.v1.Broker/Fetch"
    package static let fetchStream = "/millrace.v1.Broker/FetchStream"
    package static let listOffsets = "/millrace.v1.Broker/ListOffsets"
    package static let search = "/millrace.v1.Broker/Search"
    package static let metadata = "/millrace.v1.Broker/Metadata"
    package static let initProducerID = "/millrace.v1.Broker/InitProducerId"

    package static let createTopic = "/millrace.v1.Admin/CreateTopic"
    package static let deleteRecords = "/millrace.v1.Admin/DeleteRecords"
    package static let describeCluster = "/millrace.v1.Admin/DescribeCluster"
    package static let describeLogDirs = "/millrace.v1.Admin/DescribeLogDirs"
    package static let describeNode = "/millrace.v1.Admin/DescribeNode"

    package static let describeQuorum = "/millrace.v1.Quorum/DescribeQuorum"
    package static let showMetadata = "/millrace.v1.Quorum/ShowMetadata"

    package static let registerBroker = "/millrace.internal.v1.Controller/RegisterBroker"
    package static let heartbeat = "/millrace.internal.v1.Controller/Heartbeat"
    package static let alterPartition = "/millrace.internal.v1.Controller/AlterPartition"
    package static let reportReplicas = "/millrace.internal.v1.Controller/ReportReplicas"
    package static let reportLoad = "/millrace.internal.v1.Controller/ReportLoad"
    package static let allocateProducerIDs = "/millrace.internal.v1.Controller/AllocateProducerIds"
}
