"""What a replay is asked to do, and the rules for which dead letters it may send again. Pure."""

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Any, Final, Self

from notify.batches.batch import Batch
from notify.batches.old_letters import age_obstacle, may_repeat_steps
from notify.batches.store import ReplayLetter
from notify.config import Settings
from notify.core.channels import CHANNEL_SPECS
from notify.core.copies import COPIES_SENT, SOME_COPIES_SENT
from notify.core.directory.endpoints import is_probe
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.kinds import CALLBACK_PREFIX, Kind
from notify.core.labels import as_formerly_urgent
from notify.core.lifecycle.receipts import AppliedReceipt
from notify.core.lifecycle.status import (
    CLOSED_STATES,
    Progress,
    Recorded,
    StatusEvidence,
    may_have_arrived,
)
from notify.core.message import check_id
from notify.core.notification import PRIORITIES, Notification
from notify.core.outcomes import Reason
from notify.core.text.exact_json import readable_json
from notify.core.text.untrusted_json import read_json
from notify.core.time.local_time import Lateness
from notify.core.workflows.conditions import for_any_recipient
from notify.errors import InvalidNotification, UsageError
from notify.formats.recipients import hash_recipient, mask, read_recipient
from notify.formats.recipients.addressees import without_addressees
from notify.intake import prepare
from notify.providers.routing import candidates
from notify.stores.archive import ArchivedLetter, DeadLetterFilter
from notify.stores.archive.letters.dismissing import DISMISSED_REMARK
from notify.stores.archive.letters.rows import DELIVERED, OPEN, REPLAYED
from notify.stores.directory.suppressions import Suppression
from notify.stores.ledger import Cancellation, RecordSummary

OWN: Final = "own"
"""In place of a priority: each letter keeps the one that it had."""
_FINAL_STATES: Final = ("sent", *CLOSED_STATES)
_MAX_EXPIRES_IN: Final = 366 * 86_400.0
_CLOCK_TOLERANCE: Final = timedelta(seconds=5)
# These fields of a filter select a page, not letters.
_PAGING_FIELDS: Final = ("index", "limit", "offset", "after", "oldest")


class LeftOutReason(StrEnum):
    """Why a letter is not sent again, with an ``explanation`` for people.

    ``option`` is the option of ``notify dead replay`` that sends the letter anyway.
    """

    explanation: str
    option: str

    def __new__(cls, value: str, explanation: str, option: str = "") -> Self:
        member = str.__new__(cls, value)
        member._value_ = value
        member.explanation = explanation
        member.option = option
        return member

    def for_commands(self, note: str = "") -> str:
        """Returns a letter's note, or else the explanation, with the option if there is one."""
        text = note or self.explanation
        return f"{text} ({self.option})" if self.option else text

    NOT_PARSED = "not parsed", "it could not be parsed, so there is nothing to send"
    INVALID = "invalid", "the notification is invalid"
    CONFLICT = "conflict", "its id belongs to other content; publish it under a new id"
    NO_CHANNEL = "no channel", "its channel is not configured"
    NO_PROVIDER = (
        "no provider",
        "the provider does not serve its channel or its recipient",
    )
    EXPIRED = "expired", "its expires_at has passed"
    PROBE = "test", "it tested a disabled endpoint; send a new test instead"
    SUPPRESSED = "suppressed", "its recipient is suppressed, so it would be archived again"
    DELIVERED = "delivered", "it has been delivered since then"
    ON_ITS_WAY = "on its way", "it is already queued or being sent"
    UNWANTED = "unwanted", "it was cancelled (name the letter to send it anyway)"
    UNKNOWN = (
        "unknown outcome",
        "it may have arrived, so a replay could send a duplicate",
        "--unknown",
    )
    FORGOTTEN = (
        "replayed",
        "it was replayed, and the result is no longer known",
        "--unknown",
    )
    SUPERSEDED = (
        "superseded",
        "it was replayed and failed again, so it has a newer dead letter",
    )
    REUSED = "id reused", "a later notification has its id (name its number to send it anyway)"
    SAME_ID = "same id", "another dead letter in this replay has the same id"
    TAKEN = "taken", "another replay is sending it"
    TOO_OFTEN = "too often", "it has reached the maximum number of replays"
    PROVIDER_DOWN = "provider down", "its provider's circuit breaker is open"
    SCHEDULE_PAUSED = "schedule paused", "its schedule is paused (resume it first)"
    SCHEDULE_DELETED = (
        "schedule deleted",
        "its schedule was deleted (name the letter to send it anyway)",
    )
    EXCLUDED = "day excluded", "its schedule now excludes that day"
    RESCHEDULED = "moved", "its schedule was moved to later that day, which takes its place"
    READDRESSED = "other recipient", "its schedule now has another recipient, topic or tenant"
    PURGED = "purged", "it is no longer in the archive"
    CANCELLED = "cancelled", "the replay was cancelled before its turn"
    DISMISSED = "dismissed", DISMISSED_REMARK


