"""Finds SMS replies, without their texts, by the records of the callbacks that carried them.

This is for the console and the commands. The API must not show it: a reply may have been passed to
another application than the one that sent the SMS.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from notify.config import Settings
from notify.core.channels import has_phone_numbers
from notify.core.kinds import Kind
from notify.core.labels import IN_REPLY_TO_LABEL, REPLY_FROM_LABEL, InternalLabels
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import PENDING_STATES, SENT_STATES
from notify.lookup.identities import Identities
from notify.lookup.story import Story
from notify.stores import Stores
from notify.stores.archive import RecordFilter, RecordStore

_IN_A_TIMELINE: Final = 50


@dataclass(frozen=True, kw_only=True, slots=True)
class RecordedReply:
    """A reply to an SMS, without its text.

    ``id`` and ``state`` are those of the webhook that takes the reply to ``callback``.
    """

    id: str
    at: datetime
    callback: str
    state: State
    in_reply_to: str | None
    """The id of the answered SMS. It is empty if there is none, and None if it was not recorded."""

    @property
    def summary(self) -> str:
        if self.state in SENT_STATES:
            passed = "passed"
        elif self.state is State.UNKNOWN:
            passed = "perhaps passed"
        else:
            passed = "not yet passed" if self.state in PENDING_STATES else "not passed"
        return f"reply received, {passed} to {self.callback}"


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplyList:
    """A list of SMS replies. ``items`` begin with the newest. ``gaps`` say what may be missing."""

    items: Sequence[RecordedReply] = ()
    gaps: Sequence[str] = ()


def replies_from(who: Identities, stores: Stores, limit: int) -> ReplyList:
    """Returns the latest replies from these phone numbers. Raises ``StoreUnavailable``."""
    if not who.numbers:
        if stores.settings.phone_channels:
            return ReplyList(gaps=["To see replies, search for the person's phone number."])
        return ReplyList()
    found = replies_among(
        each
        for key in who.numbers
        for each in _labelled(stores.records, REPLY_FROM_LABEL, key, limit + 1)
    )
    return _latest(found, limit, *_unrecorded(stores.settings))


def replies_to(story: Story, records: RecordStore) -> ReplyList:
    """Returns the replies to an SMS, and its number's later ones whose SMS was not recorded."""
    if not (sms := story.record) or not has_phone_numbers(sms.channel):
        return ReplyList()
    # An id may be used again, so only what followed this use of it counts.
    since, limit = min(each.created_at for each in (sms, *story.records)), _IN_A_TIMELINE + 1
    found = _labelled(records, IN_REPLY_TO_LABEL, story.id, limit, since)
    if sms.sent_at and sms.state is not State.UNDELIVERED:
        later = _labelled(records, REPLY_FROM_LABEL, sms.recipient_key, limit, sms.sent_at)
        found += (each for each in later if InternalLabels(each.labels).in_reply_to is None)
    return _latest(replies_among(found), _IN_A_TIMELINE)


def replies_among(records: Iterable[NotificationRecord]) -> list[RecordedReply]:
    """Returns the replies that these records stand for, newest first."""
    found = {
        each.id: RecordedReply(
            id=each.id,
            at=each.created_at,
            callback=each.labels.get("callback", ""),
            state=each.state,
            in_reply_to=labels.in_reply_to,
        )
        for each in sorted(records, key=lambda each: each.generation)
        if each.kind is Kind.CALLBACK and (labels := InternalLabels(each.labels)).reply_from
    }
    return sorted(found.values(), key=lambda each: each.at, reverse=True)


def _labelled(
    records: RecordStore, name: str, value: str, limit: int, since: datetime | None = None
) -> list[NotificationRecord]:
    wanted = RecordFilter(labels={name: value}, channel="webhook", since=since, limit=limit)
    return records.find(wanted).records


def _latest(found: Sequence[RecordedReply], limit: int, *gaps: str) -> ReplyList:
    cut = [f"Only the latest {limit:,} replies are shown."] if len(found) > limit else []
    return ReplyList(items=found[:limit], gaps=[*cut, *gaps])


def _unrecorded(settings: Settings) -> Iterator[str]:
    """Says which replies leave no record on this site."""
    if not settings.forwards_replies:
        yield "Replies are not recorded, because no provider has a replies_callback."
        return
    channels = settings.phone_channels.values()
    if others := [
        e.name for c in channels for e in c.providers if e.name not in c.replies_callbacks
    ]:
        yield f"Replies through {', '.join(others)} are not recorded: that needs replies_callback."
    if not settings.archive.keep_sent:
        yield "Replies that were passed on are not recorded, because archive.keep_sent is 0."
