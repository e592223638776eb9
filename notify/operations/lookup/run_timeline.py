"""A run's timeline: the router's history, joined with what became of each message.

``status.look_up`` puts it into the run's ``Story``, from which every front end shows it.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Final

from notify.archive import RecordFilter
from notify.core.record import State
from notify.core.runs import DIGEST_LABEL, EVENT, PERSON, EventKind
from notify.core.status import SENT_STATES
from notify.core.times import read_time
from notify.operations.lookup.story import RunEvent, Story
from notify.providers.explanations import explain
from notify.stores import Stores
from notify.templates.formats import find_locale

ITEM: Final = "item"
"""The kind of the event that lists one item of a digest."""
_MAX_ITEMS: Final = 50
# How many of a person's runs of one workflow are searched for a digest's items.
_ITEMS_SEARCHED: Final = 500

Reader = Callable[[str], Story]
"""Looks up one notification, without a timeline of its own."""
_Entry = Mapping[str, Any]


def run_timeline(run: Story, read: Reader, stores: Stores) -> list[RunEvent]:
    """Lists a run's events, oldest first. Raises ``LedgerUnavailable`` and ``StoreUnavailable``.

    A digest begins with its items. An item continues with the events of its digest, so that either
    id explains what the person received.
    """
    events = [*_items(run, stores), *_events(run, read, stores)]
    if joined := [each for each in events if each.kind == EventKind.DIGEST and each.id]:
        digest = read(joined[-1].id or "")
        events += (
            replace(each, generation=joined[-1].generation)
            for each in _events(digest, read, stores)
        )
    return events


def describe_run(run: Story, now: datetime) -> str | None:
    """Says what a waiting run waits for, or returns None if it waits for a retry."""
    latest = run.ledger.attempts[-1:] if run.ledger else ()
    if not run.run or any(each["outcome"] != EVENT for each in latest):
        return None
    last = run.run[-1]
    if last.until and last.until > now:
        return last.text
    return "waiting for the next step of its workflow"


def _events(run: Story, read: Reader, stores: Stores) -> Iterator[RunEvent]:
    for entry in run.history:
        kind, text, code = (str(entry.get(name) or "") for name in ("reason", "detail", "code"))
        event = RunEvent(
            at=read_time(entry.get("at")),
            kind=kind,
            text=text,
            generation=entry.get("generation", run.generation),
        )
        if kind == EventKind.MESSAGE:
            message = read(code)
            said = _describe_message(message, text, run, stores)
            yield replace(event, text=said, id=code, channel=text, state=message.state)
        elif kind == EventKind.DIGEST and code and code != run.id:
            yield replace(event, id=code)
        elif kind == EventKind.STARTED and code and (locale := find_locale(code)):
            yield replace(event, text=f"{text.removesuffix(code)}{locale.english_name or code}")
        elif kind == EventKind.HELD:
            yield replace(event, until=read_time(code))
        elif kind == EventKind.PASSED:
            yield replace(event, channel=code or None)
        elif kind not in (EventKind.FALLBACK, EventKind.REACHED):  # told with their messages
            yield event


def _describe_message(message: Story, channel: str, run: Story, stores: Stores) -> str:
    """Returns a text such as "sent; not read within 10m"."""
    parts = [_outcome(message)]
    if channel == "inbox" and message.state in SENT_STATES and run.record:
        item = stores.inbox.get(run.record.recipient_key, message.id)
        parts = ["read" if item and item.read_at else "not read"]
    for verdict in _about(message.id, run.history):
        said, late = str(verdict.get("detail")), verdict.get("reason") == EventKind.FALLBACK
        if late and message.state is State.DELIVERED and said.startswith("not delivered"):
            parts.append(f"{said}, so the workflow had already moved on")
        elif said.startswith("not ") if late else said == "read":
            parts.append(said)
    return "; ".join(dict.fromkeys(parts))


def _about(message_id: str, history: Sequence[_Entry]) -> Iterator[_Entry]:
    """Yields the entries that say how the message's step ended."""
    for entry in history:
        ends_step = entry.get("reason") in (EventKind.FALLBACK, EventKind.REACHED)
        if ends_step and message_id in str(entry.get("code")).split(","):
            yield entry


def _outcome(message: Story) -> str:
    """The state of a message, with the cause if it has not arrived."""
    state, record = message.state, message.record
    if state is None:
        return "queued; no worker has recorded it yet"
    if state is State.SKIPPED:
        return message.headline
    cause = ""
    if state is State.UNDELIVERED:
        own = (each.receipt for each in message.receipts if each.of_recipient)
        cause = next((each.detail for each in own if each.state == str(state)), "")
    if state is State.WAITING and message.attempts:
        return f"waiting for a retry: {message.attempts[-1]['means']}"
    if not cause and state in (State.UNDELIVERED, State.FAILED) and record and record.reason:
        cause = explain(record.reason).means
    return f"{state}: {cause}" if cause else str(state)


def _items(digest: Story, stores: Stores) -> list[RunEvent]:
    """Lists the newest runs that have joined this one, if it is a digest."""
    record = digest.record
    if record is None or DIGEST_LABEL not in record.labels:
        return []
    wanted = RecordFilter(
        recipient_key=record.recipient_key,
        channel=PERSON,
        template=record.template,
        until=None if record.state is State.WAITING else record.changed_at,
        limit=_ITEMS_SEARCHED,
    )
    items = [
        RunEvent(at=each.created_at, kind=ITEM, text="item", id=each.id)
        for each in stores.records.find(wanted).records
        if each.id != digest.id and any(entry.get("code") == digest.id for entry in each.attempts)
    ]
    return items[:_MAX_ITEMS][::-1]