STORED_EXPLANATIONS: Final = {
    str(LeftOutReason.UNWANTED): "it was cancelled, or its schedule no longer sends it"
}
"""These replace the explanations of results that 0.9 and earlier stored for several reasons."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayEdits:
    """Changes that a replay makes. ``recipient``, ``subject`` and ``body`` need a single letter.

    ``provider`` is tried first, for as long as it is usable. ``expires_in`` gives a notification
    that expires a new deadline, in seconds from when it is replayed. ``body`` is JSON for a webhook
    that posts ``data``; in a mail, a new body drops the HTML part. A finished email takes only a
    new recipient, who replaces everyone in its To and Cc.
    """

    provider: str = ""
    recipient: str | None = None
    subject: str | None = None
    body: str | None = None
    expires_in: float | None = None

    @property
    def corrections(self) -> dict[str, str]:
        """The edits that replace part of the letter itself, and so are personal data."""
        values = {name: getattr(self, name) for name in ("recipient", "subject", "body")}
        return {name: value for name, value in values.items() if value is not None}

    def apply(self, notification: Notification, settings: Settings, now: datetime) -> Notification:
        """The notification as it is to be sent. Raises ``InvalidNotification``."""
        changes: dict[str, Any] = dict(self.corrections)
        if changes and notification.id.startswith(CALLBACK_PREFIX):
            raise InvalidNotification(next(iter(changes)), "cannot be changed for a callback")
        if notification.mime is not None and (texts := sorted(changes.keys() - {"recipient"})):
            problem = "cannot be changed for a finished email; submit a corrected email instead"
            raise InvalidNotification(texts[0], problem)
        if "recipient" in changes:
            changes["recipient"] = read_recipient(
                notification.channel, changes["recipient"], settings.texts.default_region
            )
            before, after = (
                hash_recipient(notification.channel, each)
                for each in (notification.recipient, changes["recipient"])
            )
            if after != before:
                changes["labels"] = for_any_recipient(notification.labels)
                if notification.mime is not None:
                    changes["mime"] = without_addressees(notification.mime)
        if "body" in changes and _posts_data(notification):
            try:
                changes["data"] = read_json(changes.pop("body"))
            except ValueError:
                problem = "must be JSON, because this webhook posts data"
                raise InvalidNotification("body", problem) from None
        elif "body" in changes:
            # The other forms of the content would be sent in place of the corrected body.
            changes |= dict.fromkeys(("html", *PROVIDER_TEMPLATE_FIELDS))
        if self.expires_in is not None and notification.expires_at is not None:
            # Never sooner than it was.
            later = now + timedelta(seconds=self.expires_in)
            changes["expires_at"] = max(later, notification.expires_at)
        if notification.late:  # A replay makes up for lateness, but repeats nobody's day.
            until = Lateness.from_dict(notification.late).excused
            changes["late"] = Lateness(until, excused=until).to_dict() if until else {}
        changed = notification.evolve(**changes) if changes else notification
        return prepare(changed, settings, now) if self.corrections else changed

    def describe(
        self, before: Notification | None = None, after: Notification | None = None
    ) -> dict[str, Any]:
        """Describes the edits without personal data: a recipient is masked, and a text is reduced
        to its length. ``before`` and ``after`` are the corrected notification, if there is one."""
        shown: dict[str, Any] = {"provider": self.provider, "expires_in": self.expires_in}
        shown = {name: value for name, value in shown.items() if value}
        if before is None or after is None:
            return shown
        for name in self.corrections:
            name = "data" if name == "body" and _posts_data(before) else name
            old, new = getattr(before, name), getattr(after, name)
            show = mask if name == "recipient" else _length
            shown[name] = {"old": show(old), "new": show(new)}
        if before.html is not None and after.html is None:
            shown["html"] = {"old": _length(before.html), "new": "left out"}
        if before.provider_template is not None and after.provider_template is None:
            shown["provider_template"] = {"old": before.provider_template, "new": "left out"}
        return shown


def _posts_data(notification: Notification) -> bool:
    """Whether ``data`` is sent instead of the body, and not in addition to it."""
    return notification.data is not None and CHANNEL_SPECS[notification.channel].raw_payload


def describe_change(name: str, change: Mapping[str, Any]) -> str:
    """Formats an entry of ``ReplayEdits.describe``. Two recipients can have the same mask."""
    old, new = change.get("old"), change.get("new")
    return f"both are masked as {old}" if name == "recipient" and old == new else f"{old} -> {new}"


def _length(value: Any) -> str:
    if value is None:
        return "none"
    text = value if isinstance(value, str) else readable_json(value)
    return f"{len(text)} characters"


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayRequest:
    """Which letters are to be sent again, by whom and how.

    The field names are stored, in ``terms`` and ``fingerprint``: renaming one would strand the
    replays that are under way.
    """

    wanted: DeadLetterFilter | tuple[int, ...]
    """A filter, or the numbers of letters."""
    actor: str
    edits: ReplayEdits = field(default_factory=ReplayEdits)
    unknown: bool = False
    """Also sends letters that may have arrived."""
    cancelled: bool | None = None
    """Also sends cancelled letters. None: only if they are selected by number or by that reason."""
    priority: str | None = None
    """A priority for all letters. With None or ``OWN``, each keeps its own."""
    rate: float = 0.0
    """Letters per second; 0 for no limit."""
    at_most: int | None = None
    """Takes only this many letters, the oldest."""
    most_generations: int | None = None
    """Leaves out letters of a higher generation: they were replayed at least this often."""
    breaker_closed: bool = False
    """Leaves out letters whose provider's breaker is open when their turn comes."""
    name: str = ""
    """Generated if empty."""
    times: tuple[str, ...] = ()
    """The filter's times as typed: "6h" is another instant each time, but the same request."""

    @property
    def selection(self) -> DeadLetterFilter | tuple[int, ...]:
        """``wanted``, restricted to open letters unless the filter names a state or an id."""
        wanted = self.wanted
        if isinstance(wanted, DeadLetterFilter) and wanted.state is None and wanted.id is None:
            return replace(wanted, state="open")
        return wanted

    @property
    def fingerprint(self) -> str:
        """Equal for the same request by the same person, whenever it is made. A request with a
        name is recognised whatever its times are."""
        timeless = self
        if (self.name or self.times) and isinstance(self.wanted, DeadLetterFilter):
            wanted = replace(self.wanted, since=None, until=None)
            timeless = replace(self, wanted=wanted, times=() if self.name else self.times)
        values = asdict(timeless) | {"priority": self.priority or OWN}
        if isinstance(self.wanted, DeadLetterFilter):
            # Stored fingerprints include this former field of the filter.
            values["wanted"]["begin"] = None
            # They lack these later ones.
            for name in ("up_to", "needs_attention", "except_codes", "secrets"):
                if values["wanted"][name] is None:
                    del values["wanted"][name]
        text = json.dumps(values, sort_keys=True, default=str)
        return hashlib.sha256(text.encode()).hexdigest()

    def has_begun(self, batch: Batch) -> bool:
        """Whether a stored batch is a replay of this request. Until 0.9, no priority was normal."""
        earlier = replace(self, priority=self.priority or "normal")
        return batch.is_replay and batch.fingerprint in (self.fingerprint, earlier.fingerprint)

    @property
    def takes_cancelled(self) -> bool:
        if self.cancelled is not None:
            return self.cancelled
        return (
            not isinstance(self.wanted, DeadLetterFilter) or self.wanted.reason == Reason.CANCELLED
        )

    @property
    def terms(self) -> dict[str, Any]:
        """What is stored so that the replay can resume; no personal data."""
        names = ("unknown", "rate", "most_generations", "breaker_closed")
        edits = {"provider": self.edits.provider, "expires_in": self.edits.expires_in}
        own = {name: getattr(self, name) for name in names} | {"priority": self.priority or OWN}
        return own | {"cancelled": self.takes_cancelled, "edits": edits}

    @classmethod
    def of(cls, batch: Batch) -> Self:
        """Restores the request of a stored replay, whose letters are already fixed."""
        terms = dict(batch.source["replay"]["terms"])
        edits = ReplayEdits(**terms.pop("edits") | dict(batch.corrections or {}))
        return cls(wanted=(), actor=batch.actor, name=batch.name, edits=edits, **terms)

    def check(self, settings: Settings) -> None:
        """Raises ``UsageError`` for options with which no letter could be sent."""
        if self.priority not in (*PRIORITIES, OWN, None):
            raise UsageError(f"priority: must be one of {', '.join((*PRIORITIES, OWN))}")
        if self.edits.expires_in is not None and not 0 < self.edits.expires_in <= _MAX_EXPIRES_IN:
            raise UsageError("expires-in: must be a time of at most a year")
        if self.rate < 0:
            raise UsageError("rate: must not be negative")
        names = {each.name for own in settings.channels.values() for each in own.providers}
        if self.edits.provider and self.edits.provider not in names:
            known = ", ".join(sorted(names))
            raise UsageError(f"provider: there is no {self.edits.provider!r}; known: {known}")

    def check_count(self, letters: int) -> None:
        """Raises ``UsageError`` if a correction would apply to more than one letter."""
        if self.edits.corrections and letters > 1:
            names = " and ".join(self.edits.corrections)
            raise UsageError(f"{names} can be changed for only one dead letter, but several match")

    def describe_selection(self) -> dict[str, Any]:
        """The selection without personal data."""
        selection = self.selection
        if not isinstance(selection, DeadLetterFilter):
            return {"letters": len(selection)}
        shown: dict[str, Any] = {}
        for name, value in asdict(selection).items():
            if value in (None, ()) or name in (*_PAGING_FIELDS, "secrets"):
                continue
            if name == "recipient":
                value = mask(value)
            elif name == "text":
                value = "…"
            elif name == "labels":
                value = [f"{label}={text}" for label, text in value]
            shown[name] = value.isoformat() if isinstance(value, datetime) else value
        return shown | ({} if self.at_most is None else {"at_most": self.at_most})


