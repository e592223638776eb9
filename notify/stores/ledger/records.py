"""The values that the ledger stores about a notification, and their parsers.

The ledger is the state of every notification in Redis. An unfinished notification's record is a
hash, which shrinks to one string when the notification is sent; the module ``scripts`` describes
both forms. The functions here turn the Lua scripts' replies into a ``LedgerEntry``, or into the
smaller ``RecordSummary``.

A *generation* is the number of a send under one id. It starts at 1, and rises when the notification
is sent again, as when an operator replays a dead letter. Each generation numbers its own attempts.
"""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, fields
from datetime import datetime, timedelta
from typing import Any, Final, Literal, Self

from notify.core.kinds import kind_from_labels
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import Progress
from notify.core.outcomes import Reason
from notify.core.storage.stored_values import from_known_fields
from notify.core.time.times import EPOCH, instant_from_ms
from notify.stores.ledger.partitions import Partitions
from notify.stores.ledger.scripts import CLOSED, SUMMARIES, RecordField
from notify.stores.redis.commands import Command

# A script blocks the server while it runs, and this many records take about a millisecond.
_RECORDS_PER_SCRIPT: Final = 200


@dataclass(frozen=True, kw_only=True, slots=True)
class NextStep:
    """The step that follows an attempt: a wait in a delay queue, or a dead letter (giving up)."""

    do: Literal["delay", "dead"]
    seconds: int = 0
    reason: str = ""
    detail: str = ""
    provider: str = ""
    """The provider to retry with after an unknown outcome. An outcome is unknown if the provider
    may have accepted the message, and only that provider can recognize the duplicate.
    """
    # Despite its name, this counts all attempts that used up no retry, such as mere waits.
    rate_limited: int = 0
    refusals: int = 0
    """How many of the latest attempts in a row have met a rate limit. This and ``rate_limited`` are
    passed on in the retry's ``Envelope``, the state that travels with a queued message.
    """
    held: int = 0
    """The seconds of waiting that do not count against the time allowed for retries. This becomes
    ``Envelope.deferred``, but keeps its own name, which is stored and shown by ``--json``.
    """

    @property
    def state(self) -> str:
        """The state of a record that has this next step."""
        if self.reason == Reason.UNKNOWN_OUTCOME:
            return "unknown"
        return "waiting" if self.do == "delay" else "dead"

    def to_json(self) -> str:
        return json.dumps({k: v for k, v in asdict(self).items() if v}, ensure_ascii=False)

    @classmethod
    def from_json(cls, text: str) -> Self:
        values = json.loads(text)
        if "rung" in values:  # release 0.1 stored ``seconds`` under this name
            values.setdefault("seconds", values["rung"])
        return from_known_fields(cls, values)


@dataclass(frozen=True, kw_only=True, slots=True)
class HistoryEntry:
    """An entry in a record's history: a failed attempt, or an event in the progress of a workflow.

    ``at`` is its time in ISO 8601, and ``ms`` its duration in milliseconds.
    """

    generation: int
    attempt: int
    at: str
    provider: str
    outcome: str
    reason: str = ""
    detail: str = ""
    code: str = ""
    ms: int = 0
    answer: str = ""
    """The start of the provider's response, escaped and redacted."""
    event_fields: Mapping[str, Any] = field(default_factory=dict)
    """Further keys for the entry's JSON: the details of an event, or a failure's ``cause``."""

    def to_json(self) -> str:
        values = {name: getattr(self, name) for name in _ATTEMPT_FIELDS}
        if not self.answer:
            del values["answer"]
        values.update(values.pop("event_fields"))
        return _encode(values)


_ATTEMPT_FIELDS: Final = tuple(each.name for each in fields(HistoryEntry))
_encode: Final = json.JSONEncoder(ensure_ascii=False).encode


