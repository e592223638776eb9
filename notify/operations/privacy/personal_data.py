"""One person in everything that Notify keeps: found, handed out, and erased for good."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, replace
from typing import Any, Final, Self

from notify.archive import Erasure, Mention, People
from notify.config import Settings
from notify.delivery import provision
from notify.errors import ManagementUnavailable, StoreUnavailable
from notify.ledger import Record
from notify.ledger.suppressions import Suppression
from notify.operations.deadstory import export_facts
from notify.operations.privacy.person import Person
from notify.recipients.spelling import digest
from notify.schedules.store import Entry, Schedules

UNREACHABLE: Final[Mapping[str, str]] = {
    "backups": "copies of the archive, of schedules and of Redis: restoring one brings the person"
    " back, so erase again after it",
    "logs": "recipients are masked in them; what other programs log of theirs is not known here",
    "providers": "gateways and mail servers keep records of their own: ask them",
    "attachments": "files in mails to others are not looked into",
}
# Letters that come while the others are erased; whoever gets more is being sent to right now.
_ROUNDS: Final = 20
_JSON_ESCAPE: Final = re.compile(r"\\+(?:u([0-9a-fA-F]{4})|[bfnrt])")


@dataclass(frozen=True, kw_only=True, slots=True)
class Found:
    """What there is of a person.

    ``letters`` counts those to them by channel, reason and state; ``mentions`` are others that name
    them, and ``texts`` rows of the archive's other tables that do. ``schedules`` name them, too.
    ``records`` are of notifications that the archive knows. ``files`` are what recipients are read
    from. ``queues`` hold messages for anybody, which nobody can look into: None where RabbitMQ does
    not say.
    """

    person: Person
    letters: Mapping[str, Counter[str]]
    mentions: Sequence[Mention]
    texts: Mapping[str, int]
    schedules: Sequence[Entry]
    records: Sequence[Record]
    suppression: Suppression | None
    files: Sequence[str]
    queues: Mapping[str, int] | None
    erasures: Sequence[Erasure]

    @property
    def facts(self) -> dict[str, Any]:
        """Counts by place, for programs; nothing of the person."""
        suppressed = self.suppression
        return {
            "channel": self.person.channel,
            "letters": self.letters["channel"].total(),
            **{f"letters_by_{name}": dict(counts) for name, counts in self.letters.items()},
            "mentions": [each.seq for each in self.mentions if not each.theirs],
            "unreadable_messages": [each.seq for each in self.mentions if each.theirs],
            "texts": self.texts,
            "schedules": [each.name for each in self.schedules],
            "ledger": len(self.records),
            "suppression": suppressed
            and {
                "reason": suppressed.reason,
                "source": suppressed.source,
                "since": suppressed.since.isoformat(),
            },
            "erased_before": [each.at.isoformat() for each in self.erasures],
            "queues": self.queues,
            "files": self.files,
            "unreachable": dict(UNREACHABLE),
        }


@dataclass(frozen=True, kw_only=True, slots=True)
class Erased:
    """How much was erased, by place. ``left`` is what somebody has yet to do, with commands;
    ``shredded``: whether the database's own files are known to hold nothing of it."""

    counts: Mapping[str, int]
    shredded: bool
    left: Sequence[str]