@dataclass(frozen=True, kw_only=True, slots=True)
class CurrentOccurrence:
    """What the schedule says now about an occurrence that was never queued.

    That is the ``notification`` to send, the ``problem`` of rendering it, or why it is
    ``left_out``.
    """

    notification: Notification | None = None
    problem: str = ""
    left_out: LeftOutReason | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class LetterFacts:
    """Everything that the rules need to know about one dead letter."""

    row: ArchivedLetter
    notification: Notification | None = None
    """What would be sent. If it is invalid, ``problem`` says why."""
    is_lowered: bool = False
    """Whether it was urgent, and the replay's priority changes that."""
    content_hash: str = ""
    """The hash of the archived notification, before any edits."""
    problem: str = ""
    occurrence: CurrentOccurrence | None = None
    known: RecordSummary | None = None
    """The ledger's record, at the ledger's time ``now_ms``."""
    now_ms: int = 0
    progress: Progress | None = None
    record: Recorded | None = None
    """These two are what the ledger and the archive contribute to its status."""
    latest: int = 0
    """The highest generation of this use of the id in the archive."""
    generations: Sequence[ReplayLetter] = ()
    """The generations of the id that replays have taken."""
    receipts: Sequence[AppliedReceipt] = ()
    """Those of all generations of the id."""
    suppression: Suppression | None = None
    cancellation: Cancellation | None = None
    """One that covers it, unless the request takes cancelled letters."""
    configured: bool = True
    provider_accepts: bool = True
    provider_down: bool = False
    may_repeat_steps: bool = False
    """It is a run whose steps are forgotten, and that may have made a message."""
    has_later_use: bool = False
    """Whether a later use of its id has a dead letter too."""
    is_reused: bool = False
    """Whether replays have taken generations of an earlier use of its id."""

    @property
    def generation(self) -> int:
        return self.row.letter.generation

    @property
    def later(self) -> ReplayLetter | None:
        """The newest generation that a replay has taken after this letter's own."""
        later = [each for each in self.generations if (each.generation or 0) > self.generation]
        return max(later, key=lambda each: each.generation or 0, default=None)

    @property
    def lease_expired(self) -> bool:
        """Whether a worker claimed the notification and never recorded a result."""
        known = self.known
        return known is not None and known.state == "sending" and known.lease_until < self.now_ms

    @property
    def doubtful(self) -> bool:
        """Whether it may have arrived."""
        return self.may_repeat_steps or may_have_arrived(
            StatusEvidence(
                ledger=self.progress,
                record=self.record,
                letter=self.row.ending,
                receipts=self.receipts,
            )
        )

    @property
    def forgotten(self) -> bool:
        """Whether it was replayed, and nobody knows any more what became of that."""
        replayed = self.row.state == REPLAYED or self.later is not None
        return self.known is None and replayed

    @property
    def is_delivered(self) -> bool:
        known = self.known
        return self.row.state == DELIVERED or (known is not None and known.state in _FINAL_STATES)

    @property
    def on_its_way(self) -> bool:
        """Whether a worker has it, or a message for its next attempt is somewhere."""
        known = self.known
        if known is None or known.state not in ("sending", "waiting"):
            return False
        if known.generation > self.generation:
            # The exception: a replay opened the generation, but neither finished nor stored that.
            begun = known.generation == self.generation + 1 and known.attempt == 0
            return not (begun and known.state == "waiting" and self.later is None)
        if known.state == "sending":
            return not self.lease_expired
        # This letter may itself be the message for the next attempt.
        return self.row.letter.attempt <= known.attempt


