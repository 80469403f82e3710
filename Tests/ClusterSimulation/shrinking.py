"""Makes the plan of a failed run shorter, without trading its failure for another one."""

import re


def symptom(violation):
    """The text of a violation without what differs between two runs that fail in the same way.

    The rule alone is not enough: a partition without a leader and a follower that stays out of the ISR are both
    a "wedge". So all words count, and whether a list is empty or a number negative; the numbers themselves do not.
    """
    if violation.startswith("trap:"):
        # It ends with the last lines of the process's log, of which only the reason for the trap is the same.
        reason = re.search(r"Fatal error.*", violation)
        violation = violation.split(" ended with ")[0] + (reason.group() if reason else "")
    text = re.sub(r"\d+(\.\d+)?", "#", violation)
    return re.sub(r"\[[^\]]+\]", "[...]", text)


def shorten(failure, run, tries=40):
    """Leaves out faults for as long as `run` of the plan fails first with the symptom that `failure` has."""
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
