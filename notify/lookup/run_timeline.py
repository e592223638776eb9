"""A run's timeline: the router's history, joined with what became of each message.

``status.look_up`` puts it into the run's ``Story``, from which every front end shows it.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from notify.config.languages import find_locale
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import DEAD_STATES, SENT_STATES
from notify.core.time.times import read_time
from notify.core.workflows.history import STEP_ENDINGS, Cause, HistoryEvent, read_history
from notify.core.workflows.runs import HistoryKind
from notify.lookup.story import RunEvent, Story
from notify.stores import Stores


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
    messages, history = {each.id: each for each in run.messages}, read_history(run.history)
    for entry, stored in zip(run.history, history, strict=True):
        kind, code = stored.kind, stored.code
        event = RunEvent(
            at=read_time(entry.get("at")),
            kind=kind,
            text=stored.detail,
            generation=entry.get("generation", run.generation),
            channel=stored.channel or None,
            step=stored.step,
            cause=stored.cause or None,
            why=stored.why,
        )
        if kind == HistoryKind.MESSAGE and (message := messages.get(code)):
            endings = [each for each in history if each.kind in STEP_ENDINGS and code in each.ids]
            text, remark = _describe_message(message, endings, run, stores)
            cause = endings[-1].cause if endings else None
            yield _with_status(replace(event, text=text, remark=remark, cause=cause), message)
        elif kind in (HistoryKind.DIGEST, HistoryKind.WITHDRAWN) and code and code != run.id:
            yield replace(event, id=code)
        elif kind == HistoryKind.STARTED and code and (locale := find_locale(code)):
            name = locale.english_name or code
            template = run.details.template
            yield replace(event, text=f"workflow {template}, in {name}") if template else event
        elif stored.cause == Cause.TOO_FREQUENT:
            yield replace(event, id=code or None)
        elif kind == HistoryKind.DEFERRED:
            yield replace(event, until=read_time(code))
        elif kind not in STEP_ENDINGS:  # told with their messages
            yield replace(event, id=stored.part or None)


def _describe_message(
    message: Story, endings: Sequence[HistoryEvent], run: Story, stores: Stores
) -> tuple[str, str]:
    """Returns a text such as "sent; not read within 10m", and that text without the state.

    ``endings`` are those of the message's step.
    """
    outcome, remark = message.outcome, message.remark
    if message.details.channel == "inbox" and message.state in SENT_STATES and run.record:
        item = stores.inbox.get(run.record.recipient_key, message.id)
        outcome = remark = "read" if item and item.read_at else "not read"
    more = ["clicked"] if message.record and message.record.clicked_at else []
    for ending in endings:
        if ending.cause == Cause.NOT_DELIVERED and message.state is State.DELIVERED:
            more.append(f"{ending.detail}, so the workflow had already moved on")
        elif ending.cause in (Cause.NOT_SENT, Cause.NOT_DELIVERED, Cause.NOT_READ, Cause.READ):
            more.append(ending.detail)
    return _joined(outcome, *more), _joined(remark, *more)


def _joined(*parts: str) -> str:
    return "; ".join(dict.fromkeys(filter(None, parts)))
