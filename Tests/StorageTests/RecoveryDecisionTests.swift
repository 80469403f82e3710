import Essentials
import Testing

@testable import Storage

@Suite("Decisions about corrupt logs and duplicate copies") struct RecoveryDecisionTests {
    private func decision(
        _ cause: RecoveredEnd.Cause, at end: Offset, wasFoundCorrupt: Bool = false
    ) -> RecoveredEnd.Decision {
        RecoveredEnd(offset: end, cause: cause)
            .decision(minLogEndOffset: 10, wasFoundCorrupt: wasFoundCorrupt)
    }

    @Test("Only data above the durable and committed offsets is truncated")
    func tails() {
        for cause in [RecoveredEnd.Cause.badBatch, .gap] {
            #expect(decision(cause, at: 10) == .truncate)
            #expect(decision(cause, at: 9) == .corrupt)
        }
        #expect(decision(.endOfFiles, at: 10) == .intact)
        #expect(decision(.endOfFiles, at: 9) == .corrupt)
    }

    @Test("Unreadable data, or corruption found by a running process, is never truncated")
    func noCrash() {
        #expect(decision(.unreadable, at: 20) == .corrupt)
        #expect(decision(.badBatch, at: 20, wasFoundCorrupt: true) == .corrupt)
        #expect(decision(.gap, at: 20, wasFoundCorrupt: true) == .corrupt)
        #expect(decision(.endOfFiles, at: 20, wasFoundCorrupt: true) == .intact)
    }

    private func start(
        first: Offset, checkpointed: Offset?, end: Offset = 20, isEndCorrupt: Bool = false
    ) -> RecoveredStart {
        RecoveredStart(
            first: first, checkpointed: checkpointed, end: end, isEndCorrupt: isEndCorrupt)
    }

    @Test("A log starts at its checkpointed start, unless that is impossible")
    func starts() {
        #expect(start(first: 5, checkpointed: nil).offset == 5)
        #expect(start(first: 5, checkpointed: 8).offset == 8)
        // Above the log end: either the checkpoint is wrong, or the records are lost.
        let impossible = start(first: 5, checkpointed: 21)
        #expect(impossible.offset == 5 && impossible.isCheckpointInvalid && !impossible.isCorrupt)
        let lost = start(first: 5, checkpointed: 21, isEndCorrupt: true)
        #expect(lost.offset == 20 && !lost.isCheckpointInvalid)
        // The records between the checkpointed start and the first segment are missing.
        let late = start(first: 5, checkpointed: 3)
        #expect(late.offset == 5 && late.isCorrupt)
    }

    // MARK: Copies

    private let topic = TopicID.random()

    private func copy(
        epoch: Int64, moves: Int64 = 0, isFromFile: Bool = true, isAssigned: Bool = true,
        isTopicDeleted: Bool = false, isLedElsewhere: Bool = false, hasRecords: Bool = true,
        hadRecords: Bool = false
    ) -> LogCopyDecision.Found {
        .log(
            LogCopyDecision.Copy(
                identity: LogIdentity(
                    topicID: topic,
                    order: LogCopyOrder(brokerEpoch: BrokerEpoch(epoch), moves: moves),
                    isFromFile: isFromFile),
                isAssigned: isAssigned, isTopicDeleted: isTopicDeleted,
                isLedElsewhere: isLedElsewhere,
                hasRecords: hasRecords, hadRecords: hadRecords))
    }

    @Test("After a move the copy with the higher move count wins, and the other is deleted")
    func moved() {
        #expect(
            LogCopyDecision.decisions(for: [copy(epoch: 3, moves: 1), copy(epoch: 3, moves: 2)])
                == [.delete, .use])
        // If only the checkpoint identifies the older copy, it may be another log.
        #expect(
            LogCopyDecision.decisions(for: [
                copy(epoch: 3, moves: 1, isFromFile: false), copy(epoch: 3, moves: 2),
            ]) == [.quarantine, .use])
    }

    @Test("A recreated log wins, unless it is empty and no other broker has the records")
    func recreated() {
        let old = copy(epoch: 3)
        #expect(LogCopyDecision.decisions(for: [old, copy(epoch: 4)]) == [.quarantine, .use])
        #expect(
            LogCopyDecision.decisions(for: [old, copy(epoch: 4, hasRecords: false)])
                == [.use, .quarantine])
        for newest in [
            copy(epoch: 4, isLedElsewhere: true, hasRecords: false),
            copy(epoch: 4, hasRecords: false, hadRecords: true),
        ] {
            #expect(LogCopyDecision.decisions(for: [old, newest]) == [.quarantine, .use])
        }
    }

    @Test("Nothing is used or removed while one copy's identity is unreadable")
    func unreadable() {
        #expect(LogCopyDecision.decisions(for: [copy(epoch: 3), .unreadable]) == [.leave, .leave])
        #expect(LogCopyDecision.decisions(for: []) == [])
    }

    @Test("A deleted topic's copy loses to a wanted one")
    func deletedTopic() {
        #expect(
            LogCopyDecision.decisions(for: [
                copy(epoch: 9, isAssigned: false, isTopicDeleted: true), copy(epoch: 3),
            ]) == [.delete, .use])
    }
}
