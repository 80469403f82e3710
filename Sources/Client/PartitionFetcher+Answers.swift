internal import Essentials
internal import NIOCore
internal import Protocol
internal import Records

/// What a fetcher makes of answers, and of failures.
extension PartitionFetcher {
    /// Hands what came on to the reader, from `position` on.
    func fetched(
        _ bytes: ByteBuffer, from position: Offset, by step: ReplicaRoute.Step
    ) throws(Failure) {
        do {
            var answer = try FetchAnswer(decoding: bytes)
            let headers = try RecordBatches.headers(of: answer.batches)
            highWatermark = max(highWatermark, answer.highWatermark ?? 0)
            answer.highWatermark = highWatermark
            knowsEnd = true
            corruptAnswers = 0
            outOfRangeAnswers = 0
            failures = nil
            if case .leader(let asks) = step {
                isLeaderUnconfirmed = answer.isUnconfirmed
                if asks { route.suggested(answer.preferredReplica, now: core.now) }
            }
            guard let last = headers.last, last.nextOffset > position else {
                if let end = answer.highWatermark {
                    buffer.withProgress { $0.noteHighWatermark(end, of: number) }
                }
                return
            }
            self.position = last.nextOffset
            lastReadEpoch = last.leaderEpoch
            lastNewsAt = core.now
            push(answer, headers, from: position)
        } catch {
            corruptAnswers += 1
            throw Failure(
                .corruptMessage,
                "the records of \(name) from offset \(position) on can't be read: \(error)")
        }
    }

    /// Hands the batches on, those of each leader epoch together: what is committed names the epoch.
    func push(_ answer: FetchAnswer, _ headers: [RecordBatchHeader], from start: Offset) {
        var start = start
        var batches = answer.batches
        var length = 0
        for (index, header) in headers.enumerated() {
            length += header.totalSize
            let isLast = index + 1 == headers.count
            guard isLast || headers[index + 1].leaderEpoch != header.leaderEpoch else { continue }
            guard let piece = batches.readSlice(length: length) else { return }
            length = 0
            guard header.nextOffset > start else { continue }
            let records = ConsumedRecords(
                topic: assignment.topic, partition: assignment.partition, start: start,
                next: header.nextOffset, highWatermark: answer.highWatermark ?? header.nextOffset,
                epoch: header.leaderEpoch, batches: piece, leavingOut: answer.aborted)
            start = header.nextOffset
            buffer.push(records, fetcher: number)
        }
    }

    func failed(_ error: Failure, pausing backoff: Backoff? = nil) {
        if error.code == .offsetOutOfRange { return outOfRange(error) }
        if let unknown = unknownTopicError() {
            guard isInGroup else { return finish(unknown) }
            // The coordinator takes a deleted topic's partitions away.
            core.configuration.onRetry?(unknown)
            return tryAgain(pausing: LeaderWatch.cutOffBackoff)
        }
        switch FailureKind(error) {
        case .permanent:
            finish(MillraceError(error))
        case .transient where corruptAnswers >= 5:
            finish(MillraceError(error))
        case .transient, .wrongServer:
            if configuration.stopsAtEnd, let failures,
                failures.since + .init(configuration.endTimeout) < core.now
            {
                return finish(
                    MillraceError(
                        Failure(
                            status: error.status, code: error.code,
                            "the end of \(name) could not be reached for \(configuration.endTimeout):"
                                + " \(error.message)")))
            }
            core.configuration.onRetry?(MillraceError(error))
            tryAgain(pausing: backoff)
        }
    }

    /// A leader that has just changed may not know its high watermark yet, so ask again first.
    func outOfRange(_ error: Failure) {
        outOfRangeAnswers += 1
        guard outOfRangeAnswers > 2 else { return tryAgain() }
        outOfRangeAnswers = 0
        let reset = configuration.reset ?? (isInGroup ? .earliest : .fail)
        guard let start = reset.start else {
            return finish(MillraceError(error))
        }
        end = nil
        lastReadEpoch = nil
        highWatermark = 0
        let lost = position
        lookUp(start) { offset in
            self.position = offset
            if let lost { self.goesOn(at: offset, insteadOf: lost) }
            self.proceed()
        }
    }

    /// Tells the reader what it can't read.
    ///
    /// That comes by itself and not with the next records, so that a group commits where it goes on even if none come
    /// (G9: a new owner would begin where the old offset leads it by then, behind what came meanwhile).
    func goesOn(at end: Offset, insteadOf start: Offset) {
        let gap = OffsetGap(
            topic: assignment.topic, partition: assignment.partition, start: start.rawValue,
            end: end.rawValue)
        configuration.onGap?(gap)
        if end < start { buffer.withProgress { $0.wentBack(number, to: end) } }
        buffer.push(ConsumedRecords(gap), fetcher: number)
    }

    func tryAgain(pausing backoff: Backoff? = nil) {
        let count = (failures?.count ?? 0) + 1
        failures = (count, failures?.since ?? core.now)
        let number = endPhase()
        let pause = (backoff ?? core.backoff).pause(after: count)
        phase = .waiting(
            core.eventLoop.scheduleTask(in: .init(pause)) {
                // The loop runs a timer that was cancelled by another one of the same moment.
                guard self.phaseNumber == number else { return }
                // The phase drops this timer, because cancelling one that has fired makes the loop search all timers.
                self.phase = .deciding
                self.refresh { self.proceed() }
            })
        // The first time, ask at once: most often the new leader is known already.
        if count == 1 { core.seekSuccessors(of: leader?.address) }
    }

    /// The error for a topic or partition that brokers have denied knowing for too long.
    func unknownTopicError() -> MillraceError? {
        if let denial = core.metadata.denials[assignment.topic] { return denial }
        let error: MillraceError
        if let name = core.metadata.topicErrors[assignment.topic] {
            guard name == ErrorCode.unknownTopicOrPartition.name else { return nil }
            error = ClientCore.unknownTopic(assignment.topic, name)
        } else if let topic = core.metadata.topics[assignment.topic],
            !topic.partitions.indices.contains(Int(assignment.partition))
        {
            error = ClientCore.noPartition(
                assignment.partition, of: assignment.topic, count: topic.partitions.count)
        } else {
            unknownSince = nil
            return nil
        }
        let since = unknownSince ?? core.now
        unknownSince = since
        return since + .init(core.configuration.unknownTopicGrace) < core.now ? error : nil
    }

    func finish(_ error: MillraceError?) {
        stop()
        ended(error)
    }
}
