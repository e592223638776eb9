"""What happened to one notification. ``notify status``, the API and the console show this."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from notify.archive.records import DEAD_STATES
from notify.archive.records.rows import dead_state
from notify.broker.topology import ARCHIVER_QUEUES
from notify.config import Settings
from notify.core.callbacks import CallbackEvent
from notify.core.receipts import AppliedReceipt
from notify.core.record import NotificationRecord, State
from notify.core.times import in_words, utc
from notify.errors import Unavailable
from notify.ledger import Cancellation, Ledger, Record
from notify.ledger.admissions import Admission
from notify.ledger.ledger import selectors, tag
from notify.operations.cancel import schedule_selectors
from notify.operations.dead_letters import (
    attempt_lines,
    explain_attempt,
    format_history,
    letter_history,
)
from notify.operations.find import record_facts
from notify.operations.queues import delay_queues, read_queues
from notify.schedules.store import Entry, Schedules
from notify.stores import Stores

_HEADLINES: Final = {
    None: "no worker has recorded it",
    State.QUEUED: "accepted, and waiting in its queue",
    State.SENDING: "being sent at this moment",
    State.WAITING: "waiting for a retry",
    State.SENT: "sent",
    State.DELIVERED: "delivered, as the provider's receipt says",
    State.UNDELIVERED: "sent, but the provider's receipt says that it did not arrive",
    State.FAILED: "not delivered",
    State.UNKNOWN: "nobody knows whether it arrived",
    State.CANCELLED: "cancelled",
}
_SCHEDULED_HEADLINES: Final = {
    "scheduled": "scheduled, and not sent yet",
    "paused": "scheduled, but paused: it is not sent until it is resumed",
    "quarantined": "scheduled, but set aside: as it is it cannot be sent",
    "missed": "not sent: its time was over before any beat could send it",
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Story:
    """All that is known of one notification, without content and with its recipient masked."""

    id: str
    state: State | None = None
    """None if nothing is known. Publishers write to RabbitMQ only, so it may be in a queue."""
    headline: str = ""
    """The state in words, such as "sent, no receipt for 3 days"."""
    records: tuple[NotificationRecord, ...] = ()
    """Its generations in the archive, oldest first. They lag a moment behind the ledger."""
    ledger: Record | None = None
    admission: Admission | None = None
    """The HTTP API's note, until a worker has had the notification."""
    attempts: tuple[dict[str, Any], ...] = ()
    """The failed attempts of all generations, oldest first, as ``explain_attempt`` gives them."""
    receipts: tuple[AppliedReceipt, ...] = ()
    """What providers have reported of all generations, oldest first."""
    callbacks: tuple[CallbackEvent, ...] = ()
    """What its application is told, oldest first."""
    letters: tuple[dict[str, Any], ...] = ()
    """The dead letters with this id, oldest first, as ``letter_history`` gives them."""
    scheduled: Mapping[str, Any] | None = None
    """What ``Schedules.scheduled`` says of it."""
    cancellation: Cancellation | None = None
    """One that will keep it from being sent."""

    @property
    def record(self) -> NotificationRecord | None:
        """The latest generation in the archive."""
        return self.records[-1] if self.records else None


def look_up(id: str, stores: Stores, schedules: Schedules) -> Story:
    """Collects what the schedules, the ledger and the archive know of ``id``.

    Raises ``LedgerUnavailable`` and ``StoreUnavailable``.
    """
    # In the order in which a notification passes them, so that one on the move is not missed.
    scheduled = schedules.scheduled(id)
    admission = stores.ledger.admission(id)
    ledger = stores.ledger.record(id)
    records = stores.records.get(id)
    letters = stores.dead_letters.get(id)
    if admission and (ledger or (records and records[-1].changed_at >= admission.at)):
        admission = None  # It has just been claimed, or has died without a claim.

    # The ledger has the latest attempts, until it forgets them all when the notification is sent.
    latest = ledger.attempts if ledger else ()
    covered = {attempt["generation"] for attempt in latest}
    attempts = [a for each in records if each.generation not in covered for a in each.attempts]
    queue = ledger.queue if ledger else ""
    channel = records[-1].channel if records else queue.partition(".")[0]
    story = Story(
        id=id,
        records=tuple(records),
        ledger=ledger,
        admission=admission,
        attempts=tuple(explain_attempt(a, channel, stores.settings) for a in (*attempts, *latest)),
        receipts=tuple(stores.records.receipts([id]).get(id, ())),
        callbacks=tuple(stores.records.callbacks(id)),
        letters=tuple(letter_history(row, stores, reveal=False) for row in letters),
        scheduled=scheduled,
    )
    state, cancellation = _state(story), None
    if state in (None, State.SCHEDULED, State.QUEUED, State.WAITING):
        entry = schedules.read([id])[0] if state is State.SCHEDULED else None
        cancellation = _pending_cancellation(id, stores.ledger, ledger, entry, admission)
        if state and cancellation:
            state = State.CANCELLED
    story = replace(story, state=state, cancellation=cancellation)
    return replace(story, headline=_headline(story, stores.settings, datetime.now(UTC)))


