"""The history of a notification as a list of events, for the command line and the console. Pure.

Attempts and dead letters may come from any publisher, so their fields may be malformed.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from heapq import merge
from typing import Any, Final, Literal

from notify.core.copies import SEPARATE
from notify.core.family import parent_kind
from notify.core.kinds import PARENT_KINDS
from notify.core.lifecycle.callbacks import RESULT_EVENTS
from notify.core.lifecycle.receipts import CLICKED, ReceiptState
from notify.core.lifecycle.record import State
from notify.core.lifecycle.second_tries import SECOND
from notify.core.lifecycle.status import DEAD_STATES
from notify.core.outcomes import Reason
from notify.core.time.times import read_time, utc
from notify.core.workflows.runs import EVENT, ROUTER, HistoryKind, left_its_digest
from notify.lookup.replies import ReplyList
from notify.lookup.story import RunEvent, Story
from notify.lookup.waits import WaitReason
from notify.providers.explanations import explain

Tone = Literal["", "info", "good", "warn", "bad"]

_OUTCOMES: Final = {
    "sent": "was accepted",
    "temporary": "failed temporarily",
    "permanent": "was refused",
    "unknown": "got no response",
}
_REPLAYS: Final = {
    "published": "sent again by {}",
    "publishing": "replay by {} has not finished",
    "failed": "replay by {} failed",
    "waiting": "replay by {} has not reached it yet",
    "left out": "replay by {} skipped it",
}
_RECEIPT_TONES: Final[Mapping[str, Tone]] = {
    CLICKED: "good",
    ReceiptState.DELIVERED: "good",
    ReceiptState.UNDELIVERED: "bad",
}
_STATE_TONES: Final[Mapping[State | None, Tone]] = {
    State.DELIVERED: "good",
    State.SENT: "info",
    State.UNDELIVERED: "bad",
    State.FAILED: "bad",
    State.UNKNOWN: "warn",
    State.WAITING: "warn",
}
_TIME_WIDTH: Final = len("2027-03-01 08:00:00 UTC")


@dataclass(frozen=True, kw_only=True, slots=True)
class Event:
    """One entry of a timeline. The texts start in lower case and have no full stop."""

    at: datetime | None
    title: str
    details: tuple[str, ...] = ()
    tone: Tone = ""
    response: str = ""
    """The start of the provider's response."""
    letter: int | None = None
    """The number of the dead letter that it refers to."""
    callback: str | None = None
    """The id of the callback that it refers to, which is a notification of its own."""
    notification: str | None = None
    """The id of the run, message, digest or item that it refers to."""


def timeline(story: Story, replies: ReplyList | None = None) -> list[Event]:
    """Lists the events generation by generation. Clocks differ, so they are not sorted by time."""
    if story.state is None:
        return []
    generations = {story.generation, *(each.generation for each in story.records)}
    generations |= {each["generation"] for each in story.letters}
    events, second_try = [_beginning(story)], story.has_second_try
    for generation in sorted({*generations, SECOND} if second_try else generations):
        if second_try and generation == SECOND:
            title = f"second try, because {story.records[0].provider} did not deliver it"
            events.append(Event(at=None, title=title, tone="info"))
        events += _generation(story, generation)
    return [*events, *(_replies(replies) if replies else ()), *_present(story)]


def letter_timeline(letter: Mapping[str, Any]) -> list[Event]:
    """Lists the events that a result of ``letter_history`` has. It needs no id and no ledger."""
    accepted = Event(at=read_time(letter["first_queued"]), title="accepted")
    attempts = _attempts(letter["attempts"], letter["holds"])
    return [
        *([accepted] if accepted.at else []),
        *(attempts or [Event(at=None, title="no attempt is known")]),
        *_ending(letter),
        *_aftermath(letter),
    ]


def timeline_lines(events: Iterable[Event]) -> Iterator[str]:
    """Formats events as indented lines of text."""
    for event in events:
        at = f"{utc(event.at)} UTC" if event.at else ""
        link = f" (notify status {event.callback})" if event.callback else ""
        yield f"  {at:{_TIME_WIDTH}}  {event.title}{link}"
        yield from (f"      {detail}" for detail in event.details)
        if event.response:
            yield f"      response: {event.response}"


