package import Coordination
package import Essentials
import HashTreeCollections
import Logging
import Metadata
import NIOCore
import NodeCore
import ShareGroups
import Records
import Replicas

/// Drives the share group coordinator of one partition of `__share_group_state` during one leader epoch.
///
/// It also fetches the records that the coordinator needs, and writes its dead letters.
package final class CoordinatedShareGroups: CoordinatedState {
    package static let topic = InternalTopics.shareGroupState
    package static let subject = "the share group"

    package let log: CoordinatorLog
    private(set) var coordinator: ShareGroupCoordinator
    private let partitions: PartitionService
    private let registry: ShareGroupRegistry
    private let calls = CoordinatorCalls<AcquireResponse>()
    private var isFlushScheduled = false
    private var isPublishScheduled = false
    /// The last seen metadata, used to detect added partitions.
    private var lastImage: MetadataImage

    private static let retryBackoff = Duration.milliseconds(100)
    private static let publishInterval = Duration.seconds(2)

    init(_ log: CoordinatorLog, partitions: PartitionService, registry: ShareGroupRegistry) {
        self.registry = registry
        self.log = log
        self.partitions = partitions
        coordinator = ShareGroupCoordinator(quota: log.limits.shareGroups)
        lastImage = partitions.metadata.current
        log.collectRecords = { [self] in coordinator.takeRecords() }
    }

    private var image: MetadataImage { partitions.metadata.current }

    package func replay(_ record: StoredRecord) throws(Failure) { try coordinator.replay(record) }

    package func finishLoading() {
        step { $0.finishLoading(at: log.time) }
        updateLimits()
        step { [deleted = image.deletedTopics] in $0.removeTopics(where: deleted.contains) }
    }

    package var nextDeadline: MonotonicTime? { coordinator.nextDeadline }
    package func tick() { step { $0.tick(at: log.time) } }

    package func end(_ error: Failure) {
        coordinator.close()
        registry.remove(ObjectIdentifier(self))
        calls.end(error)
    }

    package func topicsChanged(_ changed: Set<TopicID>) {
        let (old, deleted) = (lastImage, image.deletedTopics)
        for id in changed { lastImage.topics[id] = image.topics[id] }
        for id in changed.sorted() {
            guard let before = old.topics[id]?.partitions.count,
                let count = lastImage.topics[id]?.partitions.count,
                before < count
            else { continue }
            step {
                $0.initializePartitions(
                    (before..<count).map { TopicPartition(topic: id, partition: Int32($0)) })
            }
        }
        guard changed.contains(where: deleted.contains) else { return }
        step { $0.removeTopics(where: deleted.contains) }
    }

    // MARK: Calls

    /// Throws if the log is not writable or too many calls are pending.
    func acquire(_ request: AcquireRequest, in group: String, _ call: ServiceCall<AcquireResponse>)
        throws(Failure)
    {
        try log.checkWritable()
        let number = try calls.add(call)
        step { $0.acquire(request, in: group, by: call.caller.principal, number, at: log.time) }
        let (loop, shareGroups) = (
            log.replica.eventLoop, NIOLoopBound(self, eventLoop: log.replica.eventLoop)
        )
        call.whenCancelled {
            loop.executeInlineOrEnqueue {
                guard !shareGroups.value.log.hasEnded else { return }
                shareGroups.value.step { $0.cancel(number, in: group) }
            }
        }
    }

    /// Applies `body`, and responds with its result once that is committed; throws if the log is not writable.
    func applyChange<Response>(
        _ call: ServiceCall<Response>,
        _ body: (inout ShareGroupCoordinator, CoordinatorTime) throws(Failure) -> Response
    ) throws(Failure) {
        try log.checkWritable()
        log.respond(call) { () throws(Failure) in
            defer { step { _ in } }
            return try body(&coordinator, log.time)
        }
    }

    private func step(_ body: (inout ShareGroupCoordinator) -> Void) {
        body(&coordinator)
        if !isFlushScheduled {
            isFlushScheduled = true
            log.schedule(after: .zero) { [self] in flush() }
        }
        if coordinator.hasChanged { log.scheduleWrite() }
    }

    /// Runs once for all steps of an event loop iteration.
    private func flush() {
        isFlushScheduled = false
        updateLimits()
        schedulePublish()
        let output = coordinator.finishStep(at: log.time)
        if coordinator.hasChanged { log.scheduleWrite() }
        calls.respond(output.responses, after: log)
        if !output.deadLetters.isEmpty {
            log.afterCommit { [self] in
                for letter in output.deadLetters { writeDeadLetter(letter) }
            } onFailure: { _ in
            }
        }
        for read in output.reads { start(read) }
    }

    // MARK: Limits and status

    private func updateLimits() {
        let image = image
        let level = image.features[MetadataFeatures.metadataVersion] ?? 0
        let hasCapacity = registry.recordUnfinished(
            coordinator.unfinishedCount, of: ObjectIdentifier(self), image: image)
        coordinator.setLimits(
            usesPages: level >= MetadataFeatures.shareGroupPages, hasCapacity: hasCapacity)
    }

    func status(of group: String) -> ShareGroupStatus {
        ShareGroupStatus(of: group, in: coordinator, image: image, at: log.time)
    }

    private func schedulePublish() {
        guard !isPublishScheduled else { return }
        isPublishScheduled = true
        log.schedule(after: Self.publishInterval) { [self] in
            isPublishScheduled = false
            updateLimits()
            let statuses = coordinator.groups.keys.map(status(of:))
            registry.publish(statuses, of: ObjectIdentifier(self))
            // These statuses change with time and with the limits, also without a step.
            if coordinator.unfinishedCount > 0 || statuses.contains(where: { !$0.blocked.isEmpty })
            {
                schedulePublish()
            }
        }
    }

    // MARK: Reading

    private func name(of id: TopicPartition) -> PartitionName? {
        image.topics[id.topic].map { PartitionName(topic: $0.name, partition: id.partition) }
    }

    private func start(_ read: ShareGroupRead) {
        guard let name = name(of: read.partition) else { return retry(read, after: .timedOut) }
        guard read.kind != .bounds else { return findBounds(of: name, for: read) }
        let request = FetchRecordsRequest(
            partition: name, offset: read.offset, maxBytes: read.maxBytes,
            maxWait: .seconds(read.kind == .ahead ? 10 : 1), isolation: .committed)
        partitions.perform(
            request,
            log.makeCall { [self] result in
                switch result {
                case .success(let outcome): decodeRecords(outcome, for: read)
                case .failure(let error) where error.code == .offsetOutOfRange:
                    findBounds(of: name, for: read)
                case .failure(let error): retry(read, after: .failed(reason: error.message))
                }
            })
    }

    private func findBounds(of name: PartitionName, for read: ShareGroupRead) {
        partitions.performAll(
            [OffsetQuery.earliest, .latest].map {
                OffsetRequest(partition: name, query: $0, isolation: .committed)
            },
            log.makeCall { [self] result in
                // A leader that no controller confirms may have been replaced, and lack the newest records.
                let offsets = ((try? result.get()) ?? []).compactMap { try? $0.get() }
                    .filter { $0.stalenessMilliseconds == 0 }.compactMap(\.offset)
                guard offsets.count == 2 else {
                    return retry(
                        read, after: .failed(reason: "no confirmed leader reports its offsets"))
                }
                complete(.bounds(start: offsets[0], end: max(offsets[0], offsets[1])), of: read)
            })
    }

    private func decodeRecords(_ fetched: FetchOutcome, for read: ShareGroupRead) {
        guard fetched.batches.readableBytes > 0 else {
            let empty = ShareGroupRead.Outcome.failed(
                reason: "its leader has no record at offset \(read.offset)")
            return retry(read, after: read.kind == .ahead ? .timedOut : empty)
        }
        let decoded: ServiceCall<ShareGroupRead.Outcome> = log.makeCall { [self] result in
            switch result {
            case .success(let outcome):
                complete(outcome, of: read)
            case .failure(let error):
                log.replica.environment.logger.error(
                    "failed to decode records for a share group; retrying",
                    metadata: ["group": "\(read.group)", "error": "\(error)"])
                log.schedule(after: .seconds(10)) { [self] in
                    complete(.failed(reason: error.message), of: read)
                }
            }
        }
        log.replica.environment.workers.perform(
            for: ObjectIdentifier(self), maxBytes: Compression.maxDecompressedBytes,
            on: log.replica.eventLoop
        ) {
            Result { () throws(Failure) in try ShareGroupRead.Outcome(fetched, for: read) }
        } then: { result in
            decoded.complete(result ?? .success(.timedOut))
        }
    }

    private func retry(_ read: ShareGroupRead, after outcome: ShareGroupRead.Outcome) {
        log.schedule(after: Self.retryBackoff) { [self] in complete(outcome, of: read) }
    }

    private func complete(_ outcome: ShareGroupRead.Outcome, of read: ShareGroupRead) {
        // Partitions are fetched by name, and the topic may have been recreated.
        let topicExists = image.topics[read.partition.topic] != nil
        step { $0.completeRead(topicExists ? outcome : .timedOut, of: read, at: log.time) }
    }

    // MARK: Dead letters

    /// Writes a dead letter; unless `includesRecord`, it carries only the original record's location.
    private func writeDeadLetter(_ letter: DeadLetter, includesRecord: Bool = true) {
        let written: ServiceCall<ProduceOutcome> = log.makeCall { [self] result in
            guard case .failure(let error) = result else {
                return step { $0.completeDeadLetter(letter, isWritten: true) }
            }
            if includesRecord, error.code == .messageTooLarge || error.code == .recordListTooLarge {
                return writeDeadLetter(letter, includesRecord: false)
            }
            log.replica.environment.logger.warning(
                "failed to write a dead letter; retrying",
                metadata: [
                    "group": "\(letter.group)", "topic": "\(letter.topic)", "error": "\(error)",
                ])
            step { $0.recordDeadLetterFailure(letter, reason: error.message, at: log.time) }
            log.schedule(after: .seconds(error.isRetriable ? 2 : 30)) { [self] in
                step { $0.completeDeadLetter(letter, isWritten: false) }
            }
        }
        let count = image.topic(named: letter.topic)?.partitions.count ?? 1
        let details =
            [
                ("group", letter.group), ("topic", name(of: letter.partition)?.topic ?? ""),
                ("partition", "\(letter.partition.partition)"),
                ("offset", "\(letter.record.offset)"),
                ("deliveries", "\(letter.deliveries)"), ("reason", letter.reason),
            ] + (includesRecord ? [] : [("left-out", "the record is too large for this topic")])
        let record = letter.record
        var batch = RecordBatchBuilder()
        batch.append(
            key: includesRecord ? record.key : nil,
            value: includesRecord ? record.value : ByteBuffer(),
            headers: (includesRecord ? record.headers : [])
                + details.map {
                    RecordHeader(name: "dead-letter-\($0)", value: ByteBuffer(string: $1))
                },
            timestamp: log.time.wallClock)
        let target = PartitionName(
            topic: letter.topic, partition: letter.partition.partition % Int32(max(1, count)))
        partitions.perform(ProduceRequest(partition: target, batches: batch.finish()), written)
    }
}

extension ShareGroupRead.Outcome {
    /// Decodes the first records from the read's offset, copying each so that it does not retain its batch.
    fileprivate init(_ fetched: FetchOutcome, for read: ShareGroupRead) throws(Failure) {
        let offset = read.offset
        func copy(_ bytes: ByteBuffer?) -> ByteBuffer? {
            bytes.map { ByteBuffer(bytes: $0.readableBytesView) }
        }
        var reader = RecordReader(fetched.batches, leavingOut: fetched.abortedRecords)
        var records: [Record] = []
        var bytes = 0
        do throws(RecordError) {
            while var record = try reader.next() {
                guard record.offset >= offset else { continue }
                guard records.count < 2_000, bytes < 2 * read.maxBytes else {
                    self = .records(records, end: record.offset)
                    return
                }
                (record.key, record.value) = (copy(record.key), copy(record.value))
                record.headers = record.headers.map {
                    RecordHeader(name: $0.name, value: copy($0.value))
                }
                records.append(record)
                bytes += record.size
            }
        } catch {
            throw Failure(
                .corruptMessage, "cannot read the records from offset \(offset): \(error)")
        }
        self = .records(records, end: reader.nextOffset ?? offset)
    }
}
