"""Shrinks the plan of a failed run while preserving its failure."""

import re


def symptom(violation):
    """Normalizes a violation, so that two runs that fail in the same way compare equal.

    The rule alone is not enough: a leaderless partition and a follower that stays out of the ISR are both a "wedge".
    The words, empty lists and minus signs are kept; the numbers are not.
    """
    if violation.startswith("trap:"):
        # The text ends with the tail of the process's log, in which only the reason for the trap is stable.
        reason = re.search(r"Fatal error.*", violation)
        violation = violation.split(" ended with ")[0] + (reason.group() if reason else "")
    text = re.sub(r"\d+(\.\d+)?", "#", violation)
    return re.sub(r"\[[^\]]+\]", "[...]", text)


def shorten(failure, run, tries=40):
    """Removes faults as long as the plan's first violation keeps the symptom of `failure`."""
    plan, wanted = failure["plan"], [symptom(failure["violations"][0])]
    size = max(1, len(plan["faults"]) // 2)
    while plan["faults"] and tries > 0:
        start = 0
        while start < len(plan["faults"]) and tries > 0:
            shorter = plan | {"faults": plan["faults"][:start] + plan["faults"][start + size:]}
            tries -= 1
            if [symptom(it) for it in run(shorter)["violations"][:1]] == wanted:
                plan = shorter
            else:
                start += size
        if size == 1:
            break
        size //= 2
    return plan