def join_lines(lines: Iterable[str]) -> str:
    """Indents line breaks within the lines, so that no foreign text can pass for a line of ours."""
    return "\n".join(line.replace("\n", "\n        ") for line in lines)


def next_attempt_at(story: Story) -> datetime | None:
    """Returns when the retry of a waiting notification is due."""
    return story.ledger.next_attempt_at if story.ledger and story.state is State.WAITING else None


def _beginning(story: Story) -> Event:
    if story.scheduled and not story.ledger:
        details = _texts(story.scheduled["problem"])
        return Event(at=story.scheduled["at"], title="scheduled time", details=details)
    times = (
        story.admission and story.admission.at,
        story.records and story.records[0].created_at,
        story.record and story.record.created_at,
        story.ledger and story.ledger.first_queued,
        story.letters and story.letters[0]["first_queued"],
        story.throttle_delay and story.throttle_delay.first_queued,
    )
    kind = parent_kind(story.kind, story.details.labels)
    title = f"produced by the {kind} {story.parent}" if kind and story.parent else "accepted"
    at = read_time(next(filter(None, times), None))
    return Event(at=at, title=title, notification=story.parent)


def _generation(story: Story, generation: int) -> Iterator[Event]:
    letters = [each for each in story.letters if each["generation"] == generation]
    own = [each for each in letters if each["reason"] != Reason.CONFLICT]
    # A letter without a record is the only source of its attempts.
    attempts = story.attempts or (own[-1]["attempts"] if own and not story.run else ())
    failures = _attempts(
        [each for each in attempts if each["generation"] == generation],
        _quiet_waits(story, generation),
    )
    # An evaluation starts before its events, but the one that ends the run is told after them.
    last = [failures.pop()] if failures and story.state in (*DEAD_STATES, State.SKIPPED) else []
    steps = (_run_event(each) for each in story.run if each.generation == generation)
    yield from merge(steps, failures, key=_order)
    yield from last

    for letter in own:
        yield from _ending(letter)
    if not own and generation == story.generation:
        yield from _ending_without_letter(story)
    yield from _callbacks(story, generation, *DEAD_STATES)

    yield from _acceptance(story, generation)
    yield from _callbacks(story, generation, State.SENT)
    yield from _receipts(story, generation)
    yield from _callbacks(story, generation, State.DELIVERED, State.UNDELIVERED, *RESULT_EVENTS)
    yield from _callbacks(story, generation, CLICKED)

    for letter in letters:
        if letter not in own:
            title = "another notification with this id and other content was refused"
            at, number = read_time(letter["dead_at"]), letter["seq"]
            yield Event(at=at, title=f"{title}: dead letter {number}", tone="warn", letter=number)
        yield from _aftermath(letter)


def _order(event: Event) -> float:
    return event.at.timestamp() if event.at else 0


def _quiet_waits(story: Story, generation: int) -> list[Mapping[str, Any]]:
    """The times at which quiet hours have held a message. A run has them in its own timeline."""
    history = () if story.run else story.history
    return [each for each in history if each.get("generation") == generation]


def _attempts(
    attempts: Sequence[Mapping[str, Any]], waits: Sequence[Mapping[str, Any]]
) -> list[Event]:
    """Merges attempts and waits into one list of events.

    The ledger counts each look at a held message as an attempt, so those are numbered anew.
    """
    if waits:
        attempts = [{**each, "attempt": number} for number, each in enumerate(attempts, 1)]
    held = (Event(at=read_time(each.get("at")), title=str(each.get("detail"))) for each in waits)
    return [*merge(held, map(_attempt, attempts), key=_order)]


def _run_event(event: RunEvent) -> Event:
    title = event.text
    if event.kind == HistoryKind.MESSAGE:
        title = f"{event.channel} {event.id}: {title}"
    elif event.id and event.id not in title:
        title = f"{title}: {event.id}"
    tone = _STATE_TONES.get(event.state, "")
    return Event(
        at=event.at,
        title=title,
        details=_texts(event.dead_letter and f"it is dead letter {event.dead_letter}"),
        tone=tone,
        letter=event.dead_letter,
        notification=None if event.reason == Reason.CONFLICT else event.id,
    )


