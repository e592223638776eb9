"""Finds what keeps Notify from sending a pending notification until somebody acts.

This asks RabbitMQ, so only what shows advice uses it, and the API's status does not.
"""

from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace
from functools import cached_property

from notify.core.kinds import Kind
from notify.core.lifecycle.record import Result, State
from notify.core.lifecycle.status import PENDING_STATES
from notify.errors import ConfigError, InvalidNotification, ManagementUnavailable
from notify.lookup.provider_waits import channel_wait
from notify.lookup.queues import DOWN_REMEDY
from notify.lookup.story import Advice, Story
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.broker.management import Management, QueueStatus
from notify.stores.broker.topology import work_queue
from notify.stores.directory.loss_watch import HOLD_REMEDY, RestoreState


class Standstills:
    """Looks at each queue once, for one command or page. Raises ``LedgerUnavailable``."""

    def __init__(self, stores: Stores, schedules: Schedules) -> None:
        self._stores = stores
        self._schedules = schedules
        self._by_queue: dict[str, Advice | None] = {}

    def added_to(self, story: Story) -> Story:
        """Returns the story with the standstill that it or one of its messages waits for."""
        found = next(filter(None, self._candidates(story)), None)
        return replace(story, standstill=found) if found else story

    def _candidates(self, story: Story) -> Iterator[Advice | None]:
        family = [each for source in (story, *story.digests) for each in (source, *source.messages)]
        for each in family:
            if each.state in PENDING_STATES and not each.cancellation:
                yield self._hold(each)
                if each.state is State.SCHEDULED:
                    yield self._missing_beat
                elif each.details.channel and each.details.priority:
                    yield self._of_queue(work_queue(each.details.channel, each.details.priority))
        if story.kind is Kind.BROADCAST and story.descendants.results.get(Result.PENDING):
            yield self._of_broadcast(story)

    def _of_broadcast(self, broadcast: Story) -> Advice | None:
        """Its queued messages have no records, so this looks at the channels of its workflow."""
        try:
            workflow = self._schedules.templates.get(broadcast.details.template or "").workflow
        except (ConfigError, InvalidNotification):
            return None
        for channel in workflow.channels if workflow and not broadcast.cancelled_at else ():
            if obstacles := channel_wait(channel, self._stores):
                text = (
                    f"its {channel} messages wait for a provider ({obstacles}): check the providers"
                )
                return Advice(text, "notify providers", "provider-down")
            if advice := self._of_queue(work_queue(channel, broadcast.details.priority or "bulk")):
                return advice
        return None

    @cached_property
    def _restore(self) -> RestoreState:
        return self._stores.ledger.restore.state()

    def _hold(self, story: Story) -> Advice | None:
        state, accepted = self._restore, story.admission.at if story.admission else story.queued_at
        if not (state.waiting and state.lost_at):
            return None
        is_new = accepted is not None and accepted >= state.lost_at
        if is_new and story.details.priority == "urgent" and story.state is not State.SCHEDULED:
            return None
        text = "sending is on hold, because Redis was restored or has lost data: end the hold"
        if not state.is_marked:
            text += ", unless the archiver does so within a few minutes"
        return Advice(text, HOLD_REMEDY, "redis-restore")

    @cached_property
    def _missing_beat(self) -> Advice | None:
        if self._schedules.leader():
            return None
        return Advice("start the beat, which sends it at its time", "notify doctor", "process-down")

    def _of_queue(self, queue: str) -> Advice | None:
        if queue not in self._by_queue:
            self._by_queue[queue] = self._examine(queue)
        return self._by_queue[queue]

    def _examine(self, queue: str) -> Advice | None:
        counts = self._stores.queue_depths.counts(queue)
        if counts and counts.consumers:
            return None
        statuses = self._statuses
        status = statuses.get(queue) if statuses else None
        if counts is None and statuses is None:
            return Advice("check RabbitMQ, which does not respond", "notify doctor", "broker-down")
        if statuses is not None and status is None:
            text = f"declare its queue {queue}, which is missing"
            return Advice(text, "notify queues declare", "queue-missing")
        if status and (status.is_down or self._has_stopped(queue)):
            text = f"its queue {queue} is down: {DOWN_REMEDY}"
            return Advice(text, "notify doctor", "broker-down")
        if counts is None and status and status.consumers:
            return None
        if reason := self._stores.ledger.pauses([queue]).get(queue):
            text = f"the workers of its queue {queue} are paused ({reason}): fix that cause"
            return Advice(text, "notify doctor", "provider-down")
        text = f"no worker consumes its queue {queue}: start or restart the worker"
        return Advice(text, "notify doctor", "process-down")

    def _has_stopped(self, queue: str) -> bool:
        broker = self._stores.settings.broker
        with suppress(ManagementUnavailable), closing(Management(broker)) as api:
            return bool(api.stopped([queue]))
        return False

    @cached_property
    def _statuses(self) -> dict[str, QueueStatus] | None:
        broker = self._stores.settings.broker
        with suppress(ManagementUnavailable), closing(Management(broker)) as api:
            return api.queues()
        return None
