"""Finds, exports and erases the data of one person, wherever Notify keeps any."""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass, replace
from itertools import starmap
from typing import Any, Final, Self

from notify.archiver.mover import move_waiting
from notify.archiver.wrong_archive import require_site_archive
from notify.config import Settings
from notify.core.channels import ADDRESS_CHANNELS, has_phone_numbers
from notify.core.deadletter import DeadLetter
from notify.core.directory.changes import (
    ERASED,
    FOLLOWING,
    Change,
    ErasureNote,
    person_subject,
    suppression_subject,
)
from notify.core.lifecycle.receipts import AppliedReceipt
from notify.core.lifecycle.record import NotificationRecord
from notify.core.outcomes import Reason
from notify.core.time.clock import site_now
from notify.core.time.times import micros
from notify.core.workflows.runs import PERSON
from notify.errors import ManagementUnavailable, StoreUnavailable
from notify.formats.recipients import hash_recipient
from notify.lookup.dead_letters import export_report
from notify.lookup.directory_matches import cause_report
from notify.lookup.record_report import record_report
from notify.lookup.replies import replies_among
from notify.lookup.story import copy_status
from notify.operations.change_log import erase_history, history
from notify.operations.privacy.content import content_for, content_naming, export_content
from notify.operations.privacy.people import PeopleData, PeopleReport, Recipient, own_runs
from notify.operations.privacy.schedules import (
    erase_schedules,
    export_schedules,
    may_name,
    schedule_remark,
    schedules_of,
)
from notify.operations.privacy.sequences import stop_steps_about
from notify.operations.privacy.subject import DataSubject
from notify.operations.tenants.endpoints import all_endpoints
from notify.schedules.names import application_of
from notify.schedules.snapshots import all_snapshots
from notify.schedules.storage.entry import Entry
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive import Erasure, Mention, PrivacyStore
from notify.stores.archive.database import chunks
from notify.stores.archive.erasing import is_record_of, proof
from notify.stores.archive.letters.rows import ArchivedLetter
from notify.stores.broker.management import Management
from notify.stores.directory.suppressions import Suppression
from notify.stores.ledger import LedgerEntry

UNREACHABLE: Final[Mapping[str, str]] = {
    "backups": "copies of the archive, of schedules and of Redis: restoring one brings the person"
    " back, so run notify recover after it; a restored ledger keeps masked recipients, labels and"
    " providers' responses until send.retention ends",
    "redis": "its snapshot file until the next save, and the files of its replicas",
    "logs": "recipients are masked in them; Notify cannot check other programs' logs",
    "providers": "providers and mail servers keep their own records: ask them",
    "attachments": "files attached to other people's email are not searched",
}
# Letters may arrive during an erasure. After this many rounds, somebody is evidently sending to the
# person right now.
_MAX_ROUNDS: Final = 20
_CONTENT: Final = "kept_content"
_OF_COPIED_RECORD: Final = ("id", "generation", "template", "provider", "created_at", "sent_at")


