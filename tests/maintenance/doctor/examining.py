"""Runs the doctor, and reads its findings."""

import json

from tests.support.cli.running import Ran

Found = dict[str, tuple[str, list[str]]]


def examined(ran: Ran) -> Found:
    """Each check's worst severity and what it says."""
    order = ("fine", "note", "warning", "critical")
    found: Found = {}
    for each in json.loads(ran.out)["findings"]:
        severity, messages = found.get(each["check"], ("fine", []))
        worse = max(severity, each["severity"], key=order.index)
        found[each["check"]] = (worse, [*messages, each["what"]])
    return found