def _attempt(attempt: Mapping[str, Any]) -> Event:
    outcome, provider = str(attempt["outcome"]), attempt["provider"]
    if outcome == "skipped":
        return Event(at=read_time(attempt["at"]), title=f"skipped: {attempt['detail']}")
    if outcome == "interrupted":
        return Event(at=read_time(attempt["at"]), title=attempt["means"], tone="warn")
    if outcome == EVENT:  # in the dead letter of a run
        message = f" {attempt['code']}" if attempt["reason"] == HistoryKind.MESSAGE else ""
        return Event(at=read_time(attempt["at"]), title=f"{attempt['detail']}{message}")
    if outcome == "permanent" and not provider:  # cancelled, suppressed or expired
        title = f"attempt {attempt['attempt']} was not made"
    else:
        via = _through(provider)
        took = f" after {attempt['ms']} ms" if attempt["ms"] else ""
        title = f"attempt {attempt['attempt']}{via} {_OUTCOMES.get(outcome, 'failed')}{took}"
    details = _texts(
        attempt["means"] and f"{attempt['means']} ({attempt['reason']})",
        _code(attempt["code"], attempt["code_means"]),
        _code(attempt["enhanced"], attempt["enhanced_means"]),
        attempt["detail"] != attempt["code_means"]
        and not attempt["means"].endswith(f": {attempt['detail']}")
        and attempt["detail"],
    )
    return Event(
        at=read_time(attempt["at"]),
        title=title,
        details=details,
        tone="bad" if outcome == "permanent" else "warn",
        response=str(attempt["answer"] or ""),
    )


def _ending(letter: Mapping[str, Any]) -> Iterator[Event]:
    attempts, reason = letter["attempts"], letter["reason"]
    # What the last attempt has said is not repeated.
    said = attempts[-1] if attempts else {}
    details = _texts(
        said.get("reason") != reason and letter["means"],
        said.get("detail") != letter["detail"] and letter["detail"],
        *map(_broker_death, letter["broker"]),
    )
    yield _given_up(read_time(letter["dead_at"]), reason, details)
    times = f", seen {letter['count']} times" if letter["count"] > 1 else ""
    title = f"archived as dead letter {letter['seq']}{times}"
    yield Event(at=read_time(letter["archived_at"]), title=title, letter=letter["seq"])


def _ending_without_letter(story: Story) -> Iterator[Event]:
    """Yields the final event of a notification that was given up, but has no archived dead letter.

    The letter is on its way to the archive, or the notification ended before any queue.
    """
    ledger, record = story.ledger, story.record
    if story.state not in DEAD_STATES or story.cancellation or left_its_digest(story.history):
        return
    if ledger and ledger.step and ledger.step.do == "dead":
        step = ledger.step
        yield _given_up(ledger.changed_at, step.reason, _texts(step.detail))
    elif record and record.reason and record.state in DEAD_STATES:
        yield _given_up(record.changed_at, record.reason, _texts(story.cause))


def _given_up(at: datetime | None, reason: str, details: tuple[str, ...]) -> Event:
    if reason == Reason.CANCELLED:
        return Event(at=at, title="cancelled", details=details, tone="warn")
    return Event(at=at, title=f"given up ({reason})", details=details, tone="bad")


def _broker_death(death: Mapping[str, Any]) -> str:
    times = f" {death['count']} times" if (death["count"] or 1) > 1 else ""
    return f"RabbitMQ dead-lettered it from {death['queue']}{times} ({death['reason']})"


def _aftermath(letter: Mapping[str, Any]) -> Iterator[Event]:
    """What operators have done with a dead letter."""
    for replay in letter["replays"]:
        title = _REPLAYS[replay["state"]].format(replay["actor"] or "somebody")
        yield Event(at=read_time(replay["at"]), title=title, details=(replay["note"],), tone="info")
    if letter["state"] == "dismissed":
        yield Event(at=None, title="dismissed by an operator", tone="info")


