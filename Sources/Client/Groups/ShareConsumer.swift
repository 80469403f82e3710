import DataProtos
import Essentials
import FoundationEssentials
import NIOCore
import RPC
import SwiftProtobuf
import Synchronization

/// A record that is locked for one share consumer until it is acknowledged or the lock expires.
public struct AcquiredRecord: Sendable, Hashable {
    public var record: ConsumedRecord
    /// 1 for the first delivery.
    public var deliveryCount: Int
    /// The duration of the acquisition lock, from the delivery or the last renewal.
    public var lockDuration: Duration
}

/// The result of processing an acquired record (KIP-932).
public enum AcknowledgeType: Sendable, Hashable {
    /// The record was processed successfully.
    case accept
    /// The record is redelivered after this delay or the group's backoff, unless it has reached the delivery limit.
    case release(after: Duration? = nil, reason: String = "")
    /// The record cannot be processed, and goes to the group's dead-letter topic.
    case reject(reason: String)
    /// Processing needs more time, so the acquisition lock is restarted.
    case renew
}

/// A member of a share group, which consumes topics as queues (KIP-932).
///
/// Any number of consumers share the same partitions and acknowledge each record individually. An unacknowledged record
/// is redelivered to any of them. `Admin.configureShareGroup` sets the lock duration, the delivery limit and key
/// ordering. A record with the header `deliver-after` (decimal milliseconds since the Unix epoch) is not delivered
/// before that time.
public final class ShareConsumer: Sendable {
    /// The name that identifies this consumer in its group.
    public let name: String
    private let client: MillraceClient
    private let group: String
    private let topics: [String]
    private let startsAtEnd: Bool
    private let isClosed = Atomic(false)

    /// Creates a share consumer.
    ///
    /// - Parameters:
    ///   - name: A name that is unique within the group; random by default.
    ///   - startsAtEnd: Whether the group starts at the end of a new partition, unless its settings specify a start.
    public init(
        client: MillraceClient, group: String, topics: [String], name: String? = nil,
        startsAtEnd: Bool = false
    ) {
        self.name = name ?? UniqueID.random().description
        self.client = client
        self.group = group
        self.topics = topics
        self.startsAtEnd = startsAtEnd
    }

    private var core: ClientCore { client.core }

    /// Acquires the next records, or returns none after the timeout, which is limited to 20 s.
    ///
    /// - Throws: `UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_REQUEST`, `TOPIC_AUTHORIZATION_FAILED`,
    ///   `GROUP_AUTHORIZATION_FAILED`, `COORDINATOR_NOT_AVAILABLE`, `NETWORK_EXCEPTION`, `CLIENT_CLOSED` or
    ///   `CANCELLED`.
    public func acquire(
        maxRecords count: Int = 1, timeout time: Duration = .seconds(5)
    ) async throws(MillraceError) -> [AcquiredRecord] {
        let wait = min(max(.zero, time), .seconds(20), core.configuration.requestTimeout / 2)
        var request = WireAcquireRequest.with {
            ($0.group, $0.worker, $0.topics) = (group, name, topics)
        }
        request.maxRecords = Int32(clamping: count)
        request.maxWaitMs = Int32(clamping: wait.milliseconds)
        request.start = startsAtEnd ? .latest : .earliest
        // Fail fast for an unknown topic instead of waiting for its records.
        for topic in topics { _ = try await core.topic(topic) }
        let response: WireAcquireResponse = try await core.callQueues(
            "Acquire", request, waiting: wait)
        return response.records.map {
            AcquiredRecord(
                record: ConsumedRecord($0), deliveryCount: Int($0.deliveryCount),
                lockDuration: .milliseconds(response.lockMs))
        }
    }

    /// Acknowledges a record and waits until that is durable.
    ///
    /// - Throws: `INVALID_RECORD_STATE` if the lock has expired, or if the request was retried after a lost response;
    ///   or an error of `acknowledge(_:)`.
    public func acknowledge(_ record: AcquiredRecord, _ type: AcknowledgeType)
        async throws(MillraceError)
    {
        if let error = try await acknowledge([(record, type)]).first?.value { throw error }
    }

    /// Acknowledges several records in one request.
    ///
    /// - Returns: The errors of failed acknowledgements, by index. All others were applied.
    /// - Throws: `INVALID_REQUEST`, `GROUP_AUTHORIZATION_FAILED`, `COORDINATOR_NOT_AVAILABLE`, `NETWORK_EXCEPTION`,
    ///   `CLIENT_CLOSED` or `CANCELLED`.
    @discardableResult
    public func acknowledge(_ acknowledgements: [(AcquiredRecord, AcknowledgeType)])
        async throws(MillraceError)
        -> [Int: MillraceError]
    {
        var request = WireAcknowledgeRequest.with { ($0.group, $0.worker) = (group, name) }
        request.acknowledgements = acknowledgements.map { WireAcknowledgement($1, of: $0.record) }
        let response: WireAcknowledgeResponse = try await core.callQueues("Acknowledge", request)
        return Dictionary(
            response.errors.map {
                (
                    Int($0.index),
                    MillraceError(ErrorCode(name: $0.error) ?? .unknownServerError, $0.message)
                )
            }
        ) { first, _ in first }
    }