@dataclass(frozen=True, kw_only=True, slots=True)
class LetterVerdict:
    """A letter is sent, or it is ``left_out`` with a ``note`` that explains why.

    ``other`` names the replay that has the letter. ``lost`` is true if this replay has taken it,
    and the ledger may have forgotten that it was published.
    """

    facts: LetterFacts
    left_out: LeftOutReason | None = None
    note: str = ""
    other: str | None = None
    lost: bool = False

    @property
    def notification(self) -> Notification:
        assert self.facts.notification is not None
        return self.facts.notification


def read_letter(
    row: ArchivedLetter,
    request: ReplayRequest,
    settings: Settings,
    now: datetime,
    occurrence: CurrentOccurrence | None = None,
) -> LetterFacts:
    """The facts that need no server: parses the letter and applies the edits.

    An ``occurrence`` takes the place of the archived notification.
    """
    row, content = _with_channel(row), occurrence.notification if occurrence else None
    letter = row.letter.evolve(notification=content.to_dict()) if content else row.letter
    configured = letter.channel in settings.channels
    if letter.notification is None or letter.id is None or not configured:
        return LetterFacts(row=row, configured=configured)
    if occurrence and not content:
        return LetterFacts(row=row, occurrence=occurrence, problem=occurrence.problem)
    try:
        archived = Notification.from_dict(letter.notification)
        if letter.reason == Reason.INVALID and letter.first_queued is None:
            # No worker has accepted the message, or it would have that time. A publisher must not
            # get a reserved id through by way of a replay.
            check_id(archived.id)
        changed = request.edits.apply(archived, settings, now)
        if any(each.get("code") in (COPIES_SENT, SOME_COPIES_SENT) for each in letter.attempts):
            changed = changed.evolve(cc=(), bcc=())
        was_urgent = changed.is_urgent
        if request.priority and request.priority != OWN:
            changed = _with_priority(changed, request.priority)
    except InvalidNotification as error:
        return LetterFacts(row=row, problem=str(error))
    if obstacle := age_obstacle(letter, settings, now):
        return LetterFacts(row=row, problem=obstacle)
    provider = request.edits.provider
    found = candidates(settings.channel(changed.channel).providers, changed, provider)
    accepts = not provider or any(each.name == provider for each in found)
    content_hash = archived.content_hash
    if (
        (content or archived.channel == "email" or archived.kind is Kind.BROADCAST)
        and letter.first_queued
        and letter.content_hash
    ):
        # An erasure may have removed a copy or a listed person. The ledger has the former hash.
        content_hash = letter.content_hash
    return LetterFacts(
        row=row,
        notification=changed,
        is_lowered=was_urgent and not changed.is_urgent,
        occurrence=occurrence,
        content_hash=content_hash,
        provider_accepts=accepts,
        may_repeat_steps=may_repeat_steps(letter, settings, now),
    )


