import AdminProtos
import Essentials
import Metadata
import NodeCore
import Quorum

extension AdminHandler {
    static let metadata = [
        AdminMethod("Quorum/ShowMetadata") {
            (
                request: WireShowMetadataRequest, admin,
                call: ServiceCall<MetadataExcerpt>
            ) throws(Failure) in
            guard request.path.isEmpty || request.path.hasPrefix("/") else {
                throw Failure(
                    .invalidRequest,
                    "the path must start with '/': /\(request.path) instead of \(request.path)")
            }
            admin.showMetadata(at: request.path.isEmpty ? "/" : request.path, call)
        } response: { excerpt in
            var response = WireShowMetadataResponse()
            response.path = excerpt.path
            response.offset = excerpt.offset.rawValue
            switch excerpt.node {
            case .directory(let entries): response.entries = entries
            case .value(let json): response.value = json
            }
            return response
        },
        AdminMethod("Admin/DescribeChanges") {
            (request: WireDescribeChangesRequest, admin, call: ServiceCall<ChangesPage>) in
            admin.describeChanges(
                before: request.hasBeforeOffset ? Offset(request.beforeOffset) : .max,
                maxChanges: Int(request.maxChanges), call)
        } response: { page in
            var response = WireDescribeChangesResponse()
            response.changes = page.changes.map { change in
                var wire = WireClusterChange()
                wire.offset = change.offset.rawValue
                wire.timestamp = change.timestamp
                wire.kind = change.kind.rawValue
                wire.message = change.message
                wire.topic = change.topic ?? ""
                if let node = change.node { wire.node = node.rawValue }
                wire.isProblem = change.isProblem
                return wire
            }
            if let next = page.nextBefore { response.nextBeforeOffset = next.rawValue }
            return response
        },
        AdminMethod("Quorum/DumpMetadata") {
            (request: WireDumpMetadataRequest, admin, call: ServiceCall<QuorumLogPage>) in
            admin.dumpMetadata(
                from: request.hasFromOffset ? Offset(request.fromOffset) : nil,
                maxRecords: Int(request.maxRecords), call)
        } response: { page in
            var response = WireDumpMetadataResponse()
            response.records = page.entries.map { WireDumpedRecord($0) }
            response.nextOffset = page.nextOffset.rawValue
            response.highWatermark = page.highWatermark.rawValue
            response.logStartOffset = page.logStartOffset.rawValue
            return response
        },
    ]
}

extension WireDumpedRecord {
    fileprivate init(_ entry: MetadataLogEntry) {
        self.init()
        offset = entry.offset.rawValue
        epoch = entry.epoch.rawValue
        timestamp = entry.timestamp
        switch entry.content {
        case .control(let name, let json):
            type = name
            value = json
        case .record(let bytes):
            do throws(MetadataError) {
                let record = try MetadataRecord(decoding: bytes)
                type = record.typeName
                value = record.json
            } catch {
                // An undecodable committed record stops a node. The dump must still succeed, so that the operator can
                // inspect the records around it.
                type = "unreadable"
                value = "{}"
            }
        }
    }
}
