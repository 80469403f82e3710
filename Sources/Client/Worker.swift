internal import Essentials
internal import FoundationEssentials
internal import NIOCore
internal import Protocol
internal import SwiftProtobuf
internal import Synchronization

/// A record that is a worker's until its lock runs out.
public struct AcquiredRecord: Sendable, Hashable {
    public var record: ConsumedRecord
    /// 1 the first time.
    public var deliveryCount: Int
    /// For how long it is the worker's, from when it was handed out or renewed.
    public var lockDuration: Duration
}

/// What a worker says of a record.
public enum Verdict: Sendable, Hashable {
    /// It is done.
    case accept
    /// It is to be delivered again, after the group's back-off or after this time; unless it has been too often.
    case release(after: Duration? = nil, reason: String = "")
    /// It can never be done, and goes to the group's dead-letter topic.
    case reject(reason: String)
    /// The worker needs more time: the lock begins anew.
    case renew
}

/// Takes records of topics as from a queue (a share group, KIP-932).
///
/// Any number of workers share the same partitions, and each record is acknowledged by itself. One that is not comes again,
/// at this worker or another. `Admin.configureQueue` says for how long, how often, and in which order. A record with the
/// header `deliver-after` (milliseconds since 1970, in digits) is handed out no earlier.
public final class Worker: Sendable {
    /// By which the group knows it.
    public let name: String
    private let client: MillraceClient
    private let group: String
    private let topics: [String]
    private let startsAtEnd: Bool
    private let isClosed = Atomic(false)

    /// - Parameters:
    ///   - name: one that no other worker of the group has; a random one unless given.
    ///   - startsAtEnd: a group that is new to a partition leaves out what is there, unless its settings say otherwise.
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

    /// Locks the next records for this worker; returns none if there are none in time, which is 20 s at most.
    public func acquire(
        upTo count: Int = 1, within time: Duration = .seconds(5)
    ) async throws(MillraceError) -> [AcquiredRecord] {
        let wait = min(max(.zero, time), .seconds(20), core.configuration.requestTimeout / 2)
        var request = WireAcquireRequest.with {
            ($0.group, $0.worker, $0.topics) = (group, name, topics)
        }
        request.maxRecords = Int32(clamping: count)
        request.maxWaitMs = Int32(clamping: wait.milliseconds)
        request.start = startsAtEnd ? .latest : .earliest
        // A topic that is not there is said at once, and not waited for.
        for topic in topics { _ = try await core.topic(topic) }
        let answer: WireAcquireResponse = try await core.callQueues(
            "Acquire", request, waiting: wait)
        return answer.records.map {
            AcquiredRecord(
                record: ConsumedRecord($0), deliveryCount: Int($0.deliveryCount),
                lockDuration: .milliseconds(answer.lockMs))
        }
    }

    /// Says what has become of a record, and waits until that is durable.
    ///
    /// - Throws: `INVALID_RECORD_STATE` if its lock has run out; or if a lost answer has made this the second time.
    public func acknowledge(_ record: AcquiredRecord, _ verdict: Verdict)
        async throws(MillraceError)
    {
        if let refusal = try await acknowledge([(record, verdict)]).first?.value { throw refusal }
    }

    /// The same for many records in one call.
    ///
    /// - Returns: why verdicts did not count, by their places in the list; all others did.
    @discardableResult
    public func acknowledge(_ verdicts: [(AcquiredRecord, Verdict)]) async throws(MillraceError)
        -> [Int: MillraceError]
    {
        var request = WireAcknowledgeRequest.with { ($0.group, $0.worker) = (group, name) }
        request.verdicts = verdicts.map { WireRecordVerdict($1, of: $0.record) }
        let answer: WireAcknowledgeResponse = try await core.callQueues("Acknowledge", request)
        return Dictionary(
            answer.refused.map {
                (
                    Int($0.index),
                    MillraceError(ErrorCode(name: $0.error) ?? .unknownServerError, $0.message)
                )
            }
        ) { first, _ in first }
    }

    /// Hands one record after the other to `handler`, until the worker is closed or the task is cancelled.
    ///
    /// Locks are renewed for as long as the handler takes. A record for which it throws is released.
    /// - Parameter batch: so many are acquired, and acknowledged, at a time: more is faster, and leaves others less.
    public func forEach(
        batch: Int = 1, _ handler: (AcquiredRecord) async throws -> Verdict
    ) async throws(MillraceError) {
        while !isClosed.load(ordering: .relaxed), !Task.isCancelled {
            let records: [AcquiredRecord]
            do throws(MillraceError) {
                records = try await acquire(upTo: batch)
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
            var verdicts: [(AcquiredRecord, Verdict)] = []
            for record in records {
                do {
                    verdicts.append((record, try await handler(record)))
                } catch {
                    verdicts.append((record, .release(reason: "\(error)")))
                }
            }
            renewal.cancel()
            // In a task of its own: what is done is told also when this one has been cancelled.
            let told = await Task { [verdicts] () -> Result<[Int: MillraceError], MillraceError> in
                do throws(MillraceError) { return .success(try await acknowledge(verdicts)) } catch
                { return .failure(error) }
            }.value
            if let refusal = try told.get().first?.value { core.configuration.onRetry?(refusal) }
        }
    }

    /// Releases all that the worker holds, so that others get it at once, and ends `forEach`.
    public func close() async {
        isClosed.store(true, ordering: .relaxed)
        let request = WireAcknowledgeRequest.with {
            ($0.group, $0.worker, $0.leaves) = (group, name, true)
        }
        // A failure is ignored, because the locks run out by themselves.
        let _: WireAcknowledgeResponse? = await Task { [core] in
            try? await core.callQueues("Acknowledge", request, timeout: .seconds(5))
        }.value
    }
}

extension ClientCore {
    /// Calls a method of `millrace.v1.Queues` at any broker, again while that may help.
    ///
    /// - Parameter wait: how long the coordinator may keep the call waiting.
    func callQueues<Answer: Message & Sendable>(
        _ method: String, _ request: some Message & Sendable, waiting wait: Duration = .zero,
        timeout: Duration? = nil
    ) async throws(MillraceError) -> Answer {
        try await callAny(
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

extension WireRecordVerdict {
    fileprivate init(_ said: Verdict, of record: ConsumedRecord) {
        self.init()
        (topic, partition, offset) = (record.topic, record.partition, record.offset)
        switch said {
        case .accept: verdict = .accept
        case .renew: verdict = .renew
        case .reject(let text): (verdict, reason) = (.reject, String(text.prefix(200)))
        case .release(let delay, let text):
            (verdict, reason) = (.release, String(text.prefix(200)))
            if let delay { delayMs = delay.milliseconds }
        }
    }
}
