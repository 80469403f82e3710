import Essentials
import NIOCore
import Records

/// Handling of fetch responses and errors.
extension PartitionFetcher {
    /// Decodes a fetch response and buffers its records from `position` on.
    func fetched(
        _ bytes: ByteBuffer, from position: Offset, target: ReadReplicaRouter.Target
    ) throws(Failure) {
        do {
            var response = try FetchResponseView(decoding: bytes)
            let headers = try RecordBatches.headers(of: response.batches)
            highWatermark = max(highWatermark, response.highWatermark ?? 0)
            response.highWatermark = highWatermark
            hasHighWatermark = true
            corruptResponseCount = 0
            outOfRangeCount = 0
            failures = nil
            if case .leader(let sendsRack) = target {
                isLeaderIsolated = response.isIsolated
                if sendsRack {
                    router.setPreferredReplica(response.preferredReplica, now: core.now)
                }
            }
            guard let last = headers.last, last.nextOffset > position else {
                if let end = response.highWatermark {
                    buffer.withProgress { $0.updateHighWatermark(end, of: id) }
                }
                return
            }
            self.position = last.nextOffset
            lastFetchedEpoch = last.leaderEpoch
            lastRecordsAt = core.now
            push(response, headers, from: position)
        } catch {
            corruptResponseCount += 1
            throw Failure(
                .corruptMessage,
                "cannot decode the records of \(name) at offset \(position): \(error)")
        }
    }

    /// Buffers the batches grouped by leader epoch, because an offset commit includes the epoch.
    func push(_ response: FetchResponseView, _ headers: [RecordBatchHeader], from start: Offset) {
        var start = start
        var batches = response.batches
        var length = 0
        for (index, header) in headers.enumerated() {
            length += header.totalSize
            let isLast = index + 1 == headers.count
            guard isLast || headers[index + 1].leaderEpoch != header.leaderEpoch else { continue }
            guard let slice = batches.readSlice(length: length) else { return }
            length = 0
            guard header.nextOffset > start else { continue }
            let records = ConsumedRecords(
                topic: assignment.topic, partition: assignment.partition, start: start,
                next: header.nextOffset, highWatermark: response.highWatermark ?? header.nextOffset,
                epoch: header.leaderEpoch, batches: slice, leavingOut: response.aborted)
            start = header.nextOffset
            buffer.push(records, fetcher: id)
        }
    }

    func failed(_ error: Failure, retryingWith backoff: Backoff? = nil) {
        if error.code == .offsetOutOfRange { return handleOutOfRange(error) }
        if let unknown = unknownTopicError() {
            guard isInGroup else { return finish(unknown) }
            // The coordinator will revoke the partitions of a deleted topic.
            core.configuration.onRetry?(unknown)
            return retry(with: StaleLeaderDetector.unreachableBackoff)
        }
        switch FailureKind(error) {
        case .permanent:
            finish(MillraceError(error))
        case .transient where corruptResponseCount >= 5:
            finish(MillraceError(error))
        case .transient, .wrongServer:
            if configuration.stopsAtEnd, let failures,
                failures.since + .init(configuration.endTimeout) < core.now
            {
                return finish(
                    MillraceError(
                        Failure(
                            status: error.status, code: error.code,
                            "could not reach the end of \(name) within \(configuration.endTimeout):"
                                + " \(error.message)")))
            }
            core.configuration.onRetry?(MillraceError(error))
            retry(with: backoff)
        }
    }

    /// Resets the offset after two retries, because a new leader may not know its high watermark yet.
    func handleOutOfRange(_ error: Failure) {
        outOfRangeCount += 1
        guard outOfRangeCount > 2 else { return retry() }
        outOfRangeCount = 0
        let reset = configuration.autoOffsetReset ?? (isInGroup ? .earliest : .fail)
        guard let start = reset.start else {
            return finish(MillraceError(error))
        }
        end = nil
        lastFetchedEpoch = nil
        highWatermark = 0
        let lost = position
        resolveOffset(start) { offset in
            self.position = offset
            if let lost { self.reportGap(to: offset, from: lost) }
            self.advance()
        }
    }

    /// Reports skipped offsets to the application.
    ///
    /// G9: the gap is delivered without waiting for records, so that a group commits the new position even if none
    /// arrive. Otherwise the next owner would reset again, and could skip records that were produced in between.
    func reportGap(to end: Offset, from start: Offset) {
        let gap = OffsetGap(
            topic: assignment.topic, partition: assignment.partition, start: start.rawValue,
            end: end.rawValue)
        configuration.onGap?(gap)
        if end < start { buffer.withProgress { $0.rewind(id, to: end) } }
        buffer.push(ConsumedRecords(gap), fetcher: id)
    }

    func retry(with backoff: Backoff? = nil) {
        let count = (failures?.count ?? 0) + 1
        failures = (count, failures?.since ?? core.now)
        let number = endPhase()
        let pause = (backoff ?? core.backoff).delay(after: count)
        phase = .waiting(
            core.eventLoop.scheduleTask(in: .init(pause)) {
                // The loop still runs a timer that was cancelled by another timer with the same deadline.
                guard self.generation == number else { return }
                // Drop the timer first, because cancelling a fired timer makes the loop search all timers.
                self.phase = .idle
                self.refresh { self.advance() }
            })
        // Refresh immediately after the first failure, because the new leader is usually already elected.
        if count == 1 { core.discoverNewLeaders(of: leader?.address) }
    }

    /// Returns an error if access is denied, or the partition has been unknown for `unknownTopicTimeout`.
    func unknownTopicError() -> MillraceError? {
        if let denial = core.metadata.authorizationErrors[assignment.topic] { return denial }
        let error: MillraceError
        if let name = core.metadata.topicErrors[assignment.topic] {
            guard name == ErrorCode.unknownTopicOrPartition.name else { return nil }
            error = ClientCore.unknownTopic(assignment.topic, name)
        } else if let topic = core.metadata.topics[assignment.topic],
            !topic.partitions.indices.contains(Int(assignment.partition))
        {
            error = ClientCore.unknownPartition(
                assignment.partition, of: assignment.topic, count: topic.partitions.count)
        } else {
            unknownSince = nil
            return nil
        }
        let since = unknownSince ?? core.now
        unknownSince = since
        return since + .init(core.configuration.unknownTopicTimeout) < core.now ? error : nil
    }

    func finish(_ error: MillraceError?) {
        stop()
        onEnd(error)
    }
}
