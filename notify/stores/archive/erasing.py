"""Finds one person's data in the archive, erases it, and records a proof of the erasure.

The privacy commands use this to export and to erase personal data. The archive has *records*, which
say what became of each notification, and dead *letters*, which are undeliverable notifications with
their content. A *run* is one workflow sent to one person, and a *copy* is an email's cc or bcc.

The person's records are deleted. An erased letter stays as a stub for statistics: channel, reason,
provider, code, template, batch, schedule and times. The stub also keeps its identity, a hash, so
that the same letter is recognized if RabbitMQ redelivers it, and is not stored again.

Only somebody who can name the person can find the proof of their erasure. The proof is a slow hash
(scrypt) of who was erased, salted with a key of this archive: trying one phone number takes a tenth
of a second, and trying all of them would take decades.

Other terms:

- A *batch* is a bulk send from a file. A *replay* sends dead letters again, and is stored as a
  batch too.
- A *broadcast* starts runs for many people. Its own recipient is only a placeholder.
- A *callback* is a webhook to an application. One that forwards a person's SMS reply has the hash
  of their number in ``REPLY_FROM_LABEL``.
- ``PERSON_LABEL`` marks a run's messages with the hash of the person's id. ``PERSON`` is the
  channel of runs, whose recipient is that id.
- ``COPY_MARKS`` are substrings, one of which is in the JSON of every notification with a copy.
- An ``ErasureNote`` describes an erasure: its time, its author, its counts, and its proofs with
  their salt.
"""

import hashlib
import json
import re
import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import accumulate
from typing import Any, Final, TypeAlias

from sqlalchemy import (
    ColumnElement,
    Connection,
    Row,
    Select,
    Table,
    case,
    delete,
    func,
    insert,
    or_,
    select,
    union,
    update,
)
from sqlalchemy.dialects import postgresql, sqlite
from sqlalchemy.types import String

from notify.core.channels import CHANNEL_SPECS, PERSON_ID
from notify.core.directory.changes import ErasureNote
from notify.core.kinds import Kind
from notify.core.labels import ABOUT_LABEL, PERSON_LABEL, REPLY_FROM_LABEL, InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.core.time.times import instant, micros
from notify.core.workflows.broadcasts import listed_keys
from notify.core.workflows.runs import PERSON
from notify.formats.mail.content import content_of
from notify.formats.recipients import hash_recipient
from notify.stores.archive.columns import clean
from notify.stores.archive.database import Database
from notify.stores.archive.erasing_copies import (
    COPY_MARKS,
    copy_keys,
    erase_in_letters,
    erase_in_records,
    letter_without_copy,
    records_with_copy,
)
from notify.stores.archive.letters.rows import ERASED, ArchivedLetter, from_row
from notify.stores.archive.old_tables import kept_tables
from notify.stores.archive.records.rows import label_key, record_from_row
from notify.stores.archive.records.writing import (
    delete_records,
    delete_records_of_letters,
    lock_records,
)
from notify.stores.archive.schema import (
    BATCHES,
    DEAD_LETTERS,
    ERASURE_KEYS,
    ERASURES,
    LABELS,
    METADATA,
    NOTIFICATION_LABELS,
    NOTIFICATIONS,
    REPLAY_LETTERS,
)

NameTest: TypeAlias = Callable[[str], bool]
"""A predicate that says whether a text contains the person's address or id."""