    /// Passes records to `handler` one at a time, until the consumer is closed or the task is cancelled.
    ///
    /// Locks are renewed while the handler runs. If it throws, the record is released.
    /// - Parameter batchSize: The number of records to acquire and acknowledge together. A larger batch is faster, but
    ///   spreads the work less evenly.
    /// - Throws: An error of `acquire` or `acknowledge(_:)`, such as `UNKNOWN_TOPIC_OR_PARTITION` or
    ///   `NETWORK_EXCEPTION`.
    public func forEach(
        batchSize: Int = 1, _ handler: (AcquiredRecord) async throws -> AcknowledgeType
    ) async throws(MillraceError) {
        while !isClosed.load(ordering: .relaxed), !Task.isCancelled {
            let records: [AcquiredRecord]
            do throws(MillraceError) {
                records = try await acquire(maxRecords: batchSize)
            } catch {
                if error.code == .cancelled { break }
                throw error
            }
            guard let lock = records.first?.lockDuration else { continue }
            let renewal = Task {
                while (try? await Task.sleep(for: lock / 3)) != nil {
                    _ = try? await acknowledge(records.map { ($0, .renew) })
                }
            }
            var acknowledgements: [(AcquiredRecord, AcknowledgeType)] = []
            for record in records {
                do {
                    acknowledgements.append((record, try await handler(record)))
                } catch {
                    acknowledgements.append((record, .release(reason: "\(error)")))
                }
            }
            renewal.cancel()
            // Use a new task, so that processed records are acknowledged even if this one is cancelled.
            let result = await Task {
                [acknowledgements] () -> Result<[Int: MillraceError], MillraceError> in
                do throws(MillraceError) {
                    return .success(try await acknowledge(acknowledgements))
                } catch { return .failure(error) }
            }.value
            if let error = try result.get().first?.value { core.configuration.onRetry?(error) }
        }
    }

    /// Releases all acquired records for immediate redelivery, and ends `forEach`.
    public func close() async {
        isClosed.store(true, ordering: .relaxed)
        let request = WireAcknowledgeRequest.with {
            ($0.group, $0.worker, $0.releaseAll) = (group, name, true)
        }
        // Ignore a failure, because the locks expire anyway.
        let _: WireAcknowledgeResponse? = await Task { [core] in
            try? await core.callQueues("Acknowledge", request, timeout: .seconds(5))
        }.value
    }
}

extension ClientCore {
    /// Sends a `millrace.v1.Queues` request to any broker, with retries.
    ///
    /// - Parameter wait: How long the coordinator may delay its response.
    func callQueues<Response: Message & Sendable>(
        _ method: String, _ request: some Message & Sendable, waiting wait: Duration = .zero,
        timeout: Duration? = nil
    ) async throws(MillraceError) -> Response {
        try await callAnyBroker(
            MethodPath.queues + method, request,
            timeout: timeout ?? configuration.metadataTimeout + wait,
            attemptTimeout: wait + .seconds(5))
    }
}

extension ConsumedRecord {
    fileprivate init(_ wire: WireAcquiredRecord) {
        func bytes(_ payload: WirePayload) -> ByteBuffer? {
            switch payload.form {
            case .text(let text)?: ByteBuffer(string: text)
            case .bytes(let bytes)?: ByteBuffer(bytes: bytes)
            case .json?, nil: nil
            }
        }
        self.init(
            topic: wire.topic, partition: wire.partition, offset: wire.record.offset,
            timestamp: wire.record.timestamp,
            key: bytes(wire.record.key), value: bytes(wire.record.value),
            headers: wire.record.headers.map {
                RecordHeader(name: $0.name, value: bytes($0.value))
            }, leaderEpoch: -1)
    }
}

extension WireAcknowledgement {
    fileprivate init(_ acknowledgeType: AcknowledgeType, of record: ConsumedRecord) {
        self.init()
        (topic, partition, offset) = (record.topic, record.partition, record.offset)
        switch acknowledgeType {
        case .accept: type = .accept
        case .renew: type = .renew
        case .reject(let text): (type, reason) = (.reject, String(text.prefix(200)))
        case .release(let delay, let text):
            (type, reason) = (.release, String(text.prefix(200)))
            if let delay { delayMs = delay.milliseconds }
        }
    }
}