@dataclass(frozen=True, kw_only=True, slots=True)
class PersonReport:
    """What is stored about a person."""

    person: DataSubject
    notifications: Sequence[NotificationRecord]
    """The records of what was addressed to them, in the archive or on the way there."""
    letters: Mapping[str, Counter[str]]
    """Dead letters to them, counted by channel, by reason and by state."""
    copies: Sequence[NotificationRecord]
    """The records of other people's emails, of which they have a copy."""
    copied_letters: Sequence[int]
    """The numbers of other people's dead letters with a copy to them."""
    mentions: Sequence[Mention]
    """Other dead letters that name them."""
    content: Sequence[int] = ()
    """The numbers of the kept copies of messages to them, also as ``cc`` or ``bcc``."""
    texts: Mapping[str, int]
    """Rows that name them in the archive's other tables, by table."""
    schedules: Sequence[Entry]
    """Schedules that name them, or that could not be searched."""
    records: Sequence[LedgerEntry]
    """The ledger's records of their archived notifications."""
    suppressions: Sequence[Suppression]
    """Those of every address that is theirs, or that one of their runs used."""
    history: Sequence[Change]
    """The changes to their stored data, preferences and suppressions."""
    by_id: PeopleReport
    files: Sequence[str]
    """Recipient files of batches and schedules; these are not searched."""
    queues: Mapping[str, int] | None
    """Waiting messages by queue, which cannot be searched; None if RabbitMQ does not answer."""
    erasures: Sequence[Erasure]
    searched: bool
    """Whether the history was read, and the whole archive for texts that name them."""

    @property
    def suppression(self) -> Suppression | None:
        """The suppression of the recipient whom the request names."""
        return next(
            (each for each in self.suppressions if each.recipient_key == self.person.key), None
        )

    @property
    def json_report(self) -> dict[str, Any]:
        """The counts as JSON, without personal data."""
        suppressed = self.suppression
        return {
            "channel": self.person.channel,
            "notifications": len(self.notifications),
            "letters": self.letters["channel"].total(),
            **{f"letters_by_{name}": dict(counts) for name, counts in self.letters.items()},
            "copies": len(self.copies),
            "content": len(self.content),
            "copied_letters": list(self.copied_letters),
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
            "suppressions": len(self.suppressions),
            **self.by_id.json_report,
            "history": len(self.history),
            "erased_before": [each.at.isoformat() for each in self.erasures],
            "queues": self.queues,
            "files": self.files,
            "unreachable": dict(UNREACHABLE),
        }


@dataclass(frozen=True, kw_only=True, slots=True)
class ErasureResult:
    """The result of erasing a person.

    ``counts`` says how much was erased where. ``shredded`` is true if the database's files are
    known to hold no old bytes of it. ``redis_file`` says why Redis's append-only file still holds
    them, or is None. ``left`` lists what the operator has yet to do.
    """

    counts: Mapping[str, int]
    shredded: bool
    redis_file: str | None
    left: Sequence[str]