_PAGE_SIZE: Final = 500
_PAGE_CHARACTERS: Final = 16_000_000
_ROWS_PER_TRANSACTION: Final = 100
_MAX_BATCHES: Final = 1000
_PROOF: Final = "proof"
_SCRYPT_COST: Final = {"n": 1 << 15, "r": 8, "p": 1, "maxmem": 1 << 26, "dklen": 32}
# The tables that ``scrub`` skips. Letters, content and labels are erased in other ways, and the
# remaining tables name nobody.
_NOT_SCRUBBED: Final = (
    "dead_letters",
    "dead_labels",
    "kept_content",
    "notification_labels",
    "usage_sums",
    "meta",
    "erasures",
    "erasure_keys",
)
# The columns of a letter that may name a person.
_TEXTS: Final = (
    *("id", "recipient", "detail", "notification", "attempts", "labels", "headers", "trace"),
)
# A stub keeps these fields, but only if they match the patterns below, because a program that
# publishes directly to RabbitMQ may have put personal data in them.
_KEPT: Final = ("channel", "priority", "provider", "template", "batch", "schedule")
_KEPT_OF_ATTEMPTS: Final = ("generation", "attempt", "at", "provider", "outcome", "reason", "ms")
_CODE: Final = re.compile(r"[A-Za-z_]{0,32}[0-9]{0,6}(?:\.[0-9]{1,3}){0,2}")
# A name needs a letter, so that a phone number does not pass as one.
_NAME: Final = re.compile(r"(?=.*[A-Za-z])[\w.\-]{1,96}")
_HASH: Final = re.compile("[0-9a-f]{32}")
_TIME: Final = re.compile(r"[0-9]{4}-[0-9T:.+Z\-]{6,40}")
# The address validator of each channel, except those that are addressed by a person's id. Almost
# any word is a valid id, including a phone number in an invalid spelling.
_ADDRESS_CHECKS: Final = {
    name: spec.recipient.problem
    for name, spec in CHANNEL_SPECS.items()
    if spec.recipient is not PERSON_ID
}
# The values that turn a letter into a stub. ``digest`` is the hash of its content, ``raw`` the body
# of an unreadable message, and ``words`` its text for searches.
_STUB: Final[Mapping[str, Any]] = {
    **dict.fromkeys(("id", "digest", "recipient", "recipient_key", "notification", "raw", "trace")),
    "words": None,
    "labels": "{}",
    "headers": "{}",
    "detail": "",
    "state": ERASED,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Mention:
    """A dead letter whose text names the person, but whose recipient hash is not theirs.

    ``theirs`` is true if the letter was nevertheless meant for the person: it is addressed to them
    in an invalid spelling or in a run's own addresses (``to``), or it is unreadable and has no
    valid recipient.
    """

    seq: int
    id: str | None
    theirs: bool


@dataclass(frozen=True, kw_only=True, slots=True)
class Erasure:
    """A past erasure. ``details`` counts what was erased in each place where data is stored."""

    at: datetime
    actor: str
    letters: int
    details: Mapping[str, Any]


@dataclass(frozen=True, kw_only=True, slots=True)
class LetterHead:
    """The hashes of everybody whom a dead letter concerns, to check them against erasures.

    ``key`` is the recipient's hash. If the letter is a callback that forwards a reply, it is the
    hash of the number that replied. ``person`` is the person of the letter's run, ``copies`` are an
    email's further addressees, and ``listed`` are the people whom a broadcast lists.
    """

    seq: int
    key: str | None
    person: str | None
    copies: tuple[str, ...]
    listed: tuple[str, ...]
    about: str | None = None
    """For a step of a sequence that goes to somebody else: the person whom it is about."""

    @property
    def keys(self) -> tuple[str, ...]:
        return (self.key, *self.copies) if self.key else self.copies


class PrivacyStore(Database):
    """Finds and erases personal data in the archive.

    Callers describe a person by ``keys``, the hashes of their addresses; by ``people``, the hashes
    of their ids; and by ``names``, a predicate that says whether a text names them. A person's
    *name* here is any of their addresses or ids.
    """

    def letters(self, keys: Sequence[str], people: Sequence[str] = ()) -> Iterator[ArchivedLetter]:
        """Yields the letters that are addressed to the person or have their replies, oldest first.

        With ``people``, it also yields the messages of their runs, whatever address those went to.
        """
        columns = DEAD_LETTERS.c
        labelled = (
            select(LABELS.c.dead_seq).where(LABELS.c.name == name, LABELS.c.value.in_(values))
            for name, values in ((PERSON_LABEL, people), (REPLY_FROM_LABEL, keys))
            if values
        )
        addressed = select(columns.seq).where(columns.recipient_key.in_(keys))
        theirs = columns.seq.in_(union(addressed, *labelled))
        rows = (
            from_row(row._asdict()) for row in self._letter_rows(select(DEAD_LETTERS).where(theirs))
        )
        return (row for row in rows if row.letter.kind is not Kind.BROADCAST)

    def letters_about(self, people: Sequence[str], until: datetime | None = None) -> list[int]:
        """Returns the numbers of the letters that are about these people, but went to others.

        These are steps of a sequence (a workflow with timed steps) that notify somebody else.
        """
        columns = DEAD_LETTERS.c
        labelled = LABELS.c.name == ABOUT_LABEL, LABELS.c.value.in_(people)
        query = select(columns.seq).where(
            columns.seq.in_(select(LABELS.c.dead_seq).where(*labelled))
        )
        query = query.where(columns.dead_at <= micros(until)) if until else query
        return [row.seq for row in self._letter_rows(query)] if people else []

    def records(self, keys: Sequence[str], people: Sequence[str] = ()) -> list[NotificationRecord]:
        """Returns the records of what was addressed to the person, oldest first.

        As with ``letters``, that includes their replies and, with ``people``, their runs' messages.
        """
        columns, listed = NOTIFICATIONS.c, NOTIFICATION_LABELS.c
        theirs: ColumnElement[bool] = columns.recipient_key.in_(keys)
        labels = [label_key(PERSON_LABEL, each) for each in people]
        if labels := labels + [label_key(REPLY_FROM_LABEL, each) for each in keys]:
            labelled = listed.label.in_(labels)
            # A replayed id has several records, but the label index has only the latest.
            latest = select(columns.id).where(columns.seq.in_(select(listed.seq).where(labelled)))
            seqs = (select(columns.seq).where(each) for each in (theirs, columns.id.in_(latest)))
            theirs = columns.seq.in_(union(*seqs))
        query = select(NOTIFICATIONS).where(theirs).order_by("created_at")
        with self.reading() as connection:
            found = map(record_from_row, connection.execute(query))
            return [each for each in found if is_record_of(each, keys, people)]

    def copied_records(self, keys: Sequence[str]) -> list[NotificationRecord]:
        """Returns the records of emails of which the person has a copy, oldest first."""
        with self.reading() as connection:
            return records_with_copy(connection, keys)

    def copied_letters(self, keys: Sequence[str], until: datetime | None = None) -> list[int]:
        """Returns the numbers of the letters with a copy to the person."""
        columns = DEAD_LETTERS.c
        query = select(columns.seq, columns.notification)
        query = query.where(columns.dead_at <= micros(until)) if until else query
        rows = self._letter_rows(query.where(or_(*map(columns.notification.contains, COPY_MARKS))))
        return [row.seq for row in rows if letter_without_copy(row.notification, keys)]

    def erase_copies(self, keys: Sequence[str], until: datetime | None = None) -> int:
        """Removes the person from the cc and bcc of letters and records.

        Returns the total number of changed letters and records.
        """
        seqs = self.copied_letters(keys, until)
        records = [e for e in self.copied_records(keys) if until is None or e.created_at <= until]
        for start in range(0, max(len(seqs), len(records)), _ROWS_PER_TRANSACTION):
            page = slice(start, start + _ROWS_PER_TRANSACTION)
            with self.writing() as connection:
                erase_in_records(connection, keys, [each.id for each in records[page]])
                erase_in_letters(connection, keys, seqs[page])
        return len(seqs) + len(records)

    def erase_copies_in_letter(self, keys: Sequence[str], seq: int, id: str | None) -> None:
        """Like ``erase_copies``, for one letter and the records of its id."""
        with self.writing() as connection:
            erase_in_records(connection, keys, [id] if id else [])
            erase_in_letters(connection, keys, [seq])

    def heads(self, after: int) -> list[LetterHead]:
        """Returns whom each letter concerns, for a page of the letters after this number.

        If ``after`` is above the archive's last number, as after a restore from a backup, the page
        begins with the first letter.
        """
        columns = DEAD_LETTERS.c
        copied = case((or_(*map(columns.notification.contains, COPY_MARKS)), columns.notification))
        query = select(columns.seq, columns.channel, columns.recipient_key, columns.labels, copied)
        with self.reading() as connection:
            last = connection.execute(select(func.max(columns.seq))).scalar() or 0
            query = query.where(columns.seq > (after if after <= last else 0))
            rows = _page_of_letters(connection, query)
            return [
                LetterHead(
                    seq=seq,
                    key=_as_hash(internal.reply_from) or key,
                    person=key if channel == PERSON else _as_hash(internal.person),
                    copies=copy_keys(values),
                    listed=listed_keys(values.get("broadcast")),
                    about=_as_hash(internal.about),
                )
                for seq, channel, key, labels, text in rows
                for values in [json.loads(text or "{}")]
                for internal in [InternalLabels(json.loads(labels))]
            ]

    def mentions(self, keys: Sequence[str], names: NameTest) -> Iterator[Mention]:
        """Yields the letters that name the person but lack their hash. This reads all letters."""
        columns = DEAD_LETTERS.c
        texts = [columns[name] for name in _TEXTS]
        for row in self._letter_rows(
            select(columns.seq, columns.channel, columns.recipient_key, columns.raw, *texts)
        ):
            if row.recipient_key in keys:
                continue
            stored = row._asdict()
            # An address in cc or bcc does not count as a mention: ``erase_copies`` removes it.
            stored["notification"] = letter_without_copy(row.notification, keys) or row.notification
            found = [_unescape(stored[name]) for name in _TEXTS if stored[name]]
            if row.raw is not None:
                found.append(_unescape(row.raw.decode("utf-8", "replace")))
            if '"mime":' in (text := stored["notification"] or ""):
                content = content_of(json.loads(text).get("mime"))
                found += (content.body, content.html, *content.files)
            if names("\n".join(found)):
                yield Mention(seq=row.seq, id=row.id, theirs=_is_theirs(row, keys, names))

    def _letter_rows(self, query: Select[Any]) -> Iterator[Row[Any]]:
        """Yields the rows of a query on letters, oldest first, one page in each transaction."""
        after = 0
        while True:
            with self.reading() as connection:
                rows = _page_of_letters(connection, query.where(DEAD_LETTERS.c.seq > after))
            if not rows:
                return
            yield from rows
            after = rows[-1].seq

    def texts(self, keys: Sequence[str], names: NameTest) -> dict[str, int]:
        """Counts by table the rows that name the person, in the tables that ``scrub`` covers.

        The records of notifications to the person are not counted.
        """
        tables = [table for table in METADATA.sorted_tables if table.name not in _NOT_SCRUBBED]
        tables += self._kept_tables()
        only = {NOTIFICATIONS: [NOTIFICATIONS.c.recipient_key.not_in(keys)]}
        found = {
            table.name: sum(1 for _ in self._rows_naming(table, names, *only.get(table, ())))
            for table in tables
        }
        return {name: number for name, number in found.items() if number}

    def files(self) -> list[str]:
        """Returns the paths of the files that recent batches were sent from."""
        query = select(BATCHES.c.source).order_by(BATCHES.c.created_at.desc()).limit(_MAX_BATCHES)
        with self.reading() as connection:
            paths = {json.loads(source).get("path") for source in connection.scalars(query)}
        return sorted(str(path) for path in paths if path not in (None, "-"))

    def erase(self, seqs: Sequence[int]) -> int:
        """Turns these letters into stubs, in short transactions, and returns their number."""
        total = 0
        for start in range(0, len(seqs), _ROWS_PER_TRANSACTION):
            with self.writing() as connection:
                total += _erase(connection, seqs[start : start + _ROWS_PER_TRANSACTION])
        return total

    def erase_records(self, keys: Sequence[str], ids: Sequence[str]) -> int:
        """Deletes the records of these ids that went to the person, and returns their number."""
        total, theirs = 0, NOTIFICATIONS.c.recipient_key.in_(keys)
        for start in range(0, len(ids), _PAGE_SIZE):
            with self.writing() as connection:
                total += delete_records(connection, ids[start : start + _PAGE_SIZE], theirs)
        return total

    def scrub(self, names: NameTest, redact: Callable[[str], str]) -> dict[str, int]:
        """Redacts the person's name in the tables that have no erasure of their own.

        Primary keys are not changed. Returns the number of changed rows by table.
        """
        changed: dict[str, int] = {}
        # Records come first: deleting one finds its receipts and callbacks by their ids, which must
        # not be redacted yet.
        for table in sorted(METADATA.sorted_tables, key=lambda each: each is not NOTIFICATIONS):
            if table.name in _NOT_SCRUBBED:
                continue
            rows = [(key, texts) for key, texts in self._rows_naming(table, names) if texts]
            for start in range(0, len(rows), _ROWS_PER_TRANSACTION):
                with self.writing() as connection:
                    for key, texts in rows[start : start + _ROWS_PER_TRANSACTION]:
                        if table is NOTIFICATIONS:
                            _unlist_record(connection, key[0], texts, names)
                        new = {name: _redact_text(text, redact) for name, text in texts.items()}
                        connection.execute(update(table).where(*_is_row(table, key)).values(new))
            changed |= {table.name: len(rows)} if rows else {}
        for table in self._kept_tables():
            if keys := [key for key, _ in self._rows_naming(table, names)]:
                with self.writing() as connection:
                    for key in keys:
                        connection.execute(delete(table).where(*_is_row(table, key)))
                changed[table.name] = len(keys)
        return changed

    def _kept_tables(self) -> list[Table]:
        """Returns the tables left by release 0.1, whose rows an erasure may simply delete."""
        with self.reading() as connection:
            return [*kept_tables(connection).values()]

    def _rows_naming(
        self, table: Table, names: NameTest, *conditions: ColumnElement[bool]
    ) -> Iterator[tuple[tuple[Any, ...], dict[str, str]]]:
        """Yields each row that names the person, as its primary key and the texts with the name.

        The texts are keyed by column, and leave out the columns of the primary key.
        """
        keys = list(table.primary_key.columns)
        texts = [each for each in table.columns if isinstance(each.type, String)]
        with self.reading() as connection:
            query = select(*keys, *texts).execution_options(yield_per=_ROWS_PER_TRANSACTION)
            for row in connection.execute(query.where(*conditions)):
                values = zip(texts, row[len(keys) :], strict=True)
                found = [(each, text) for each, text in values if text and names(_unescape(text))]
                if found:
                    changing = {each.name: text for each, text in found if not each.primary_key}
                    yield tuple(row[: len(keys)]), changing

    def record_erasure(
        self, person: str, actor: str, letters: int, details: Mapping[str, int]
    ) -> None:
        """Records an erasure. ``person`` is the text to make the proof from, and is not stored."""
        salt = self.salt()
        row = _erasure_row(micros(datetime.now(UTC)), actor, proof(person, salt), letters, details)
        with self.writing() as connection:
            connection.execute(insert(ERASURES).values(row))

    def has_erasure(self, note: ErasureNote) -> bool:
        """Whether the erasure that the note describes has been recorded."""
        same = ERASURES.c.proof == note.proofs[0], ERASURES.c.at == note.at
        with self.reading() as connection:
            return connection.execute(select(ERASURES.c.seq).where(*same)).first() is not None

    def add_erasure(self, note: ErasureNote) -> None:
        """Records an erasure whose proofs are already computed, with one row for each proof."""
        # An archive that was restored from a backup may lack the note's salt. Store it as the
        # current salt or, if the archive has made another since, under a name of its own.
        for name in (_PROOF, _PROOF + note.salt[:8]):
            if note.salt not in self.salts():
                self._add_salt(name, note.salt)
        first, *others = note.proofs
        rows = [_erasure_row(note.at, note.actor, first, note.counts["letters"], note.counts)]
        rows += [_erasure_row(note.at, note.actor, each, 0, {}) for each in others]
        with self.writing() as connection:
            connection.execute(insert(ERASURES), rows)

    def erasures(self, limit: int = 1000, *, person: str | None = None) -> list[Erasure]:
        """Returns the erasures, of everybody or of one person, newest first."""
        query = select(ERASURES).order_by(ERASURES.c.at.desc(), ERASURES.c.seq.desc()).limit(limit)
        if person is not None:
            query = query.where(
                ERASURES.c.proof.in_([proof(person, each) for each in self.salts()])
            )
        with self.reading() as connection:
            return [
                Erasure(
                    at=instant(row.at),
                    actor=row.actor,
                    letters=row.letters,
                    details=json.loads(row.details),
                )
                for row in connection.execute(query)
            ]

    def salt(self) -> str:
        """Returns the salt for new proofs, which is created on first use."""
        if not self.salts():
            self._add_salt(_PROOF, secrets.token_hex(32))
        return self.salts()[0]

    def salts(self) -> Sequence[str]:
        """Returns all salts that proofs may have been made with, beginning with the current one."""
        columns = ERASURE_KEYS.c
        query = select(columns.value).where(columns.name.startswith(_PROOF)).order_by(columns.name)
        with self.reading() as connection:
            return connection.scalars(query).all()

    def _add_salt(self, name: str, salt: str) -> None:
        dialect = postgresql if self.dialect == "postgresql" else sqlite
        new = dialect.insert(ERASURE_KEYS).values(name=name, value=salt)
        with self.writing() as connection:
            connection.execute(new.on_conflict_do_nothing())


def proof(person: str, salt: str) -> str:
    """Returns the slow, salted hash that stands for a person in the list of erasures."""
    return hashlib.scrypt(
        person.encode(errors="replace"), salt=bytes.fromhex(salt), **_SCRYPT_COST
    ).hex()


def _erasure_row(
    at: int, actor: str, proof: str, letters: int, details: Mapping[str, int]
) -> dict[str, Any]:
    text = json.dumps(dict(details), sort_keys=True)
    return {"at": at, "actor": clean(actor), "proof": proof, "letters": letters, "details": text}


def is_record_of(record: NotificationRecord, keys: Sequence[str], people: Sequence[str]) -> bool:
    """Whether the record is to or from one of ``keys``, or is a message to one of ``people``."""
    if record.kind is Kind.BROADCAST:  # Its dummy recipient could equal a person's id.
        return False
    labels = InternalLabels(record.labels)
    return record.recipient_key in keys or labels.reply_from in keys or labels.person in people


def _as_hash(label: str | None) -> str | None:
    """Returns the label's value if it is a hash. A publisher may have put anything there."""
    return _if_matching(_HASH, label)


def _is_row(table: Table, key: Sequence[Any]) -> list[ColumnElement[bool]]:
    return [column == value for column, value in zip(table.primary_key.columns, key, strict=True)]


def _page_of_letters(connection: Connection, query: Select[Any]) -> Sequence[Any]:
    """Returns the first rows of a query on letters, and fewer of them if the letters are large."""
    columns = DEAD_LETTERS.c
    query = query.order_by(columns.seq).limit(_PAGE_SIZE)
    sizes = query.with_only_columns(func.coalesce(func.length(columns.notification), 0))
    totals = accumulate(connection.scalars(sizes))
    fitting = sum(total <= _PAGE_CHARACTERS for total in totals)
    return connection.execute(query.limit(max(1, fitting))).all()


def _is_theirs(row: Row[Any], keys: Sequence[str], names: NameTest) -> bool:
    """Whether a letter that mentions the person was addressed to them.

    A letter to another valid recipient is not the person's, even if it contains their name.
    """
    if row.channel == PERSON and row.notification is not None:
        return names(json.dumps(json.loads(row.notification).get("to"), ensure_ascii=False))
    recipient = (row.recipient or "").strip()
    if any(problem(recipient) is None for problem in _ADDRESS_CHECKS.values()):
        return any(hash_recipient(channel, recipient) in keys for channel in _ADDRESS_CHECKS)
    return row.notification is None or names(recipient)


def _unescape(text: str) -> str:
    """Undoes JSON's escapes, which would hide a name that is not ASCII."""
    if "\\" not in text:
        return text
    try:
        return json.dumps(json.loads(text), ensure_ascii=False)
    except ValueError:
        return text


def _erase(connection: Connection, seqs: Sequence[int]) -> int:
    """Turns letters into stubs, and returns their number.

    A running replay locks its own rows before the letters. This uses the same order, to avoid a
    deadlock.
    """
    lock_records(connection)
    # A replay has a row for each of its letters, and ``corrections`` with any recipient or text
    # that the operator has corrected. Clear both.
    of_letters = REPLAY_LETTERS.c.dead_seq.in_(seqs)
    replays = select(REPLAY_LETTERS.c.batch).where(of_letters)
    connection.execute(update(REPLAY_LETTERS).where(of_letters).values(id=None, note=""))
    corrected = update(BATCHES).where(BATCHES.c.name.in_(replays))
    connection.execute(corrected.values(corrections=None))
    columns = DEAD_LETTERS.c
    names = [columns[name] for name in _KEPT]
    query = select(columns.seq, columns.id, columns.attempts, columns.code, *names)
    found = connection.execute(query.where(columns.seq.in_(seqs)).with_for_update()).all()
    for row in found:
        values = {name: _if_matching(_NAME, getattr(row, name)) for name in _KEPT}
        values["attempts"] = json.dumps([_strip_attempt(each) for each in json.loads(row.attempts)])
        values["code"] = _if_matching(_CODE, row.code)
        change = update(DEAD_LETTERS).where(columns.seq == row.seq)
        connection.execute(change.values({**_STUB, **values}))
    connection.execute(delete(LABELS).where(LABELS.c.dead_seq.in_(seqs)))
    delete_records_of_letters(connection, [row.id for row in found])
    return len(found)


def _unlist_record(
    connection: Connection, seq: int, texts: Mapping[str, str], names: NameTest
) -> None:
    """Makes sure that a search for the person's name does not find somebody else's record.

    ``texts`` are the record's columns that contain the name. Labels with the name are removed from
    the label index. An id cannot be changed, so a record whose id has the name is deleted.
    """
    if "id" in texts:
        delete_records(connection, [texts["id"]])
    labels, columns = json.loads(texts.get("labels", "{}")), NOTIFICATION_LABELS.c
    keys = [label_key(*label) for label in labels.items() if any(map(names, label))]
    connection.execute(
        delete(NOTIFICATION_LABELS).where(columns.seq == seq, columns.label.in_(keys))
    )


def _strip_attempt(attempt: Mapping[str, Any]) -> dict[str, Any]:
    """Returns an attempt without the provider's answer, which may quote recipient or text."""
    kept = {
        name: value
        for name in _KEPT_OF_ATTEMPTS
        if isinstance(value := attempt.get(name), int)
        or _if_matching(_NAME, value)
        or _if_matching(_TIME, value)
    }
    return kept | {"detail": "", "code": _if_matching(_CODE, attempt.get("code")) or ""}


def _if_matching(pattern: re.Pattern[str], value: Any) -> str | None:
    """Returns the value if it is a string that matches the pattern, else None."""
    return value if isinstance(value, str) and value and pattern.fullmatch(value) else None


def _redact_text(text: str, redact: Callable[[str], str]) -> str:
    """Removes the name from a text. JSON stays valid JSON in ASCII."""
    try:
        value = json.loads(text)
    except ValueError:
        return str(clean(redact(text)))
    return json.dumps(_redact_json(value, redact), separators=(",", ":"))


def _redact_json(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, str):
        return change(value)
    if isinstance(value, int | float):
        # A number may be a phone number.
        text = str(value)
        return value if (changed := change(text)) == text else changed
    if isinstance(value, dict):
        return {change(name): _redact_json(item, change) for name, item in value.items()}
    return [_redact_json(item, change) for item in value] if isinstance(value, list) else value