def _with_channel(row: ArchivedLetter) -> ArchivedLetter:
    """Releases up to 0.6 stored no channel for one of Notify's own messages that they refused."""
    letter, channel = row.letter, (row.letter.notification or {}).get("channel")
    if letter.channel is None and letter.reason == Reason.INVALID and isinstance(channel, str):
        return replace(row, letter=letter.evolve(channel=channel))
    return row


def _with_priority(notification: Notification, priority: str) -> Notification:
    """A replay's priority replaces both the queue and the urgency, whatever a broadcast's size.

    What was urgent stays secret.
    """
    if notification.is_urgent and priority != "urgent":
        notification = notification.evolve(labels=as_formerly_urgent(notification.labels))
    if notification.via and notification.origin.urgent:
        via = replace(notification.origin, urgent=False).to_dict()
        return notification.evolve(priority=priority, via=via)
    is_same = notification.priority == priority
    return notification if is_same else notification.evolve(priority=priority)


def decide_replay(
    facts: LetterFacts, request: ReplayRequest, now: datetime, replay: str
) -> LetterVerdict:
    """Decides whether the replay of this name sends a letter, and explains it if not."""
    left_out = _reason_to_leave_out(facts, request, now)
    if left_out is None:
        return LetterVerdict(facts=facts)
    other, note = facts.later.batch if facts.later else None, left_out.explanation
    if left_out is LeftOutReason.TAKEN and other == replay:
        return LetterVerdict(
            facts=facts, left_out=LeftOutReason.SAME_ID, note=LeftOutReason.SAME_ID.explanation
        )
    if left_out is LeftOutReason.SUPPRESSED and facts.suppression is not None:
        failure = facts.suppression.failure
        note = f"it would be archived again as {failure.reason} ({failure.detail})"
    elif left_out is LeftOutReason.UNWANTED and facts.row.letter.reason != Reason.CANCELLED:
        note = f"{facts.cancellation}; to send it anyway: notify dead replay {facts.row.seq}"
    elif left_out is LeftOutReason.UNKNOWN and facts.may_repeat_steps:
        note = "it is older than send.retention, so it would repeat its messages"
    elif left_out is LeftOutReason.INVALID:
        note = f"{note}: {facts.problem}"
    elif other:
        note = f"{note}, {other}" if left_out is LeftOutReason.TAKEN else f"{note}, by {other}"
    return LetterVerdict(facts=facts, left_out=left_out, note=note, other=other)


