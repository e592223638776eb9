"""A run's timeline: the router's history, joined with what became of each message.

``status.look_up`` puts it into the run's ``Story``, from which every front end shows it.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from notify.core.family import named_part
from notify.core.record import State
from notify.core.runs import HistoryKind
from notify.core.status import DEAD_STATES, SENT_STATES
from notify.core.times import read_time
from notify.operations.lookup.story import RunEvent, Story
from notify.stores import Stores
from notify.templates.formats import find_locale

_Entry = Mapping[str, Any]


def run_timeline(run: Story, stores: Stores) -> list[RunEvent]:
    """Lists a run's events, oldest first. Raises ``LedgerUnavailable`` and ``StoreUnavailable``.

    An item continues with the events of its digest, so that either id explains what the person
    received.
    """
    events = [*_events(run, stores)]
    joined = {each.id for each in events if each.kind == HistoryKind.DIGEST}
    for digest in run.digests:
        events += (
            replace(each, generation=run.generation)
            for each in _of_digest(digest, digest.id in joined)
        )
    return events


def _of_digest(digest: Story, is_named: bool) -> Iterator[RunEvent]:
    """A digest's timeline, and its ending unless that is ``routed``."""
    if not is_named:
        at = digest.record.created_at if digest.record else None
        yield RunEvent(at=at, kind=HistoryKind.DIGEST, text="continues in a digest", id=digest.id)
    yield from digest.run
    if digest.state in (*DEAD_STATES, State.SKIPPED) and not digest.lacks_item:
        known = digest.ledger or digest.record
        text = f"digest {digest.id}: {digest.outcome}"
        event = RunEvent(at=known.changed_at if known else None, kind=HistoryKind.NOTE, text=text)
        yield _with_status(event, digest)


def _with_status(event: RunEvent, story: Story) -> RunEvent:
    return replace(
        event,
        id=story.id,
        state=story.state,
        reason=story.reason,
        until=story.wait.until if story.wait else None,
        dead_letter=story.letter["seq"] if story.letter else None,
    )


def _events(run: Story, stores: Stores) -> Iterator[RunEvent]:
    messages = {each.id: each for each in run.messages}
    for entry in run.history:
        kind, text, code = (str(entry.get(name) or "") for name in ("reason", "detail", "code"))
        event = RunEvent(
            at=read_time(entry.get("at")),
            kind=kind,
            text=text,
            generation=entry.get("generation", run.generation),
        )
        if kind == HistoryKind.MESSAGE:
            message = messages[str(entry.get("code"))]
            said = _describe_message(message, text, run, stores)
            yield _with_status(replace(event, text=said, channel=text), message)
        elif kind in (HistoryKind.DIGEST, HistoryKind.WITHDRAWN) and code and code != run.id:
            yield replace(event, id=code)
        elif kind == HistoryKind.STARTED and code and (locale := find_locale(code)):
            yield replace(event, text=f"{text.removesuffix(code)}{locale.english_name or code}")
        elif kind == HistoryKind.HELD:
            yield replace(event, until=read_time(code))
        elif kind == HistoryKind.PASSED:
            yield replace(event, channel=code or None)
        elif kind not in (HistoryKind.FALLBACK, HistoryKind.REACHED):  # told with their messages
            yield replace(event, id=named_part(entry, run.id))


def _describe_message(message: Story, channel: str, run: Story, stores: Stores) -> str:
    """Returns a text such as "sent; not read within 10m"."""
    parts = [message.outcome]
    if channel == "inbox" and message.state in SENT_STATES and run.record:
        item = stores.inbox.get(run.record.recipient_key, message.id)
        parts = ["read" if item and item.read_at else "not read"]
    for verdict in _about(message.id, run.history):
        said, late = str(verdict.get("detail")), verdict.get("reason") == HistoryKind.FALLBACK
        if late and message.state is State.DELIVERED and said.startswith("not delivered"):
            parts.append(f"{said}, so the workflow had already moved on")
        elif said.startswith("not ") if late else said == "read":
            parts.append(said)
    return "; ".join(dict.fromkeys(parts))


def _about(message_id: str, history: Sequence[_Entry]) -> Iterator[_Entry]:
    """Yields the entries that say how the message's step ended."""
    for entry in history:
        ends_step = entry.get("reason") in (HistoryKind.FALLBACK, HistoryKind.REACHED)
        if ends_step and message_id in str(entry.get("code")).split(","):
            yield entry
