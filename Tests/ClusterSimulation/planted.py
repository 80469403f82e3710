"""Bugs that can be planted to verify that the simulation detects them.

Some are missing syncs: the simulated disk reports success and does nothing. The others are the cases of the
`BrokenRule` enums in the sources, which debug builds enable through `MILLRACE_TEST_BROKEN_RULE`.
"""

import re
from pathlib import Path

SOURCES = Path(__file__).resolve().parent.parent.parent / "Sources"

# By bug: substrings of the paths whose syncs are skipped; `//` matches all directories.
FORGOTTEN = {
    "recordsNotSynced": ["/work-", "/.journal", "syncfs"],
    "segmentsNotSynced": ["/work-", "syncfs"],
    "journalNotSynced": ["/.journal"],
    "metadataNotSynced": ["/__cluster_metadata-0/00"],
    "quorumStateNotSynced": ["/quorum-state"],
    "groupOffsetsNotSynced": ["/__consumer_offsets-", "/.journal", "syncfs"],
    "namesNotSynced": ["//"],
    "nothingSynced": ["/", "syncfs"],
}
# A disk error is hidden from the program, as if it had ignored the error or retried the sync.
IGNORED = ["failedSyncIgnored"]

# By bug: the scene that exposes it, and the seed that last found it. Scheduling differs between builds, so the
# following seeds are tried too. Unlisted bugs have no scene yet.
FOUND_BY = {
    "voteBeforeDurable": ("slow-voters", 1),
    "voteNotPersisted": ("slow-voters", 1),
    "electByMinority": ("slow-voters", 1),
    "fetchBeforeDurable": ("slow-voters", 1),
    "preVoteCastsVote": ("slow-voters", 1),
    "metadataNotSynced": ("slow-voters", 1),
    "quorumStateNotSynced": ("slow-voters", 1),
    "namesNotSynced": ("slow-voters", 1),
    "nothingSynced": ("slow-voters", 1),
    "countBeforeDurable": ("slow-active", 1),
    "commitByMinority": ("active-alone", 1),
    "countObservers": ("active-alone", 1),
    "leadWithoutMajority": ("active-alone", 1),
    "ignoreDivergence": ("active-alone", 1),
    "truncationIgnored": ("active-alone", 1),
    "skipPreVote": ("standby-alone", 1),
    "leadAfterRestart": ("quick-restart", 1),
    "voteTwice": ("split-vote", 1),
    "voteForAnyLog": ("stale-candidate", 1),
    "voteWithoutPast": ("emptied-voter", 1),
    "forgetAcknowledgedRecords": ("rotten-voter", 1),
    "voteForOtherDirectory": ("replaced-voter", 1),
    "twoVoterChangesAtOnce": ("two-removals", 1),
    "countRemovedVoter": ("removal-without-majority", 1),
    "leaderCountsItselfAfterRemoval": ("active-removed", 1),
    "commitAlone": ("slow-followers", 1),
    "acknowledgeAppended": ("slow-followers", 1),
    "readUncommitted": ("slow-followers", 1),
    "recordsNotSynced": ("slow-followers", 1),
    "countUnsynced": ("slow-leader", 1),
    "failedSyncIgnored": ("failed-syncs", 1),
    "joinTooEarly": ("follower-behind", 1),
    "dropAtOnce": ("shrink-unheard", 1),
    "serveDiverged": ("diverged-leader", 1),
    "servePastPurge": ("purged-while-away", 1),
    "handOverBeforeRelease": ("late-member", 1),
    "pendingRevocationIgnored": ("late-member", 1),
    "readWithoutLease": ("member-alone", 2),
    "sessionsNeverEnd": ("member-frozen", 1),
    "sessionsNotRenewedAtTakeover": ("takeover", 1),
    "tellUncommitted": ("commits-in-a-blackout", 1),
    "groupOffsetsNotSynced": ("commits-in-a-blackout", 1),
    "journalNotSynced": ("journal-replayed", 1),
    "replaySkipped": ("journal-replayed", 1),
    "segmentsNotSynced": ("journal-recycled", 1),
    "checkpointWithoutSync": ("journal-recycled", 1),
    "checkpointAfterFailedSync": ("checkpoint-fails", 1),
    "replayTrustsPageCache": ("checkpoint-fails", 1),
    "corruptFrameTakenForTorn": ("journal-corrupt", 1),
    "noCheckpointAtShutdown": ("journal-at-shutdown", 1),
    "sealedSegmentNotSynced": ("segments-rolled", 1),
    "truncateWithoutRelease": ("journaled-log-truncated", 1),
    "journalNeverReleased": ("journaled-topic-recreated", 1),
    "replayObsoleteFrames": ("journaled-topic-recreated", 1),
}


def rules():
    """Returns the rules that debug builds can break, each with the directory that declares it."""
    found = {}
    for file in sorted(SOURCES.glob("**/BrokenRule.swift")):
        for name in re.findall(r"^\s+case (\w+)$", file.read_text(), re.MULTILINE):
            found[name] = str(file.relative_to(SOURCES).parent)
    return found


def all_bugs():
    return {name: "disk" for name in [*FORGOTTEN, *IGNORED]} | rules()
