"""The part of a request that concerns schedules."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from notify.core.directory.person import Person
from notify.lookup.agenda import scan_agenda
from notify.lookup.identities import Identities
from notify.operations.privacy.subject import DataSubject
from notify.schedules.schedule import Schedule
from notify.schedules.storage.entry import Entry
from notify.schedules.storage.recipient_index import recipient_key
from notify.schedules.storage.stops import is_only_to, without_recipients
from notify.schedules.store import Schedules
from notify.stores import Stores

_JSON_ESCAPE: Final = re.compile(r"\\+(?:u([0-9a-fA-F]{4})|[bfnrt])")


def schedules_of(person: DataSubject, schedules: Schedules, *, search: bool) -> list[Entry]:
    """Returns the schedules that send to the person. With ``search``, this reads all schedules,
    and also returns those that name the person or cannot be searched."""
    if search:
        return [
            each
            for page in schedules.scan()
            for each in page
            if may_name(person, each) or _is_only_to(person, each) or _without_copy(person, each)
        ]
    keys = *person.keys, *person.former
    found = {each.name: each for key in keys for each in schedules.by_recipient.entries(key)}
    return [e for e in found.values() if _is_only_to(person, e) or _without_copy(person, e)]


def export_schedules(
    person: DataSubject, people: Sequence[Person], stores: Stores, schedules: Schedules
) -> list[dict[str, Any]]:
    """Lists what is scheduled for the person. Only a schedule that is addressed to them comes with
    its definition, because any other names other people."""
    addresses = {
        e.key: (e.channel, e.recipient) for e in person.parts if e.key not in person.people
    }
    exported = []
    for item in scan_agenda(Identities(people=people, addresses=addresses), stores, schedules):
        is_theirs = recipient_key(item.schedule) in person.keys
        definition = item.schedule.evolve(bcc=()).to_dict() if is_theirs else None
        exported.append(item.json_report | {"definition": definition})
    return exported


def erase_schedules(person: DataSubject, schedules: Schedules) -> tuple[int, int]:
    """Returns how many schedules were removed because they sent only to the person, and how many
    no longer send them a copy. A schedule that is fired or edited meanwhile is read again."""
    removed = changed = 0
    while entries := schedules_of(person, schedules, search=False):
        theirs = [each for each in entries if _is_only_to(person, each)]
        # The notes go first: after a failure, only their schedules lead to them.
        for each in theirs:
            schedules.ledger.cancel_erased(each.name)
        # Writing an entry without a score removes it.
        removed += sum(
            schedules.write((replace(each, score=None) for each in theirs), event="removed")
        )
        copied = (each for each in entries if not _is_only_to(person, each))
        changed += sum(
            schedules.write(replace(e, schedule=_without_copy(person, e)) for e in copied)
        )
    return removed, changed


def schedule_remark(person: DataSubject, entry: Entry) -> str:
    """Tells the operator what erasing does with a schedule, or what to do about it."""
    if _is_only_to(person, entry):
        if entry.schedule and recipient_key(entry.schedule) not in person.keys:
            return "is a step of their sequence: erasing removes it"
        return "has no other recipient: erasing removes it"
    if _without_copy(person, entry):
        if entry.schedule and entry.schedule.broadcast:
            return "is a broadcast that lists them: erasing removes their id"
        return "sends them a copy: erasing removes that copy"
    if entry.schedule is None:
        finding = "names them" if entry.definition else "was not searched"
        return f"cannot be read, and {finding}: notify schedule remove {entry.name} --yes"
    if entry.schedule.origin == "file":
        return "names them in config/schedules: edit it there, then notify schedule apply --yes"
    return f"names them: notify schedule edit {entry.name}, or remove it"


def _without_copy(person: DataSubject, entry: Entry) -> Schedule | None:
    """Returns the schedule without the person's copy or listed id, if erasing may remove one."""
    keys = person.keys_at(entry.position.watermark)
    return without_recipients(entry.schedule, keys) if entry.schedule else None


def may_name(person: DataSubject, entry: Entry) -> bool:
    """Whether a stored schedule names the person, or has no text that could be searched."""
    # The text is JSON within JSON, and may be too damaged to parse. Its escapes are undone, or
    # the "n" of a line break would pass for the first letter of an address that follows it.
    text = entry.definition
    unescaped = _JSON_ESCAPE.sub(lambda match: chr(int(match[1], 16)) if match[1] else "\n", text)
    return not text or person.is_in(text) or person.is_in(unescaped)


def _is_only_to(person: DataSubject, entry: Entry) -> bool:
    keys = person.keys_at(entry.position.watermark)
    return entry.schedule is not None and is_only_to(entry.schedule, keys)