class PersonalData:
    """The stores that hold personal data: the archive, and in Redis the ledger, the suppression
    list, the schedules and the people.

    Methods raise ``StoreUnavailable`` and ``LedgerUnavailable``. ``archive`` has the erasure log.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._stores = stores = Stores(settings, create_tables=False)
        self.archive = PrivacyStore(stores.database)
        self._ledger = stores.ledger
        self._stream = stores.stream
        self._suppressions = stores.suppressions
        self._people = PeopleData(stores)
        self._schedules = Schedules(settings)

    def __enter__(self) -> Self:
        self.archive.create()
        return self

    def __exit__(self, *_: object) -> None:
        self._schedules.close()
        self._stores.close()

    def find(self, person: DataSubject, *, search: bool = True) -> PersonReport:
        """Reports what is stored about a person.

        With ``search``, this reads all people, all schedules and the whole archive.

        The report's ``person`` also has the people and addresses that belong to the given one.
        """
        own = [] if person.channel == PERSON else self._addressed(person)
        person = self._people.widen(person, (each.labels for each in own), search=search)
        copied = self._copied(person)
        addressed = self._addressed(person)
        notifications = [each for each in addressed if isinstance(each, NotificationRecord)]
        labels = [each.labels for each in addressed]
        ids = dict.fromkeys([*(each.id for each in addressed), *own_runs(person, labels)])
        letters: dict[str, Counter[str]] = {
            name: Counter() for name in ("channel", "reason", "state")
        }
        seqs = set()
        for row in self._letters(person):
            seqs.add(row.seq)
            letters["channel"][row.letter.channel or ""] += 1
            letters["reason"][row.letter.reason] += 1
            letters["state"][row.state] += 1
        named = self.archive.mentions(person.keys, person.is_in) if search else ()
        mentions = [each for each in named if each.seq not in seqs]
        ids |= dict.fromkeys(each.id for each in mentions if each.theirs)
        recipients = self._recipients(person, addressed)
        content = content_for(person, self._stores)
        texts = self.archive.texts(person.keys, person.is_in) if search else {}
        if search and (naming := {*content_naming(person, self._stores)} - {*content}):
            texts[_CONTENT] = len(naming)
        return PersonReport(
            person=person,
            notifications=notifications,
            letters=letters,
            copies=copied,
            copied_letters=self.archive.copied_letters(person.keys),
            mentions=mentions,
            content=content,
            texts=texts,
            schedules=schedules_of(person, self._schedules, search=search),
            records=[
                found
                for id in ids
                if id is not None and (found := self._ledger.record(id)) is not None
            ],
            suppressions=[*filter(None, starmap(self._suppressions.get_by_key, recipients))],
            history=self._history(person, recipients) if search else (),
            by_id=self._people.find(person, labels),
            files=self._files() if search else (),
            queues=self._waiting_messages(person) if search else None,
            erasures=self.archive.erasures(person=person.proof_key),
            searched=search,
        )

    def _addressed(self, person: DataSubject) -> list[NotificationRecord | DeadLetter]:
        """The records of what was sent to the person, and then their dead letters."""
        keys, people = person.keys, person.people
        # The stream comes first, so that a record that is being moved is not missed.
        waiting = [each for each in self._stream if is_record_of(each, keys, people)]
        records = _distinct(self._records(person) + waiting)
        return [*records, *(row.letter for row in self._letters(person))]

    def _records(self, person: DataSubject) -> list[NotificationRecord]:
        return [
            each
            for each in self.archive.records([*person.keys, *person.former], person.people)
            if each.reason == Reason.ERASED
            or is_record_of(each, person.keys_at(each.created_at), person.people)
        ]

    def _letters(self, person: DataSubject) -> list[ArchivedLetter]:
        rows = {row.seq: row for row in self.archive.letters(person.keys, person.people)}
        for key, erased_at in person.former.items():
            found = self.archive.letters([key])
            rows |= {row.seq: row for row in found if row.letter.created_at <= erased_at}
        return [rows[seq] for seq in sorted(rows)]

    def _recipients(
        self, person: DataSubject, addressed: Iterable[NotificationRecord | DeadLetter]
    ) -> list[Recipient]:
        """The channel and hash of each address, with the former and inline ones that runs used."""
        used = []
        for each in addressed:
            if isinstance(each, NotificationRecord):
                used.append((each.channel, each.recipient_key))
            elif each.channel and each.recipient:
                used.append((each.channel, hash_recipient(each.channel, each.recipient)))
        return self._people.recipients(person, used)

    def _files(self) -> list[str]:
        pages = self._schedules.scan(lambda name: not application_of(name))
        schedules = (each.schedule for page in pages for each in page)
        read = (each.file for each in schedules if each and each.file)
        return sorted({*self.archive.files(), *read, *map(str, all_snapshots(self._settings))})

    def _history(self, person: DataSubject, recipients: Iterable[tuple[str, str]]) -> list[Change]:
        subjects = [*map(person_subject, person.people), *starmap(suppression_subject, recipients)]
        subjects += [FOLLOWING + key for key in person.people]
        return [change for each in subjects for change in history(self._stores, each)]

    def _copied(self, person: DataSubject) -> list[NotificationRecord]:
        keys = person.keys
        waiting = [
            each for each in self._stream if any(c.recipient_key in keys for c in each.copies)
        ]
        found = _distinct(waiting + self.archive.copied_records(keys))
        return [each for each in found if not is_record_of(each, keys, person.people)]

    def _waiting_messages(self, person: DataSubject) -> dict[str, int] | None:
        """Counts the messages in the queues of their channels, and in the delay and dead-letter
        queues, which all channels share."""
        try:
            with closing(Management(self._settings.broker)) as api:
                queues = api.queues()
        except ManagementUnavailable:
            return None
        channels = () if person.people else self._settings.channels
        own = {each.channel for each in person.parts}
        if has_phone_numbers(person.channel) and self._settings.forwards_replies:
            own.add("webhook")
        others = tuple(f"notify.{name}." for name in channels if name not in own)
        counts = {
            name: status.ready + status.unacknowledged + status.held_back
            for name, status in queues.items()
            if not name.startswith(others)
        }
        return {name: number for name, number in sorted(counts.items()) if number}

    def export(self, report: PersonReport) -> dict[str, Any]:
        """The report with all content: the answer to a person's request for their data.

        It does not reveal who got a hidden copy of their emails, or whose emails they were copied
        on.
        """
        records = [asdict(record) for record in report.records]
        for record in records:
            del record["content_hash"], record["is_second_try"]
        theirs = {(each.id, each.generation) for each in report.notifications}
        receipts = [
            asdict(each.receipt)
            for ids in chunks({id for id, _ in theirs})
            for id, found in self._stores.records.receipts(ids).items()
            for each in found
            if (id, each.generation) in theirs and each.of_recipient
        ]
        person = report.person
        letters = [export_report(row, True) for row in self._letters(person)]
        for letter in letters:
            (letter["notification"] or {}).pop("bcc", None)
        return report.json_report | {
            "recipient": report.person.recipient,
            "dead_letters": letters,
            "kept_content": export_content(report.notifications, self._stores),
            "records": [record_report(replace(each, copies=())) for each in report.notifications],
            "copy_records": self._export_copies(report),
            "receipts": receipts,
            "replies": [*map(asdict, replies_among(report.notifications))],
            "scheduled": export_schedules(
                person, report.by_id.people, self._stores, self._schedules
            ),
            "ledger_records": records,
            "suppression": report.suppression and _suppression_report(report.suppression),
            "all_suppressions": [*map(asdict, report.suppressions)],
            "changes": [*map(asdict, report.history)],
            **self._people.export(person, report.by_id),
        }

    def _export_copies(self, report: PersonReport) -> list[dict[str, Any]]:
        applied: dict[str, list[AppliedReceipt]] = {}
        for ids in chunks({each.id for each in report.copies}):
            applied |= self._stores.records.receipts(ids)
        exported = []
        for record in report.copies:
            copy = next(each for each in record.copies if each.recipient_key in report.person.keys)
            receipts = [
                each.receipt
                for each in applied.get(record.id, ())
                if each.generation == record.generation and each.copy == copy
            ]
            json_report = {name: getattr(record, name) for name in _OF_COPIED_RECORD}
            json_report |= asdict(copy_status(record, copy, receipts))
            exported.append(json_report | {"receipts": [*map(asdict, receipts)]})
        return exported

    def erase(self, report: PersonReport, *, actor: str, mentions: bool = False) -> ErasureResult:
        """Erases the person. A second call changes nothing, or completes a call that raised.

        With ``mentions``, letters to others that name the person lose their content too, and cannot
        be replayed.
        """
        require_site_archive(self._stores)
        if report.searched:
            self._schedules.by_recipient.repair_all()
        person, by_id = self._people.begin_erasure(report.person, report.by_id, actor)
        theirs = {each.seq: each.id for each in report.mentions if each.theirs}
        stop_steps_about(person, self._stores)
        about = self.archive.letters_about(person.people)
        others = [each.seq for each in report.mentions if not (each.theirs or each.seq in about)]
        schedules, copies = erase_schedules(person, self._schedules)
        self._erase_suppressions(person, actor)
        # What still waits in Redis would bring the person back, so it is moved first.
        move_waiting(self._stream, self.archive)
        notifications, letters, records = self._erase_addressed(person)
        records += self._erase_in_ledger(theirs.values())
        # A URL gets no mark, but the archiver deletes a later copy that has no record.
        content = self._stores.content.remove(content_for(person, self._stores))
        counts = {
            "schedules": schedules,
            "notifications": notifications,
            "letters": letters,
            "messages": self.archive.erase(list(theirs)),
            "mentions": self.archive.erase([*about, *(others if mentions else ())]),
            "copies": copies + self.archive.erase_copies(person.keys),
            "records": records,
            "suppressions": sum(each.recipient != ERASED for each in report.suppressions),
        }
        counts |= {name: number for name, number in by_id.items() if number}
        counts |= {"content": content} if content else {}
        if report.searched:
            named = self._ledger.conceal_cancellations(person.is_in, by=actor)
            counts |= {"cancellations": named} if named else {}
        # The search must also see the changes that still wait in Redis.
        erase_history(self._stores)
        texts = self.archive.scrub(person.is_in, person.without) if report.searched else {}
        if report.searched and (mentioning := content_naming(person, self._stores)):
            texts[_CONTENT] = self._stores.content.remove(mentioning)
        counts |= {f"texts: {name}": number for name, number in texts.items()}
        self._people.finish_erasure(person, actor)
        shredded = report.searched and self.archive.vacuum()
        if any(counts.values()) or not report.erasures:
            self._record_erasure(person, actor, counts, [*theirs, *(others if mentions else ())])
        redis_file: str | None = "only notify privacy erase rewrites it"
        left = []
        if report.searched:
            for endpoint in all_endpoints(self._stores):
                self._stores.retry_copies.remove_matching(endpoint.address, person.is_in)
            redis_file = self._ledger.partitions.rewrite_append_only_files()
            naming = (e for page in self._schedules.scan() for e in page if may_name(person, e))
            left = [f"schedule {each.name} {schedule_remark(person, each)}" for each in naming]
        if others and not mentions:
            numbers = ", ".join(map(str, others[:10])) + (" and more" if len(others) > 10 else "")
            left.append(
                f"{len(others)} letters to others name them ({numbers}): --mentions erases them"
            )
        return ErasureResult(counts=counts, shredded=shredded, redis_file=redis_file, left=left)

    def _erase_suppressions(self, person: DataSubject, actor: str) -> None:
        """Erases the person's addresses from suppressions and throttle holds.

        Also forgets failures, and the history of suppressions that were lifted.
        """
        for part in person.parts:
            self._ledger.throttled.erase(part.channel, part.recipient)
        for channel, key in self._recipients(person, self._addressed(person)):
            self._suppressions.erase_by_key(channel, key, by=actor)

    def _record_erasure(
        self, person: DataSubject, actor: str, counts: Mapping[str, int], mentions: Sequence[int]
    ) -> None:
        """Adds an entry for each id and address, so that any of them finds the proof."""
        addresses = {each.proof_key for each in person.others if each.channel in ADDRESS_CHANNELS}
        others, salt = (
            sorted({*person.people, *addresses} - {person.proof_key}),
            self.archive.salt(),
        )
        note = ErasureNote(
            at=micros(site_now()),
            actor=actor,
            counts=counts,
            salt=salt,
            proofs=[proof(key, salt) for key in (person.proof_key, *others)],
            keys=person.keys,
            people=person.people,
            mentions=mentions,
        )
        self._stores.erasure_notes.add(note)
        self.archive.add_erasure(note)

    def _erase_addressed(self, person: DataSubject) -> tuple[int, int, int]:
        """Returns how many records of the archive, letters and ledger records were erased."""
        notifications = letters = records = 0
        for _ in range(_MAX_ROUNDS):
            rows, recorded = self._letters(person), self._records(person)
            if not rows and not recorded:
                return notifications, letters, records
            ids = {row.seq: row.letter.id for row in rows}
            # The ledger comes first: once the archive is erased, the ids are lost.
            found: list[NotificationRecord | DeadLetter] = [
                *recorded,
                *(row.letter for row in rows),
            ]
            runs = own_runs(person, (each.labels for each in found))
            records += self._erase_in_ledger([*(each.id for each in found), *runs])
            keys = sorted({each.recipient_key for each in recorded})
            notifications += self.archive.erase_records(keys, [each.id for each in recorded])
            letters += self.archive.erase(list(ids))
        raise StoreUnavailable("letters to this recipient keep arriving: stop sending, then retry")

    def _erase_in_ledger(self, ids: Iterable[str | None]) -> int:
        return sum(self._ledger.erase(id) for id in set(ids) if id is not None)


def _distinct(records: Iterable[NotificationRecord]) -> list[NotificationRecord]:
    return [*{(each.id, each.generation): each for each in records}.values()]


def _suppression_report(suppression: Suppression) -> dict[str, Any]:
    """Returns a suppression for the export, which calls the recipient's hash ``digest``."""
    report = asdict(suppression)
    report["digest"] = report.pop("recipient_key")
    report["causes"] = [*map(cause_report, suppression.causes)]
    return report