@dataclass(frozen=True, kw_only=True, slots=True)
class LedgerEntry:
    """Everything the ledger knows of one notification.

    ``state`` is "sending", "waiting" (for its next attempt), "dead" (given up) or "unknown" (given
    up, but a provider may have accepted it). For a finished record it is "sent", "routed" (it has
    created other notifications), "skipped" or "cancelled". ``lease_until`` is when a worker's
    claim, its exclusive right to send, ends. ``step`` is what follows the latest attempt,
    ``attempts`` is the history, and ``queue`` is "CHANNEL.PRIORITY".
    """

    id: str
    state: str
    generation: int
    attempt: int
    content_hash: str
    changed_at: datetime
    created_at: datetime | None = None
    first_queued: str = ""
    queue: str = ""
    unpublished: bool = False
    """Whether RabbitMQ has yet to confirm the retry or dead letter that ``step`` describes."""
    is_second_try: bool = False
    """Whether this generation sends an undelivered message again through another provider. The
    ledger forgets this once the notification is sent."""
    ended_by_recovery: bool = False
    """Whether ``notify recover``, the command that repairs the stores after a loss of data, has
    written the state, and no worker has made a claim since.
    """
    repeated_at: datetime | None = None
    """When the API last accepted a repeated request for a notification that RabbitMQ had lost."""
    lease_until: datetime | None = None
    step: NextStep | None = None
    provider: str = ""
    provider_id: str = ""
    attempts: tuple[dict[str, Any], ...] = ()
    tags: str = ""
    """The hashes of an unsent notification's template and labels, by which it can be searched."""
    details: Mapping[str, Any] = field(default_factory=dict)
    """The masked ``recipient``, the ``template`` and the ``labels`` of an unsent notification."""

    @property
    def is_lost(self) -> bool:
        """Whether the queued message was lost, so that repeating the request would send it."""
        return self.step is not None and self.step.reason == Reason.LOST

    @property
    def awaits_content(self) -> bool:
        """Whether the content was lost with a queue, so that a repeated request must supply it.

        The repeat would then be sent, or would replace a lost dead letter.
        """
        # ``notify recover`` has no content, so it leaves a missing dead letter unpublished.
        return self.is_lost or (self.ended_by_recovery and self.unpublished)

    @property
    def next_attempt_at(self) -> datetime | None:
        """When the delay of a waiting record ends."""
        return self.changed_at + timedelta(seconds=self.step.seconds) if self.step else None

    @property
    def progress(self) -> Progress:
        """The record as a ``Progress``, from which the status that users see is derived."""
        reason = self.step.reason if self.step and self.step.do == "dead" else ""
        is_replayed = self.state == "waiting" and self.step is None  # no attempt since the replay
        # A worker that gives up its claim sets the end of the lease to zero, which is ``EPOCH``.
        is_released = self.state == "sending" and self.lease_until == EPOCH  # nothing was sent
        if self.state in ("dead", "unknown"):
            state = State.FAILED
        elif is_replayed or is_released:
            state = State.QUEUED
        else:
            state = State(self.state)
        channel = self.queue.partition(".")[0]
        return Progress(
            state=state,
            generation=self.generation,
            first_queued=datetime.fromisoformat(self.first_queued) if self.first_queued else None,
            reason=reason,
            attempts=self.attempts,
            kind=kind_from_labels(self.id, channel, self.details.get("labels") or {}),
        )


def read_attempt(stored: dict[str, Any]) -> dict[str, Any]:
    """Adds the ISO time to an attempt from a Lua script, because scripts cannot format times."""
    if "at_ms" in stored:
        stored["at"] = instant_from_ms(stored.pop("at_ms")).isoformat()
    return stored


# The script ``READ`` replies with a record's form, and then its contents: "none" alone, "hash" with
# the fields and values, or "string" with the text of a finished record. That text has these parts,
# of which empty ones at the end may be missing:
#
#     v1|generation|attempt|content hash|time|provider|provider's id|earlier hashes|tags
#
# If the notification has ended without a send, the provider is replaced by ``CLOSED`` and the
# state, as in "=routed". For a run (one workflow sent to one person), the provider's id is replaced
# by the suffixes of its messages' ids.


def _final_state(provider: str) -> str:
    """Returns a finished record's state, which replaces the provider's name unless it was sent."""
    return provider.removeprefix(CLOSED) if provider.startswith(CLOSED) else "sent"


def read_run_messages(id: str, reply: Sequence[str]) -> list[str]:
    """Reads the ids of a finished run's messages from the reply of the script ``READ``."""
    parts = reply[1].split("|") if reply[0] == "string" else ()
    if not parts or _final_state(parts[5]) == "sent":
        return []
    return [f"{id}:{suffix}" for suffix in parts[6].split(",") if suffix]


def read_identity(reply: Sequence[str]) -> tuple[str, str]:
    """Returns a record's ``EARLIER_HASHES`` and ``TAGS`` from the reply of the script ``READ``.

    The first are the hashes besides the content hash that identify a duplicate, such as that of the
    request. The tags are short hashes of the template and the labels.
    """
    form, *values = reply
    if form == "string":
        hashes, tags, *_ = *values[0].split("|")[7:], "", ""
        return hashes, tags
    stored = dict(zip(values[::2], values[1::2], strict=True))
    return stored.get(RecordField.EARLIER_HASHES, ""), stored.get(RecordField.TAGS, "")