def _reason_to_leave_out(
    facts: LetterFacts, request: ReplayRequest, now: datetime
) -> LeftOutReason | None:
    """The first rule that keeps the letter from being sent; None if there is none."""
    letter = facts.row.letter
    if letter.id is None or letter.notification is None:
        return LeftOutReason.NOT_PARSED
    if not facts.configured:
        return LeftOutReason.NO_CHANNEL
    if facts.notification is None and facts.occurrence:
        if facts.is_delivered:
            return LeftOutReason.DELIVERED
        return facts.occurrence.left_out or LeftOutReason.INVALID
    if facts.notification is None:
        return LeftOutReason.INVALID
    if is_probe(facts.notification):
        return LeftOutReason.PROBE
    return (
        _why_overtaken(facts, request)
        or _why_not_asked_for(facts, request)
        or _why_futile(facts, facts.notification, request, now)
    )


def _why_overtaken(facts: LetterFacts, request: ReplayRequest) -> LeftOutReason | None:
    """The rules about what else has happened under the letter's id."""
    known, later = facts.known, facts.later
    is_named = not isinstance(request.wanted, DeadLetterFilter)
    if facts.has_later_use and facts.row.state != OPEN and not is_named:
        return LeftOutReason.REUSED
    other_content = known is not None and facts.content_hash not in known.hashes
    if facts.row.letter.reason == Reason.CONFLICT or (
        known is not None and other_content and known.generation <= facts.generation
    ):
        return LeftOutReason.CONFLICT
    if later is not None and later.result is None:
        return LeftOutReason.TAKEN
    if facts.is_delivered:
        return LeftOutReason.DELIVERED
    if facts.on_its_way:
        return LeftOutReason.ON_ITS_WAY
    died = known is not None and known.state in ("dead", "unknown")
    if facts.latest > facts.generation or (
        known is not None and died and known.generation > facts.generation
    ):
        return LeftOutReason.SUPERSEDED
    return None


