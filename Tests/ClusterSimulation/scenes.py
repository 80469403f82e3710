"""Scenes: short, scripted fault sequences that random plans rarely produce, each aimed at a few invariants.

Machines are named by their roles at the first fault: the `active` controller, `standby 1` and so on, the `leader` of
the first partition and its followers, the group's `coordinator`, members and producers.
"""


def fault(at, kind, node=None, lasts=0, other=None, **more):
    """A network fault applies between `node` and `other`, or between `node` and all machines if `other` is None."""
    return {
        "at": at, "kind": kind, "node": node, "for": lasts, "other": other,
        "way": "both" if other else "all", "kept": 0, **more}


def scene(*faults, **settings):
    return {"faults": faults, **settings}


SHORT_TIMERS = {"retention": 1, "tombstones": 0.1, "producer ids": 3600, "transactional ids": 10}
SMALL_JOURNAL = 1 << 20
# A checkpoint about every second, and no segment roll, which would sync the segment.
RECYCLING = {"journal": SMALL_JOURNAL, "producers": 3, "pause": 20, "size": 500, "segment": 1 << 20}
REPLICAS = ("leader", "follower 1", "follower 2")

SCENES = {
    # The quorum
    "slow-voters": scene(
        fault(0, "slow disk", "standby 1", 4), fault(0, "slow disk", "standby 2", 4),
        fault(0.1, "topic made"), fault(1, "kill", "active", 3)),
    "slow-active": scene(
        fault(0, "kill", "standby 1", 2), fault(0, "slow disk", "active", 2, sync=1),
        fault(0.1, "topic made")),
    "active-alone": scene(
        fault(0, "cut", "active", 7, "controllers"), fault(0.1, "topic made"),
        fault(4.5, "topic made"), fault(5, "kill", "follower 1", 1)),
    "standby-alone": scene(fault(0, "cut", "standby 1", 7)),
    "quick-restart": scene(
        fault(0, "power", "active", 0.05), fault(0.5, "topic made", lasts=3)),
    "split-vote": scene(
        fault(0, "late", "standby 1", 3, "standby 2", delay=0.1), fault(0.1, "kill", "active", 3)),
    "stale-candidate": scene(
        fault(0, "kill", "standby 1", 1), fault(0.1, "topic made"),
        fault(0.6, "pause", "standby 2", 0.7), fault(0.6, "kill", "active", 3)),
    "emptied-voter": scene(
        fault(0, "kill", "standby 1", 1), fault(0.1, "topic made"),
        fault(0.6, "kill", "active", 9), fault(0.6, "empty disk", "standby 2")),
    "rotten-voter": scene(
        fault(0, "kill", "standby 1", 1), fault(0.1, "topic made"),
        fault(0.6, "kill", "active", 6), fault(0.6, "kill", "standby 2", 1),
        fault(0.7, "rotten end", "standby 2")),
    "replaced-voter": scene(fault(0, "new disk", "standby 1"), fault(6, "kill", "active", 4)),
    "corrupt-voter": scene(
        # The kill comes after the first checkpoint, so that the corrupt batch is not taken for a torn write.
        fault(0, "topic made"), fault(6, "kill", "standby 1", 1), fault(6.1, "rotten start", "standby 1"),
        fault(11, "kill", "active", 4), fault(11.5, "topic made")),
    "two-removals": scene(
        fault(0, "late", "active", 2, "controllers"),
        fault(0.1, "voter changed", "standby 1", force=True),
        fault(0.2, "voter changed", "standby 2", force=True)),
    "removal-without-majority": scene(
        fault(0, "slow disk", "standby 2", 6, sync=8),
        fault(0.1, "voter changed", "standby 1", force=True), fault(0.3, "topic made")),
    "active-removed": scene(
        fault(0, "slow disk", "standby 2", 6, sync=8), fault(0.1, "voter changed", "active", force=True)),
    "removal-undone": scene(
        fault(0, "kill", "standby 1", 1), fault(0, "kill", "standby 2", 1),
        fault(0.1, "voter changed", "standby 1", force=True), fault(0.8, "kill", "active", 4),
        fault(7, "kill", "standby 2", 4), fault(7.5, "topic made")),

    "unsafe-removal": scene(fault(0, "unsafe removal", lasts=9)),

    # Partitions
    "unreachable-broker": scene(fault(0, "unreachable", "leader", 15)),
    "slow-followers": scene(
        fault(0, "slow disk", "follower 1", 2), fault(0, "slow disk", "follower 2", 2),
        readers=1, producers=3),
    "slow-leader": scene(fault(0, "slow disk", "leader", 2)),
    "failed-syncs": scene(
        fault(0, "failed sync", "leader"), fault(1, "failed sync", "follower 1", 1)),
    "followers-gone": scene(
        fault(0, "power", "follower 1", 5), fault(0, "power", "follower 2", 5), readers=1),
    "follower-behind": scene(
        fault(0, "kill", "follower 1", 2), fault(1, "late", "follower 1", 5, "leader")),
    "shrink-unheard": scene(
        fault(0, "cut", "leader", 3, "controllers"), fault(0, "cut", "leader", 3, "follower 1"),
        fault(0, "pause", "producer 2", 1.5), producers=2),
    "diverged-leader": scene(
        fault(0, "cut", "leader", 1.1, "brokers"), fault(1, "kill", "leader", 4), producers=2),
    "answers-lost": scene(
        fault(0, "cut", "producer 1", 3, way="all to"), fault(1, "kill", "leader", 6)),

    # The journal
    "journal-replayed": scene(fault(1, "blackout", lasts=0.5)),
    "journal-recycled": scene(fault(3, "blackout", lasts=0.5), **RECYCLING),
    "journal-torn": scene(*(fault(3, "torn write", node, 1) for node in REPLICAS), **RECYCLING | {"size": 2000}),
    "journal-corrupt": scene(fault(2, "rotten frame", "leader", 1), pause=50),
    "journal-sync-fails": scene(
        *(fault(1, "failed sync", node, of="journal") for node in REPLICAS), fault(6, "blackout", lasts=0.5)),
    "checkpoint-fails": scene(
        *(fault(0, "failed sync", node, of="segment") for node in REPLICAS), fault(6, "blackout", lasts=0.5),
        **RECYCLING),
    "journal-on-full-disk": scene(
        fault(1, "full disk", "leader", 3), fault(2, "power", "leader", 0.5),
        fault(5, "full disk", "follower 1", 3), fault(6, "restart", "follower 1"), fault(9, "blackout", lasts=0.5)),
    "journal-at-shutdown": scene(fault(1, "restart", "follower 1"), fault(5, "blackout", lasts=0.5)),
    "segments-rolled": scene(fault(2, "blackout", lasts=0.5), segment=65536, size=5000, pause=20),
    "journaled-log-truncated": scene(
        fault(0, "cut", "leader", 5, "brokers"), fault(0, "cut", "leader", 5, "controllers"),
        fault(8, "blackout", lasts=0.5), producers=2),
    "journaled-topic-recreated": scene(fault(0, "topic recreated"), fault(3, "blackout", lasts=0.5)),
    "journaled-log-moved": scene(
        fault(0, "log moved"), fault(1, "log moved"), fault(2, "log moved"), fault(3, "blackout", lasts=0.5),
        directories=2),

    # Timers
    "purged-while-away": scene(fault(3, "kill", "follower 1", 10), timers=SHORT_TIMERS),
    "crash-after-compaction": scene(
        *(fault(7, "kill", node, 0.5) for node in REPLICAS),
        timers=SHORT_TIMERS, members=1, pause=20, cold=0),
    "forgotten-producer": scene(fault(0, "clock", "standby 1", 15), timers=SHORT_TIMERS | {"producer ids": 2}),

    # Groups
    "late-member": scene(
        fault(0, "late", "member 1", 3), fault(0.5, "member added"), fault(0.7, "member added"),
        members=1, partitions=3),
    "member-alone": scene(fault(1, "cut", "member 1", 12), members=2, partitions=2),
    "member-frozen": scene(fault(1, "member frozen", lasts=2), members=1),
    "takeover": scene(
        fault(1, "cut", "member 1", 4), fault(1, "restart", "coordinator"),
        members=2, partitions=2),
    "commits-in-a-blackout": scene(
        fault(1, "slow disk", "coordinator", 0.5, sync=2), fault(1, "cut", "coordinator", 0.5, "brokers"),
        fault(1.4, "blackout", lasts=0.5), fault(1.4, "member killed", lasts=3),
        members=1, partitions=3, pause=50),
}
