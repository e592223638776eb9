"""Publishes a broadcast's notifications a page at a time, so that it cannot flood the queues.

A broadcast (the parent) becomes one child notification for each member of its audience. Each time a
worker handles the parent, it publishes one page of children, and then queues the parent again with
a cursor, behind that page. The parent also delays its next page while the bulk queues of its
channels have a backlog. So no queue holds more than a few pages of one broadcast, and other senders
get their turn.

Publishing a page twice is harmless, because a member's notification always has the same id, and
workers drop duplicates. That works only for as long as Redis remembers these ids, so a broadcast
that is still unfinished after that time fails.

The module ``audiences`` finds the members; this module only sees them as pages.

These names are defined in other modules:

    bulk queue       each channel's queue for the lowest priority, beside those for normal and
                     urgent
    Continuing       the outcome "queue the parent again": after ``pause`` seconds in the worker, or
                     ``slowly``, through the shortest delay queue
    Waiting, Routed  the outcomes "try again later" and "finished"
    parent.origin    the parent's field ``via``, parsed: its due time, urgency and progress
    progress.after   the cursor: the key of the last member that has been dealt with
    QueueRoute       the channels whose queues the children and their messages pass through
    Fairness         decides whether a sender's burst leaves the normal queues for the bulk queues
"""

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Final, NamedTuple, Protocol

from notify.core.family import message_channel, run_id
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, Routed, Waiting
from notify.core.time.times import read_time
from notify.core.workflows.broadcasts import (
    LARGE_AUDIENCE,
    TOO_OLD,
    BroadcastOrigin,
    FanOutProgress,
)
from notify.errors import ShardUnavailable
from notify.intake.fairness import Fairness, QueueRoute, sender_name
from notify.runtime.loop import in_thread
from notify.stores import Stores
from notify.stores.broker import Outgoing
from notify.stores.broker.topology import work_queue
from notify.stores.ledger import HistoryEntry
from notify.workflows.children import Continuing, member_message, publish_all, summary_event

PAGE: Final = 250
# The share of an API key's rate-limit burst that a broadcast leaves for the key's other requests.
_SPARED: Final = 0.2
# A broadcast pauses while a bulk queue has this many messages. The limit doubles over the first
# ``_DOUBLED_AFTER`` seconds of a pause. As the queue drains, the broadcast that has waited longest
# is therefore the first to find it below its limit.
_DEEP: Final = 300
_DOUBLED_AFTER: Final = 10.0
_SHORT_PAUSE: Final = 0.25
# After this many seconds a page goes out anyway, so that a lasting backlog starves no broadcast.
_GIVES_WAY_FOR: Final = 60.0
# How many of the first children, and of the latest, are sampled to see which channels are in use.
_SAMPLE: Final = 25
# The most seconds to wait in the worker. A longer wait is spent in a delay queue.
_LONGEST_PAUSE: Final = 1.0

_Builder = Callable[[str, BroadcastOrigin], Notification]


class AudienceMember(NamedTuple):
    """A member of a broadcast's audience.

    ``key`` orders the members. ``build`` makes the member's notification from a priority and a
    description of the broadcast, and is None if the member is excluded.
    """

    key: str
    build: _Builder | None


class AudiencePage(NamedTuple):
    """The members after a cursor. ``end`` is the next cursor, or None if no member follows."""

    members: Sequence[AudienceMember]
    end: str | None


class FanOutAudience(Protocol):
    """The interface of an audience that is read in pages. Methods raise ``LedgerUnavailable``."""

    @property
    def size(self) -> int:
        """An upper bound of the number of members."""

    def page(self, after: str, limit: int, due: datetime) -> AudiencePage:
        """Returns up to ``limit`` members whose keys follow ``after``, as of the time ``due``."""


@dataclass(frozen=True, slots=True)
class FannedOut(Routed):
    """The outcome of a fan-out whose last page is published."""

    progress: FanOutProgress


FanOutOutcome = Continuing | Waiting | Routed | PermanentFailure


