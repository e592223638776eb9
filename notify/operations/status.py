"""``notify status``: what happened to one notification, as data and as text."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.batches.replay import Replays
from notify.broker.topology import ARCHIVER_QUEUES
from notify.core.times import utc
from notify.errors import Unavailable
from notify.ledger import Cancellation, Ledger, Record
from notify.ledger.ledger import selectors, tag
from notify.operations.cancel import schedule_selectors
from notify.operations.dead_letters import (
    attempt_lines,
    explain_attempt,
    format_history,
    letter_history,
)
from notify.operations.queues import delay_queues, read_queues
from notify.schedules.store import Entry, Schedules

_HEADLINES: Final = {
    "sent": "delivered",
    "sending": "being sent at this moment",
    "waiting": "waiting for a retry",
    "dead": "not delivered; it is in the dead-letter archive",
    "unknown": "nobody knows whether it arrived; it is in the dead-letter archive",
    "archived": "not delivered; it is in the dead-letter archive",
    "scheduled": "scheduled, and not sent yet",
    "paused": "scheduled, but paused: it is not sent until it is resumed",
    "quarantined": "scheduled, but set aside: as it is it cannot be sent",
    "missed": "not sent: its time was over before any beat could send it",
    "not found": "no worker has recorded it",
}


def read_status(id: str, replays: Replays, schedules: Schedules) -> dict[str, Any]:
    """Collects what the ledger, the archive and the schedules know of ``id``.

    ``state`` is "not found" if none of them knows it. Publishers write to RabbitMQ only, so the
    notification may then be in one of ``queues``, which is None if RabbitMQ does not answer.
    ``cancellation`` is one that will keep it from being sent. Raises ``LedgerUnavailable`` and
    ``StoreUnavailable``.
    """
    settings, ledger = replays.settings, replays.ledger
    # In the order in which a notification passes them, so that one on the move is not missed.
    scheduled, record, archived = (
        schedules.scheduled(id),
        ledger.record(id),
        replays.archive.get(id),
    )
    queued_state = scheduled["state"] if scheduled else "not found"
    state = record.state if record else ("archived" if archived else queued_state)
    status: dict[str, Any] = {
        "id": id,
        "state": state,
        "ledger": None,
        "archive": [letter_history(row, replays, reveal=False) for row in archived],
        "scheduled": scheduled,
        "cancellation": None,
        "queues": [],
    }
    if record:
        channel = record.queue.partition(".")[0]
        status["ledger"] = {k: v for k, v in asdict(record).items() if k not in ("digest", "tags")}
        status["ledger"]["attempts"] = [
            explain_attempt(a, channel, settings) for a in record.attempts
        ]
    if state in ("not found", "waiting", "scheduled"):
        entry = schedules.read([id])[0] if state == "scheduled" else None
        if found := _pending_cancellation(id, ledger, record, entry):
            status["cancellation"] = {"reason": str(found), "before": found.before}
    if state == "not found":
        try:
            status["queues"] = [
                asdict(each)
                | {"messages": each.messages, "delay": each.name in delay_queues(settings)}
                for each in read_queues(settings).queues
                if each.messages and each.name not in ARCHIVER_QUEUES
            ]
        except Unavailable:
            status["queues"] = None
    return status


def _pending_cancellation(
    id: str, ledger: Ledger, record: Record | None, entry: Entry | None
) -> Cancellation | None:
    """Finds a cancellation by what is known of a notification without its message."""
    own = (
        schedule_selectors(entry.schedule) if entry and entry.schedule else selectors(id, None, {})
    )
    for selector, each in ledger.cancellations().items():
        covered = selector in own
        if record:
            covered |= tag(selector) in record.tags
            covered &= datetime.fromisoformat(record.first_queued) < each.before
        elif entry:
            covered &= entry.position.watermark < each.before and not each.keep_scheduled
        if covered:
            return each
    return None


def format_status(status: Mapping[str, Any]) -> str:
    """The result of ``read_status`` as text. A dead letter reads as in ``notify dead show``."""
    state, record, cancellation = status["state"], status["ledger"], status["cancellation"]
    headline = _HEADLINES.get(state, state)
    if state == "waiting" and not record["step"]:
        headline = "replayed, and waiting in its queue"
    elif state == "sending" and record["lease_until"] < datetime.now(UTC):
        headline = "its worker stopped before it recorded an outcome; the next one takes over"
    elif state in ("dead", "unknown") and not status["archive"]:
        headline = headline.replace("it is in", "it is not (or not yet) in")
    if cancellation and state != "not found":
        headline = "cancelled; it will be archived instead of sent"
    lines = [f"{status['id']}: {headline}"]

    if state == "not found":
        lines += _queue_lines(status["queues"])
    if cancellation:
        before = utc(cancellation["before"])
        lines.append(f"  {cancellation['reason']}, for what was accepted before {before} UTC")
    if scheduled := status["scheduled"]:
        if scheduled["at"]:
            lines.append(f"  {utc(scheduled['at'])} UTC is its scheduled time")
        if scheduled["problem"]:
            lines.append(f"  {scheduled['problem']}")

    if record:
        changed_at, step = record["changed_at"], record["step"]
        archived = [attempt for letter in status["archive"] for attempt in letter["attempts"]]
        for attempt in record["attempts"]:
            if attempt not in archived:
                lines += attempt_lines(attempt)
        at, number = f"  {utc(changed_at)}", record["attempt"]
        if state == "sent":
            provider_id = f" (its id: {record['provider_id']})" if record["provider_id"] else ""
            lines.append(f"{at}  {record['provider']} took it{provider_id}")
            lines.append(f"  attempt {number} of generation {record['generation']} (times are UTC)")
        elif state == "sending":
            via = f" through {record['provider']}" if record["provider"] else ""
            lines.append(f"{at}  attempt {number}{via} began (times are UTC)")
        elif state == "waiting" and step:
            due = changed_at + timedelta(seconds=step["seconds"])
            lines.append(f"  {utc(due)}  attempt {number + 1} is due (times are UTC)")
            if due < datetime.now(UTC):
                lines.append("What to do: it is late; notify queues shows what holds it up")
            elif not cancellation:
                lines.append("What to do: nothing; notify retry would end the wait")
        elif step and not status["archive"]:
            lines.append(f"{at}  given up as {step['reason']} (times are UTC)")
        if record["unpublished"]:
            lines.append("  the next step is not yet confirmed by RabbitMQ")

    # A later letter repeats the attempts of the earlier ones.
    if status["archive"]:
        lines.append(format_history(max(status["archive"], key=lambda letter: letter["seq"])))
    if len(status["archive"]) > 1:
        lines.append(f"It has earlier dead letters: notify dead show {status['id']}")
    return "\n".join(lines)


def _queue_lines(queues: Sequence[Mapping[str, Any]] | None) -> Iterator[str]:
    """Says where a notification can be that no worker has recorded."""
    unknown = "  it was not published, is forgotten after its retention, or"
    if queues is None:
        yield f"{unknown} waits in RabbitMQ, which does not answer"
        return
    yield f"{unknown} is" if queues else f"{unknown} has only just reached a worker"
    for queue in queues:
        count = queue["messages"]
        which = "the one that waits" if count == 1 else f"one of {count} that wait"
        parts = [f"{which} in {queue['name']}"]
        if not queue["delay"]:
            if queue["oldest_at_most"] is not None:
                parts.append(f"the oldest for at most {queue['oldest_at_most']:.0f} s")
            workers = queue["consumers"]
            if workers or not queue["paused"]:
                parts.append(f"with {workers or 'no'} worker{'s' if workers > 1 else ''}")
            if queue["paused"]:
                parts.append(f"paused ({queue['paused']})")
        yield f"    {', '.join(parts)}"