def _state(story: Story) -> State | None:
    """The ledger knows the present. The archive knows receipts, deaths in RabbitMQ and the past."""
    ledger, record = story.ledger, story.record
    if ledger is None:
        if story.scheduled:
            return State.FAILED if story.scheduled["state"] == "missed" else State.SCHEDULED
        if story.admission:
            return State.QUEUED
        if record:
            return record.state
        return State.FAILED if story.letters else None

    if record and record.generation == ledger.generation and record.state is not State.WAITING:
        if ledger.state == "sent":
            return State.SENT if record.state in DEAD_STATES else record.state
        if record.created_at == datetime.fromisoformat(ledger.first_queued):
            return record.state
    if ledger.step and ledger.step.do == "dead":
        attempts = [each for each in ledger.attempts if each["generation"] == ledger.generation]
        return dead_state(ledger.step.reason, attempts)
    replayed = ledger.state == "waiting" and not ledger.step
    return State.QUEUED if replayed else State(ledger.state)


def _headline(story: Story, settings: Settings, now: datetime) -> str:
    state, ledger, record = story.state, story.ledger, story.record
    if state and story.cancellation:
        return "cancelled; it will be archived instead of sent"
    if story.scheduled and not ledger:
        return _SCHEDULED_HEADLINES[story.scheduled["state"]]
    if state is State.QUEUED and ledger:
        return "replayed, and waiting in its queue"
    if state is State.SENDING and ledger and ledger.lease_until and ledger.lease_until < now:
        return "its worker stopped before it recorded an outcome; the next one takes over"
    if state in DEAD_STATES:
        where = "in" if story.letters else "not (or not yet) in"
        return f"{_HEADLINES[state]}; it is {where} the dead-letter archive"
    if state is State.SENT and record and record.sent_at:
        channel = settings.channel(record.channel) if record.channel in settings.channels else None
        reporting = [p.name for p in channel.providers if p.receipt_spec] if channel else []
        if not settings.receipts.url or record.provider not in reporting:
            return _HEADLINES[state]
        waited = (now - record.sent_at).total_seconds()
        return "sent, no receipt yet" if waited < 60 else f"sent, no receipt for {in_words(waited)}"
    return _HEADLINES[state]


def _pending_cancellation(
    id: str, ledger: Ledger, record: Record | None, entry: Entry | None, admission: Admission | None
) -> Cancellation | None:
    """Finds a cancellation by what is known of a notification without its message."""
    own = (
        schedule_selectors(entry.schedule) if entry and entry.schedule else selectors(id, None, {})
    )
    stored = ledger.cancellations() if record and record.tags else ledger.cancellations(*own)
    for selector, each in stored.items():
        covered = selector in own
        if record:
            covered |= tag(selector) in record.tags
            covered &= datetime.fromisoformat(record.first_queued) < each.before
        elif entry:
            covered &= entry.position.watermark < each.before and not each.keep_scheduled
        elif admission:
            covered &= admission.at < each.before
        if covered:
            return each
    return None


def status_facts(story: Story, settings: Settings) -> dict[str, Any]:
    """The story as ``notify status --json`` prints it.

    If ``state`` is "not found", the notification may be in one of ``queues``, which is None if
    RabbitMQ does not answer.
    """
    ledger, cancellation = story.ledger, story.cancellation
    status: dict[str, Any] = {
        "id": story.id,
        "state": story.state or "not found",
        "headline": story.headline,
        "records": [record_facts(record) for record in story.records],
        "attempts": story.attempts,
        "receipts": [asdict(each.receipt) | {"conflict": each.conflict} for each in story.receipts],
        "callbacks": [asdict(each) for each in story.callbacks],
        "ledger": None,
        "archive": story.letters,
        "scheduled": story.scheduled,
        "cancellation": None,
        "accepted_at": story.admission and story.admission.at,
        "queues": [],
    }
    if ledger:
        status["ledger"] = {k: v for k, v in asdict(ledger).items() if k not in ("digest", "tags")}
        status["ledger"]["attempts"] = story.attempts
    if cancellation:
        status["cancellation"] = {"reason": str(cancellation), "before": cancellation.before}
    if story.state is None:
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