class PersonalData:
    """The archive, and what is in Redis: ledger, suppressions and schedules.

    Methods raise ``StoreUnavailable`` and ``LedgerUnavailable``. ``archive`` knows of erasures.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self.archive = People(settings.archive.url)
        self._redis = provision.shared_redis(settings)
        self._ledger = provision.ledger(settings, self._redis)
        self._suppressions = provision.suppressions(settings, self._redis)
        self._schedules = Schedules(settings)

    def __enter__(self) -> Self:
        self.archive.create()
        return self

    def __exit__(self, *_: object) -> None:
        self._schedules.close()
        self._redis.close()
        self.archive.close()

    def find(self, person: Person) -> Found:
        """Reads the whole archive, and all schedules."""
        ids: dict[str | None, None] = {}
        letters: dict[str, Counter[str]] = {
            name: Counter() for name in ("channel", "reason", "state")
        }
        for row in self.archive.letters(person.keys):
            ids[row.letter.id] = None
            letters["channel"][row.letter.channel or ""] += 1
            letters["reason"][row.letter.reason] += 1
            letters["state"][row.state] += 1
        mentions = list(self.archive.mentions(person.keys, person.is_in))
        ids |= dict.fromkeys(each.id for each in mentions if each.theirs)
        schedules = list(self._schedules.entries())
        files = {each.schedule.file for each in schedules if each.schedule and each.schedule.file}
        return Found(
            person=person,
            letters=letters,
            mentions=mentions,
            texts=self.archive.texts(person.is_in),
            schedules=[each for each in schedules if _may_name(person, each)],
            records=[
                record
                for id in ids
                if id is not None and (record := self._ledger.record(id)) is not None
            ],
            suppression=self._suppressions.get(person.channel, person.recipient),
            files=sorted({*self.archive.files(), *files}),
            queues=self._queues(person.channel),
            erasures=self.archive.erasures(person=person.key),
        )

    def _queues(self, channel: str) -> dict[str, int] | None:
        """Messages that wait and may be for them; delay queues and the dead are everybody's."""
        try:
            with closing(provision.management(self._settings)) as api:
                found = api.queues()
        except ManagementUnavailable:
            return None
        others = tuple(f"notify.{name}." for name in self._settings.channels if name != channel)
        counts = {
            name: status.ready + status.unacknowledged + status.held_back
            for name, status in found.items()
            if not name.startswith(others)
        }
        return {name: number for name, number in sorted(counts.items()) if number}

    def export(self, found: Found) -> dict[str, Any]:
        """With the content: what a person may ask for."""
        records = [asdict(record) for record in found.records]
        for record in records:
            del record["digest"]
        return found.facts | {
            "recipient": found.person.recipient,
            "dead_letters": [
                export_facts(row, True) for row in self.archive.letters(found.person.keys)
            ],
            "ledger_records": records,
            "suppression": found.suppression and asdict(found.suppression),
        }

    def erase(self, found: Found, *, actor: str, mentions: bool = False) -> Erased:
        """Once more changes nothing. With ``mentions``, letters to others that name the person lose
        their content too, and cannot be sent again.

        Where it raises, what was not done is done by the next call.
        """
        person, suppressed = found.person, found.suppression
        theirs = {each.seq: each.id for each in found.mentions if each.theirs}
        others = [each.seq for each in found.mentions if not each.theirs]
        schedules = self._remove_schedules(person)
        letters, records = self._erase_letters(person)
        records += self._forget(theirs.values())
        counts = {
            "schedules": schedules,
            "letters": letters,
            "messages": self.archive.erase(list(theirs)),
            "mentions": self.archive.erase(others) if mentions else 0,
            "records": records,
            "suppressions": int(suppressed is not None and suppressed.recipient != "erased"),
        }
        texts = self.archive.scrub(person.is_in, person.without)
        counts |= {f"texts: {name}": number for name, number in texts.items()}
        self._suppressions.erase(person.channel, person.recipient)
        shredded = self.archive.vacuum()
        if any(counts.values()) or not found.erasures:
            self.archive.note_erasure(person.key, actor, letters, counts)
        left = [
            f"schedule {each.name} {schedule_remark(person, each)}"
            for each in self._schedules.entries()
            if _may_name(person, each)
        ]
        if others and not mentions:
            numbers = ", ".join(map(str, others[:10])) + (" and more" if len(others) > 10 else "")
            left.append(
                f"{len(others)} letters to others name them ({numbers}): --mentions erases them"
            )
        return Erased(counts=counts, shredded=shredded, left=left)

    def _remove_schedules(self, person: Person) -> int:
        """Those that are to nobody else. What is fired or edited meanwhile is looked at again."""
        removed = 0
        while theirs := [each for each in self._schedules.entries() if _is_only_to(person, each)]:
            # Without a score there is none.
            removed += sum(self._schedules.write(replace(each, score=None) for each in theirs))
        return removed

    def _erase_letters(self, person: Person) -> tuple[int, int]:
        """How many, and how many records of the ledger with them."""
        letters = records = 0
        for _ in range(_ROUNDS):
            found = {row.seq: row.letter.id for row in self.archive.letters(person.keys)}
            if not found:
                return letters, records
            # The archive forgets the ids, so that the ledger comes first.
            records += self._forget(found.values())
            letters += self.archive.erase(list(found))
        raise StoreUnavailable("letters to this recipient keep arriving: stop sending, then go on")

    def _forget(self, ids: Iterable[str | None]) -> int:
        return sum(self._ledger.erase(id) for id in set(ids) if id is not None)


def schedule_remark(person: Person, entry: Entry) -> str:
    """What becomes of a schedule that names them."""
    if _is_only_to(person, entry):
        return "is to nobody else: erasing removes it"
    if entry.schedule is None:
        finding = "names them" if entry.definition else "was not searched"
        return f"cannot be read, and {finding}: notify schedule remove {entry.name} --yes"
    if entry.schedule.origin == "file":
        return "names them in config/schedules: edit it there, then notify schedule apply --yes"
    return f"names them: notify schedule edit {entry.name}, or remove it"


def _may_name(person: Person, entry: Entry) -> bool:
    """Whether a stored schedule names the person, or has no text that could be searched."""
    # The text is JSON within JSON, and may be too damaged to parse. Its escapes are undone, or
    # the "n" of a line break would pass for the first letter of an address that follows it.
    text = entry.definition
    unescaped = _JSON_ESCAPE.sub(lambda match: chr(int(match[1], 16)) if match[1] else "\n", text)
    return not text or person.is_in(text) or person.is_in(unescaped)


def _is_only_to(person: Person, entry: Entry) -> bool:
    """What is in a file belongs to who wrote that, and would come back from there."""
    schedule = entry.schedule
    if schedule is None or schedule.recipient is None or schedule.origin == "file":
        return False
    return digest(schedule.channel or "", schedule.recipient) == person.key