def _why_not_asked_for(facts: LetterFacts, request: ReplayRequest) -> LeftOutReason | None:
    """The rules for cancelled and doubtful letters, which a request must expressly include."""
    was_cancelled = facts.row.letter.reason == Reason.CANCELLED
    if facts.cancellation or (was_cancelled and not request.takes_cancelled):
        return LeftOutReason.UNWANTED
    if facts.forgotten and not request.unknown:
        return LeftOutReason.FORGOTTEN
    if facts.doubtful and not request.unknown:
        return LeftOutReason.UNKNOWN
    return None


def _why_futile(
    facts: LetterFacts, notification: Notification, request: ReplayRequest, now: datetime
) -> LeftOutReason | None:
    """The rules for letters that would probably fail again."""
    if notification.expired(now):
        return LeftOutReason.EXPIRED
    if facts.suppression is not None:
        return LeftOutReason.SUPPRESSED
    if not facts.provider_accepts:
        return LeftOutReason.NO_PROVIDER
    if request.most_generations is not None and facts.generation > request.most_generations:
        return LeftOutReason.TOO_OFTEN
    return LeftOutReason.PROVIDER_DOWN if facts.provider_down else None


def decide_taken(
    facts: LetterFacts, request: ReplayRequest, *, is_remembered: bool
) -> LetterVerdict:
    """Decides about a letter that an earlier run of the replay has taken.

    It is sent, unless that could repeat it. ``ledger_would_remember`` gives ``is_remembered``.
    """
    lost = facts.known is None and not is_remembered
    if request.unknown or not (lost or facts.may_repeat_steps):
        return LetterVerdict(facts=facts, lost=lost)
    left_out = LeftOutReason.FORGOTTEN if lost else LeftOutReason.UNKNOWN
    return LetterVerdict(facts=facts, left_out=left_out, note=left_out.explanation, lost=lost)


def ledger_would_remember(
    taken: ReplayLetter, *, intact_since: datetime | None, retention: float, now: datetime
) -> bool:
    """Whether the ledger would still have a record if the taken generation had been opened."""
    if taken.at is None or intact_since is None:
        return False
    kept = now - taken.at < timedelta(seconds=retention)
    return kept and taken.at - _CLOCK_TOLERANCE > intact_since