class FanOut:
    """Publishes the notifications for an audience, a page per call.

    Thread-safe. Methods raise ``Unavailable`` and ``PublishError``, and can be repeated.
    """

    def __init__(self, stores: Stores) -> None:
        self._stores = stores
        self._fairness = Fairness(stores)

    def step(
        self,
        envelope: Envelope,
        audience: FanOutAudience,
        now: datetime,
        *,
        retention: float,
        rate: str | None = None,
        channels: Sequence[str] = (),
    ) -> FanOutOutcome:
        """Publishes the next page, and returns whether the parent continues, waits or has ended.

        ``retention`` is the seconds for which Redis remembers ids. ``rate`` names the rate limit of
        the API key that the children count towards, if any. ``channels`` are the channels on which
        the children may send messages.
        """
        # Find out how far the broadcast has got, and whether it may go on. ``via`` describes the
        # broadcast to its children: when it was due, and whether it is urgent.
        parent = envelope.notification
        via = parent.origin
        begun = self._progress(envelope, via)
        progress = begun or FanOutProgress(audience=audience.size, due=via.due.isoformat())
        priority, via = paced(parent, progress)
        if parent.expired(now):
            return PermanentFailure(Reason.EXPIRED, "expires_at passed before it ended")
        if (now - via.due).total_seconds() > retention:
            return PermanentFailure(Reason.EXPIRED, TOO_OLD)
        # If Redis has lost data, wait until the audience is restored.
        if self._stores.ledger.restore.waiting:
            return Waiting(now)

        # A broadcast of normal priority is ``moved`` if its children use the bulk queues, to be
        # fair to other senders. Once moved, it stays so.
        channels = sorted(self._stores.settings.channels.keys() & channels)
        envelope = envelope.evolve(
            moved=priority == "normal" and (envelope.moved or progress.moved)
        )
        # A broadcast in the bulk queues pauses for a backlog, unless it is urgent or this is its
        # first attempt. ``envelope.queue`` is the channel and the priority of its queue.
        gives_way = envelope.queue[1] == "bulk" and not via.urgent and envelope.attempt > 1
        if gives_way and (paused := self._pause(parent, audience, channels, now)):
            return replace(paused, moved=envelope.moved)
        # Read the next page, and cut it to what the API key's rate limit allows.
        page, wait = audience.page(progress.after, PAGE, via.due), 0.0
        if rate:
            page, wait = self._within_rate(page, rate, progress.after)
        builders = [each.build for each in page.members if each.build]
        # Publish the page. Whether to move the broadcast is decided only before its first page.
        route = (parent.channel, *channels)
        may_move = not begun and priority == "normal" and not envelope.moved
        with self._asking_fairness(parent, route, progress.audience if may_move else 0) as moves:
            envelope = envelope.evolve(moved=envelope.moved or moves)
            if builders and (envelope.moved or priority == "bulk"):
                self._record_bulk_page(parent, route, len(builders))
            self._publish(envelope, builders, priority, replace(via, progress=None), now)
        # Store the progress, and return the parent with its new cursor unless the audience ends.
        progress = replace(
            progress,
            after=page.end or (page.members[-1].key if page.members else progress.after),
            published=progress.published + len(builders),
            excluded=progress.excluded + len(page.members) - len(builders),
            moved=envelope.moved,
        )
        members = [each.key for each in page.members if each.build]
        self._stores.fan_outs.advance(parent.id, progress, keep=retention, members=members)
        if page.end is None:
            return FannedOut(progress)
        following = parent.evolve(priority=priority, via=replace(via, progress=progress).to_dict())
        if wait > _LONGEST_PAUSE:
            return Continuing(following, slowly=True, moved=envelope.moved)
        return Continuing(following, pause=wait, moved=envelope.moved)

    def last_event(
        self,
        envelope: Envelope,
        audience: FanOutAudience,
        outcome: Routed | PermanentFailure,
        now: datetime,
    ) -> HistoryEntry:
        """Returns the history entry with the final counts of a fan-out.

        The entry goes into the parent's archived record, which outlasts the progress in Redis.
        """
        if isinstance(outcome, FannedOut):
            progress = outcome.progress
        else:
            begun = self._progress(envelope, envelope.notification.origin)
            progress = begun or FanOutProgress(audience=audience.size)
        detail = f"published: {progress.published}; excluded: {progress.excluded}"
        return summary_event(envelope, progress, detail, now)

    def _progress(self, envelope: Envelope, via: BroadcastOrigin) -> FanOutProgress | None:
        """Returns the progress from the message or from Redis, whichever is further ahead.

        Progress from an earlier broadcast with the same id cannot interfere, as it has expired.
        """
        known = filter(None, (via.progress, self._stores.fan_outs.get(envelope.notification.id)))
        return max(known, key=lambda each: each.after, default=None)

    @contextmanager
    def _asking_fairness(
        self, parent: Notification, route: QueueRoute, size: int
    ) -> Iterator[bool]:
        """Yields whether ``size`` children must move to the bulk queues, to be fair to others.

        Publish them inside the ``with`` block.
        """
        if not (size and self._stores.settings.api.fairness):
            yield False
        elif in_thread(self._fairness.admit_audience, _sender(parent), route, size):
            try:
                yield False
            finally:
                in_thread(self._fairness.mark_counted, route, size)
        else:
            # Tell a later ``notify recover`` that the bulk queues may have had normal messages.
            self._stores.admissions.record_any_moved()
            yield True

    def _record_bulk_page(self, parent: Notification, route: QueueRoute, count: int) -> None:
        """Counts a page as this sender's, so that it is not taken for somebody else's backlog."""
        if self._stores.settings.api.fairness:
            in_thread(self._fairness.record_bulk_runs, _sender(parent), route, count)

    def _pause(
        self, parent: Notification, audience: FanOutAudience, channels: Sequence[str], now: datetime
    ) -> Continuing | None:
        """Returns how to wait if a channel in use has a backlog in its bulk queue, or else None."""
        queues = [work_queue(e, "bulk") for e in channels]
        depths = in_thread(self._stores.queue_depths.ready, queues)
        if max(depths, default=0) < _DEEP:
            return None
        # ``recent`` has the time of the last published page, and the keys of its members.
        if not (last_page := self._stores.fan_outs.recent(parent.id)):
            return None
        paused = (now - last_page.at).total_seconds()
        limit = _DEEP * min(2, 1 + paused / _DOUBLED_AFTER)
        deep = {each for each, depth in zip(channels, depths, strict=True) if depth >= limit}
        if not deep or paused > _GIVES_WAY_FOR:
            return None
        if not self._uses_any(parent, audience, last_page.keys, deep):
            return None
        # After a long pause, wait in a delay queue instead of in the worker. That takes longer, but
        # a backlog that drains this slowly will not run out meanwhile.
        if paused > _DOUBLED_AFTER:
            return Continuing(parent, slowly=True)
        return Continuing(parent, pause=_SHORT_PAUSE)

    def _uses_any(
        self,
        parent: Notification,
        audience: FanOutAudience,
        recent: Sequence[str],
        channels: set[str],
    ) -> bool:
        """Whether a sample of the children has sent on these channels; true if that is unknown.

        A workflow may name a channel that nobody needs, such as a fallback. The sample has the
        first children, which have got furthest through the workflow's steps, and the latest, whose
        details Redis is sure to have still.
        """
        first = [each.key for each in audience.page("", _SAMPLE, parent.origin.due).members]
        runs = {run_id(parent.id, key) for key in (*first, *recent[:_SAMPLE])}
        try:
            messages = self._stores.ledger.messages_so_far(runs)
        except ShardUnavailable:
            return True
        used = {message_channel(id) for ids in messages.values() for id in ids}
        return not messages or bool(used & channels)

    def _within_rate(self, page: AudiencePage, rate: str, after: str) -> tuple[AudiencePage, float]:
        """Cuts a page to the members that the API key's rate limit, a token bucket, allows now.

        Also returns the seconds to wait before the next page. That wait ends before the bucket is
        full again, so that no tokens are wasted.
        """
        wanted = [number for number, each in enumerate(page.members) if each.build]
        admissions, granted, wait = self._stores.admissions, 0, math.inf
        # Taking no tokens only reads the bucket. ``limit`` is its size, ``wait`` the seconds until
        # it has a token, and ``reset`` the seconds until it is full.
        if wanted and (bucket := admissions.take_from_key(rate, 0)):
            available = max(0, bucket.remaining - int(bucket.limit * _SPARED))
            if taken := admissions.take_from_key(rate, min(len(wanted), available)):
                granted, wait = taken.granted, max(taken.wait, taken.reset / 2)
        if granted == len(wanted):
            return page, 0.0
        members = page.members[: wanted[granted]]
        return AudiencePage(members, members[-1].key if members else after), wait

    def _publish(
        self,
        parent: Envelope,
        builders: Sequence[_Builder],
        priority: str,
        via: BroadcastOrigin,
        now: datetime,
    ) -> None:
        """Builds and publishes the members' notifications, and waits for RabbitMQ's confirms."""

        def messages() -> Iterator[Outgoing]:
            for build in builders:
                member = build(priority, via).with_trace(parent.notification.trace)
                exchange, message = member_message(parent, member, now)
                yield Outgoing(key=member.id, exchange=exchange, message=message)

        if builders:
            publish_all(self._stores.publisher, messages())


def _sender(parent: Notification) -> str:
    """Returns a parent's sender for fair queueing: its application, and its tenant if any.

    The application is the prefix of the id. All ids without a prefix count as one application's.
    """
    application, colon, _ = parent.id.partition(":")
    return sender_name(application if colon else "", parent.tenant)


def paced(parent: Notification, progress: FanOutProgress) -> tuple[str, BroadcastOrigin]:
    """Returns the priority for a parent's children, and their ``via``, which describes the parent.

    A large audience gets the priority ``bulk``. The audience's size and the due time are those that
    were stored with the first page, so that all pages agree.
    """
    priority, via = "bulk" if progress.audience > LARGE_AUDIENCE else parent.priority, parent.origin
    # Remember that the broadcast was urgent if its size has just cost it that priority.
    urgent = via.urgent or parent.priority == "urgent" != priority
    return priority, replace(via, due=read_time(progress.due) or via.due, urgent=urgent)
