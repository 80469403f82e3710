"""Generates the plan of a run from its seed."""

import random

from scenes import SCENES, SMALL_JOURNAL

# Machine numbers: controllers 1 to 9, brokers 11 to 19, the operator 30, and clients the rest.
FIRST_BROKER, OPERATOR, MACHINES = 11, 30, 64

KINDS = {
    "kill": 6, "power": 4, "restart": 3, "pause": 4, "cut": 6, "loss": 2, "late": 2,
    "slow disk": 2, "hung disk": 1, "full disk": 1, "failed sync": 1, "clock": 1,
    "blackout": 1, "member killed": 2, "client paused": 2, "client cut": 1, "moved": 2,
    "log moved": 3, "rolling": 1, "rot": 2, "empty disk": 1, "new disk": 1, "old disk": 1,
    "topic made": 4, "topic deleted": 2, "voter changed": 3, "handed over": 1,
}
# Operator mistakes. They use a separate random generator, so that they do not change a seed's other faults.
MISTAKES = ("unreachable", "unsafe removal", "unsafe command")
DESTRUCTIVE = ("rot", "empty disk", "new disk", "old disk")


def make_scene(name, seed):
    """Returns a plan for a small, lightly loaded cluster with only the faults of one scene."""
    scene = SCENES[name]
    chance = random.Random(seed)
    faults = [
        fault | {"at": round(1 + fault["at"], 3), "number": chance.randrange(1 << 30)}
        for fault in scene["faults"]]
    plan = make(seed) | {
        "scene": name, "controllers": 3, "brokers": 3, "partitions": 1, "directories": 1,
        "producers": 1, "members": 0, "readers": 0, "size": 10, "pause": 200, "snapshots": 3600,
        "journal": 64 << 20, "patience": 30, "seconds": max(fault["at"] + fault["for"] for fault in faults) + 0.5}
    return plan | {"timers": None} | scene | {"faults": faults}


def make(seed):
    """Returns the plan for a seed: settings, clients, and faults in time order."""
    chance = random.Random(seed)
    controllers = chance.choice([1, 3, 3, 3, 3, 3, 5])
    brokers = chance.choice([3, 3, 3, 4])
    seconds = chance.choice([10, 15, 20, 30])
    plan = {
        "seed": seed, "seconds": seconds, "controllers": controllers, "brokers": brokers,
        "partitions": chance.choice([1, 2, 3, 5]), "directories": chance.choice([1, 1, 2]),
        "latency": chance.choice([0.0001, 0.0005, 0.002]),
        "jitter": chance.choice([0.0001, 0.001, 0.01]),
        "preemption": chance.choice([0.0, 0.0, 0.001, 0.01]),
        "sync": chance.choice([0.0002, 0.001, 0.005]), "cold": chance.choice([0, 0.1, 0.5]),
        "segment": chance.choice([65536, 100_000, 1 << 20]),
        "snapshots": chance.choice([2, 3600]),
        "producers": chance.choice([1, 2, 3]), "members": chance.choice([1, 2, 3]),
        "readers": chance.choice([0, 1]), "size": chance.choice([10, 500, 5000]),
        "pause": chance.choice([20, 50, 200]),
        # Adds transactional clients and a share group.
        "once": seed % 4 == 0,
    }
    nodes = [*range(1, controllers + 1), *range(FIRST_BROKER, FIRST_BROKER + brokers)]
    kinds = chance.sample(sorted(KINDS), chance.randint(1, len(KINDS)))
    weights = [KINDS[kind] for kind in kinds]
    pace = chance.choice([0.3, 1, 2])
    faults, time, harmed = [], 2.0, set()
    while True:
        time += chance.expovariate(1 / pace)
        if time > seconds:
            break
        kind = chance.choices(kinds, weights)[0]
        fault = {
            "at": round(time, 3), "kind": kind, "node": chance.choice(nodes),
            "for": round(chance.choice([0.05, 0.5, 2, 5, 10]) * chance.uniform(0.5, 1.5), 3),
            "kept": chance.choice([0, 0.5, 1]), "other": chance.choice(nodes),
            "way": chance.choice(["to", "from", "both", "all", "all to", "all from"]),
            "number": chance.randrange(1 << 30),
        }
        if kind in DESTRUCTIVE:
            # One broker and one of at least three voters may lose data (P1, R7). No quorum tolerates a voter whose disk
            # is rolled back, because the voter cannot detect the loss.
            if kind == "old disk" or controllers < 3 or "voter changed" in kinds:
                fault["node"] = chance.choice(nodes[controllers:])
            role = "broker" if fault["node"] >= FIRST_BROKER else "controller"
            if role in harmed:
                continue
            harmed.add(role)
        elif kind == "voter changed":
            fault["node"] = chance.choice(nodes[:controllers])
        elif chance.random() < 0.3:
            fault["node"] = chance.choice(["active", "leader", "coordinator"])
        faults.append(fault)
    plan["faults"] = faults
    return with_journal_faults(with_short_timers(plan, nodes) if seed % 3 == 1 else plan, nodes[controllers:])


def with_journal_faults(plan, brokers):
    """Chooses the journal's size, aims some disk faults at it or at the segments, and adds faults that concern it."""
    chance = random.Random(f"journal {plan['seed']}")
    size = chance.choice([SMALL_JOURNAL, SMALL_JOURNAL, 64 << 20])
    for fault in plan["faults"]:
        if fault["kind"] == "failed sync" and fault["node"] in brokers:
            fault["of"] = chance.choice([None, "journal", "segment"])
        elif fault["kind"] == "rot" and fault["node"] in brokers and chance.random() < 0.5:
            fault["kind"] = "rotten frame"
    more = [
        {"at": round(chance.uniform(2, plan["seconds"]), 3), "kind": kind, "node": chance.choice(brokers),
         "for": round(chance.uniform(0.1, 3), 3), "other": None, "number": chance.randrange(1 << 30)}
        for kind in ("torn write", "topic recreated") if chance.random() < 0.3]
    return plan | {"journal": size, "faults": sorted(plan["faults"] + more, key=lambda it: it["at"])}


def with_short_timers(plan, nodes):
    """Shortens timers from days to seconds, so that outages outlast them, and adds operator mistakes."""
    chance = random.Random(f"timers {plan['seed']}")
    timers = {
        "retention": chance.choice([1, 3]), "tombstones": chance.choice([0.1, 1, 3]),
        "producer ids": chance.choice([2, 5, 3600]), "transactional ids": chance.choice([2, 10])}
    if plan["once"]:
        # A retry after the producer state has expired is a second record, and is legitimately processed twice.
        timers["producer ids"] = 3600
    more = [
        {"at": round(chance.uniform(2, plan["seconds"]), 3), "kind": kind,
         "node": chance.choice(nodes[plan["controllers"]:]), "for": round(chance.uniform(6, 15), 3),
         "other": None, "number": chance.randrange(1 << 30)}
        for kind in ("kill", *MISTAKES) if chance.random() < 0.5]
    # As with "voter changed": no controller loses data in a run in which voters change.
    if any(it["kind"] in DESTRUCTIVE and it["node"] < FIRST_BROKER for it in plan["faults"]):
        more = [it for it in more if it["kind"] != "unsafe removal"]
    return plan | {"timers": timers, "faults": sorted(plan["faults"] + more, key=lambda it: it["at"])}
