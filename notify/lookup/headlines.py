"""Says a notification's own state in words. Pure.

``run_outcome`` has the headline of a routed parent, which depends on its children.
"""

from datetime import datetime
from typing import Final

from notify.config import Settings
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import DEAD_STATES
from notify.core.time.times import in_words, utc
from notify.core.workflows.runs import left_its_digest
from notify.lookup.story import Story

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
    State.ROUTED: "routed: its workflow has finished",
}
_SCHEDULED_HEADLINES: Final = {
    "scheduled": "scheduled, and not sent yet",
    "paused": "scheduled, but paused: it is not sent until it is resumed",
    "quarantined": "scheduled, but set aside: as it is it cannot be sent",
    "missed": "not sent: its time was over before any beat could send it",
}


def headline_of(story: Story, settings: Settings, now: datetime) -> str:
    """Returns the most specific description of the state."""
    return (
        _of_stopped(story)
        or _of_pending(story, now)
        or _of_unsent(story)
        or _of_missing_receipt(story, settings, now)
        or _HEADLINES[story.state]
    )


def _of_stopped(story: Story) -> str | None:
    """Describes a notification that was lost, is still to be cancelled, or has left its digest."""
    if story.is_lost:
        lost = "lost before it had finished" if story.history else "not sent: it was lost"
        return "cancelled after it was lost" if story.cancellation else lost
    if story.cancellation and story.membership:
        return "cancelled; its digest will be sent without it"
    if story.state is State.CANCELLED and left_its_digest(story.history):
        return "cancelled, and taken out of its digest"
    if story.state and story.cancellation:
        return "cancelled; it will be archived instead of sent"
    return None


def _of_pending(story: Story, now: datetime) -> str | None:
    """Says what a notification waits for."""
    state, ledger = story.state, story.ledger
    if story.scheduled and not ledger:
        return _SCHEDULED_HEADLINES[story.scheduled["state"]]
    if until := story.throttled_until(now):
        return f"held by its recipient's throttle until {utc(until)} UTC"
    if story.wait:
        return story.wait.text
    if state is State.QUEUED and ledger:
        return "replayed, and waiting in its queue"
    if state is State.SENDING and ledger and ledger.lease_until and ledger.lease_until < now:
        return "its worker stopped before it recorded an outcome; the next one takes over"
    return None


def _of_unsent(story: Story) -> str | None:
    """Says why a notification was skipped, or where its dead letter is."""
    state = story.state
    if state is State.SKIPPED:
        return f"skipped: {story.skipped_because}"
    if state in DEAD_STATES and story.letters:
        return f"{_HEADLINES[state]}; it is in the dead-letter archive"
    if story.awaits_letter:
        return f"{_HEADLINES[state]}; it is not (or not yet) in the dead-letter archive"
    return None


def _of_missing_receipt(story: Story, settings: Settings, now: datetime) -> str | None:
    """Says how long a sent message has waited for a receipt, if its provider sends any."""
    record = story.record
    if story.state is not State.SENT or not record or not record.sent_at:
        return None
    channel = settings.channel(record.channel) if record.channel in settings.channels else None
    reporting = [p.name for p in channel.providers if p.receipt_spec] if channel else []
    if not settings.receipts.url or record.provider not in reporting:
        return None
    waited = (now - record.sent_at).total_seconds()
    return "sent, no receipt yet" if waited < 60 else f"sent, no receipt for {in_words(waited)}"