def _acceptance(story: Story, generation: int) -> Iterator[Event]:
    """Yields the events for a provider's acceptance of a generation, and for copies left out.

    There are none if only a receipt has shown that the notification arrived.
    """
    ledger, records = story.ledger, (*story.records, story.record)
    sent = [each for each in records if each and each.generation == generation and each.sent_at]
    if sent:
        at, provider, provider_id = sent[-1].sent_at, sent[-1].provider, sent[-1].provider_id
    elif ledger and ledger.generation == generation and story.state is State.SENT:
        at, provider, provider_id = ledger.changed_at, ledger.provider, ledger.provider_id
    else:
        return
    details = _texts(provider_id and f"the provider's id for it is {provider_id}")
    # A compacted entry has no provider, and an erasure removes the record that had it.
    title = f"sent{_through(provider)}"
    yield Event(at=at, title=title, details=details, tone="info")
    for copy in sent[-1].copies if sent else ():
        if copy.reason is not None:
            is_separate = copy.code == SEPARATE
            result = "is sent separately" if is_separate else "was left out"
            title = f"{copy.kind} {copy.recipient} {result}"
            code = "" if is_separate else _code(copy.code or "", "")
            details = _texts(f"{explain(copy.reason).means} ({copy.reason})", code)
            yield Event(at=at, title=title, details=details, tone="warn")


def _receipts(story: Story, generation: int) -> Iterator[Event]:
    for each in story.receipts:
        if each.generation == generation:
            receipt = each.receipt
            code = "" if receipt.is_click else receipt.code
            details = _texts(
                _code(code, receipt.detail) or receipt.detail,
                each.conflict and "this contradicts what else is known, and does not count",
                not (each.of_recipient or each.copy)
                and "it names neither the recipient nor a copy, and does not count",
            )
            about = f" for {each.copy.kind} {each.copy.recipient}" if each.copy else ""
            state = receipt.event.replace("_", " ")
            yield Event(
                at=receipt.at,
                title=f"receipt from {receipt.provider}{about}: {state}",
                details=details,
                tone=_RECEIPT_TONES.get(receipt.event, "warn"),
            )


def _callbacks(story: Story, generation: int, *states: str) -> Iterator[Event]:
    for each in story.callbacks:
        if each.generation == generation and each.state in states:
            yield Event(
                at=each.published_at or each.at,
                title=f"callback to {each.name}: {each.state}",
                details=() if each.published_at else ("it has not been published yet",),
                callback=each.id if each.published_at else None,
            )


def _replies(replies: ReplyList) -> Iterator[Event]:
    if replies.gaps:
        yield Event(at=None, title="earlier replies are not shown")
    for each in reversed(replies.items):
        yield Event(
            at=each.at,
            title=each.summary,
            details=_texts(each.in_reply_to is None and "it may answer a later SMS to this number"),
            tone="info" if each.state is State.SENT else "warn",
            callback=each.id,
        )


def _present(story: Story) -> Iterator[Event]:
    """What is happening now, or happens next."""
    ledger, cancellation, wait = story.ledger, story.cancellation, story.wait
    number = ledger.attempt if ledger else 0
    if _quiet_waits(story, story.generation):
        failed = sum(each["generation"] == story.generation for each in story.attempts)
        number = failed + (story.state is State.SENDING)
    if cancellation:
        title = f"cancelled by {cancellation.by or 'somebody'}"
        scope = f"{cancellation}, for everything accepted before this time"
        details = () if cancellation.value == story.id else (scope,)
        yield Event(at=cancellation.before, title=title, details=details, tone="warn")
    elif story.kind in PARENT_KINDS and (due := next_attempt_at(story)):
        yield Event(at=due, title=f"the {story.kind} is evaluated again")
    elif ledger and story.state is State.SENDING:
        via = _through(ledger.provider)
        yield Event(at=ledger.changed_at, title=f"attempt {number}{via} began", tone="info")
    elif story.state is State.WAITING and wait and wait.reason is WaitReason.QUIET_HOURS:
        yield Event(at=wait.until, title="the wait ends")
    elif due := next_attempt_at(story):
        yield Event(at=due, title=f"attempt {number + 1} is due")
    if ledger and ledger.unpublished:
        yield Event(at=None, title="RabbitMQ has not confirmed the next step yet", tone="warn")


def _through(provider: str | None) -> str:
    return f" through {provider}" if provider and provider != ROUTER else ""


def _code(code: str, means: str) -> str:
    return code and (f"code {code} means: {means}" if means else f"code {code}")


def _texts(*values: object) -> tuple[str, ...]:
    return tuple(str(value) for value in values if value)