def format_status(status: Mapping[str, Any]) -> str:
    """The result of ``status_facts`` as text. A dead letter reads as in ``notify dead show``."""
    state, ledger, cancellation = status["state"], status["ledger"], status["cancellation"]
    lines = [f"{status['id']}: {status['headline']}"]

    if state == "not found":
        lines += _queue_lines(status["queues"])
    if status["accepted_at"]:
        lines.append(f"  {utc(status['accepted_at'])} UTC  accepted by the HTTP API")
    if cancellation:
        before = utc(cancellation["before"])
        lines.append(f"  {cancellation['reason']}, for what was accepted before {before} UTC")
    if scheduled := status["scheduled"]:
        if scheduled["at"]:
            lines.append(f"  {utc(scheduled['at'])} UTC is its scheduled time")
        if scheduled["problem"]:
            lines.append(f"  {scheduled['problem']}")

    record = status["records"][-1] if status["records"] else None
    if record and record["state"] not in DEAD_STATES:
        about = [f"{record['channel']} to {record['recipient']}"]
        about += [f"template {record['template']}"] if record["template"] else []
        about += [f"{name}={value}" for name, value in record["labels"].items()]
        lines.append(f"  {utc(record['created_at'])}  queued: {', '.join(about)}")
    archived = [attempt for letter in status["archive"] for attempt in letter["attempts"]]
    for attempt in status["attempts"]:
        if attempt not in archived:
            lines += attempt_lines(attempt)

    sent = record if record and record["sent_at"] else ledger
    if sent and state in (State.SENT, State.DELIVERED, State.UNDELIVERED):
        at = utc(sent.get("sent_at") or sent["changed_at"])
        provider_id = f" (its id: {sent['provider_id']})" if sent["provider_id"] else ""
        which = f"attempt {ledger['attempt']} of " if ledger else ""
        # Where only a receipt has settled it, no provider was seen to take it.
        if sent is record or state is State.SENT:
            lines.append(f"  {at}  {sent['provider']} took it{provider_id}")
        lines.append(f"  {which}generation {sent['generation']} (times are UTC)")
    elif ledger:
        changed_at, step = ledger["changed_at"], ledger["step"]
        at, number = f"  {utc(changed_at)}", ledger["attempt"]
        if state == State.SENDING:
            via = f" through {ledger['provider']}" if ledger["provider"] else ""
            lines.append(f"{at}  attempt {number}{via} began (times are UTC)")
        elif step and (state == State.WAITING or cancellation):
            due = changed_at + timedelta(seconds=step["seconds"])
            lines.append(f"  {utc(due)}  attempt {number + 1} is due (times are UTC)")
            if due < datetime.now(UTC):
                lines.append("What to do: it is late; notify queues shows what holds it up")
            elif not cancellation:
                lines.append("What to do: nothing; notify retry would end the wait")
        elif step and not status["archive"]:
            lines.append(f"{at}  given up as {step['reason']} (times are UTC)")
        if ledger["unpublished"]:
            lines.append("  the next step is not yet confirmed by RabbitMQ")

    for receipt in status["receipts"]:
        said = f"receipt from {receipt['provider']}: {receipt['state'].replace('_', ' ')}"
        parts = [said, receipt["detail"], receipt["code"] and f"code {receipt['code']}"]
        if record and receipt["generation"] != record["generation"]:
            parts.append(f"of generation {receipt['generation']}")
        if receipt["conflict"]:
            parts.append("which contradicts what else is known, and does not count")
        lines.append(f"  {utc(receipt['at'])}  {', '.join(filter(None, parts))}")
    for callback in status["callbacks"]:
        told = f"callback to {callback['name']}: {callback['state']}"
        fate = (
            f"notify status {callback['id']}" if callback["published_at"] else "not published yet"
        )
        lines.append(f"  {utc(callback['at'])}  {told} ({fate})")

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