def read_record(id: str, reply: Sequence[str]) -> LedgerEntry | None:
    """Reads the reply of the script ``READ``."""
    form, *values = reply
    if form == "none":
        return None
    if form == "string":
        _, generation, attempt, content_hash, ms, provider, provider_id = values[0].split("|")[:7]
        state = _final_state(provider)
        return LedgerEntry(
            id=id,
            state=state,
            generation=int(generation),
            attempt=int(attempt),
            content_hash=content_hash,
            changed_at=instant_from_ms(ms),
            provider=provider if state == "sent" else "",
            provider_id=provider_id if state == "sent" else "",
        )

    stored = dict(zip(values[::2], values[1::2], strict=True))
    length = int(stored.get(RecordField.HISTORY_LENGTH, 0))
    history = [json.loads(stored[f"{RecordField.HISTORY}{n + 1}"]) for n in range(length)]
    lease_until, step = stored.get(RecordField.LEASE_UNTIL), stored.get(RecordField.NEXT_STEP)
    return LedgerEntry(
        id=id,
        state=stored[RecordField.STATE],
        generation=int(stored[RecordField.GENERATION]),
        attempt=int(stored[RecordField.ATTEMPT]),
        content_hash=stored[RecordField.CONTENT_HASH],
        changed_at=instant_from_ms(stored[RecordField.CHANGED_AT]),
        created_at=instant_from_ms(stored[RecordField.CREATED_AT]),
        first_queued=stored.get(RecordField.FIRST_QUEUED, ""),
        queue=stored.get(RecordField.QUEUE, ""),
        unpublished=RecordField.UNPUBLISHED in stored,
        is_second_try=stored.get(RecordField.SECOND_TRY) == stored[RecordField.GENERATION],
        ended_by_recovery=RecordField.RECOVERED in stored and RecordField.OWNER not in stored,
        repeated_at=instant_from_ms(at) if (at := stored.get(RecordField.REPEATED_AT)) else None,
        lease_until=None if lease_until is None else instant_from_ms(lease_until),
        step=None if step is None else NextStep.from_json(step),
        provider=stored.get(RecordField.PROVIDER, ""),
        attempts=tuple(map(read_attempt, history)),
        tags=stored.get(RecordField.TAGS, ""),
        details=json.loads(stored.get(RecordField.DETAILS, "{}")),
    )


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordSummary:
    """The part of a record that decides whether a notification may be replayed.

    ``lease_until`` is when a worker's claim ends, in milliseconds of the Redis server's clock.
    ``hashes`` has the hash of the present content first. The other hashes that identify a duplicate
    follow, such as those from before a replay edited the content.
    """

    state: str
    generation: int
    attempt: int = 0
    lease_until: int = 0
    hashes: tuple[str, ...] = ()


class SummaryReads:
    """Builds the calls of the script ``SUMMARIES`` for any number of ids, in pages by partition.

    Execute ``commands``, and then read ``replies``.
    """

    def __init__(self, partitions: Partitions, ids: Iterable[str]) -> None:
        self._ids: list[str] = []
        self.commands: list[Command[list[Any]]] = []
        for partition, own in partitions.group(ids).items():
            self._ids += own
            for start in range(0, len(own), _RECORDS_PER_SCRIPT):
                keys = [*map(partition.key, own[start : start + _RECORDS_PER_SCRIPT])]
                self.commands.append(partition.own(SUMMARIES.command(keys)))

    def replies(self) -> Iterator[tuple[str, Sequence[Any]]]:
        """Yields each id with its part of the replies."""
        return zip(self._ids, (part for each in self.commands for part in each.reply), strict=True)


def read_summary(reply: Sequence[Any]) -> RecordSummary:
    """Parses the reply of the script ``SUMMARIES`` for a record that exists."""
    # A finished record comes as the word "sent", whatever its real state, and its text. Any other
    # comes as six fields of its hash.
    if reply[0] == "sent":
        parts = reply[1].split("|")
        generation, attempt, content_hash = parts[1:4]
        state, lease_until = _final_state(parts[5]), 0
        earlier = parts[7] if len(parts) > 7 else ""
    else:
        state, generation, attempt, content_hash, lease_until, earlier = reply
    return RecordSummary(
        state=state,
        generation=int(generation),
        attempt=int(attempt),
        lease_until=int(lease_until or 0),
        hashes=(content_hash, *filter(None, (earlier or "").split(","))),
    )
