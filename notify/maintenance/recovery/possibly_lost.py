"""Finds unclaimed notifications whose work queues are empty, as after a purge. It changes nothing.

A purge leaves no evidence, and RabbitMQ cannot be asked for a single message. So these are only
suspects, which the operator can end with ``--lost-before`` and ``--queue``.
"""

import time
from collections.abc import Collection, Iterator
from contextlib import closing
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import islice
from typing import Final, NamedTuple

from notify.core.kinds import Kind
from notify.core.lifecycle.record import NotificationRecord
from notify.core.notification import PRIORITIES
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.repairs import OnExamined
from notify.maintenance.recovery.stranded import find_unclaimed
from notify.stores import Stores
from notify.stores.broker.management import Management
from notify.stores.broker.queues import count_queues
from notify.stores.broker.topology import DEAD, delay_queue, work_queue
from notify.stores.ledger.queue_notes import LATE_RETURN
from notify.stores.losses.queue_losses import QueueLosses

_MIN_AGE: Final = timedelta(seconds=5)
# Only RabbitMQ's statistics count the messages that workers hold. They lag by five seconds.
_SECOND_LOOK_AFTER: Final = 6.0
_SUSPECTS_PER_LOOK: Final = 50_000
_PAGE: Final = 500


class Suspect(NamedTuple):
    """A notification, and the work queues that could have had it, the likeliest first."""

    id: str
    queues: tuple[str, ...]


class PossibleLosses:
    """Finds the unclaimed notifications whose work queues are empty.

    Iterating scans the ledger, for about ``seconds`` at most. It raises ``Unavailable``.
    """

    def __init__(
        self,
        evidence: LossEvidence,
        examined: OnExamined = lambda _: None,
        seconds: float = float("inf"),
    ) -> None:
        self._evidence = evidence
        self._stores = evidence.stores
        self._examined = examined
        self._deadline = time.monotonic() + seconds
        self.is_partial = False
        """Whether the time ran out before the end of the ledger."""

    def __iter__(self) -> Iterator[Suspect]:
        suspects = self._at_first_look()
        while found := [*dict.fromkeys(islice(suspects, _SUSPECTS_PER_LOOK))]:
            time.sleep(_SECOND_LOOK_AFTER)
            empty = _empty_queues(self._stores)
            for start in range(0, len(found), _PAGE):
                page = [e for e in found[start : start + _PAGE] if empty.issuperset(e.queues)]
                claimed = self._stores.ledger.summaries([each.id for each in page])[0]
                yield from (e for e in page if e.id not in claimed and not self._is_throttled(e.id))

    def _at_first_look(self) -> Iterator[Suspect]:
        if not (empty := _empty_queues(self._stores)):
            return
        assumed = QueueLosses(dict.fromkeys(empty, _suspected_before(self._evidence)))
        for page in find_unclaimed(replace(self._evidence, queues=assumed), self._examined):
            for record in (each.record for each in page):
                queues = self._queues_of(record)
                if empty.issuperset(queues) and not self._is_explained(record):
                    yield Suspect(record.id, queues)
            if time.monotonic() > self._deadline:
                self.is_partial = True
                return

    def _queues_of(self, record: NotificationRecord) -> tuple[str, ...]:
        priorities = [record.priority]
        if not (record.template or record.recipient):  # the archive lacks its parent's priority
            priorities += PRIORITIES
        elif record.priority == "normal" and self._evidence.queues.any_moved:
            priorities.append("bulk")
        return tuple(work_queue(record.channel, each) for each in dict.fromkeys(priorities))

    def _is_explained(self, record: NotificationRecord) -> bool:
        """Whether it is known to wait, or a known loss accounts for it."""
        evidence, since = self._evidence, record.changed_at
        digest = self._stores.digests.get(record.id) if record.kind is Kind.DIGEST else None
        return (
            (digest is not None and not digest.published)
            or evidence.queues.cover(record.channel, record.priority, since)
            or self._is_throttled(record.id)
        )

    def _is_throttled(self, id: str) -> bool:
        delay = self._stores.ledger.throttled.get(id)
        return bool(delay and delay.by_throttle and self._evidence.now < delay.until + LATE_RETURN)


def ending_command(evidence: LossEvidence, queues: Collection[str]) -> str:
    """The command that treats the suspects of these queues as lost, and nothing younger."""
    before = f"{_suspected_before(evidence):%Y-%m-%dT%H:%M:%S.%fZ}"
    options = " ".join(f"--queue {each}" for each in sorted(queues))
    return f"notify recover --lost-before {before} {options}"


def _suspected_before(evidence: LossEvidence) -> datetime:
    return evidence.now - _MIN_AGE


def _empty_queues(stores: Stores) -> set[str]:
    """The work queues that have no unclaimed message: not ready, with a worker, or postponed."""
    broker = stores.settings.broker
    work = {work_queue(*each) for each in stores.settings.queues()}
    delays = {delay_queue(p, seconds) for p in PRIORITIES for seconds in broker.retry_delays}
    with closing(Management(broker)) as api:
        statistics = api.queues()
        # A queue that is down reports that it is empty.
        if any(each.is_down for each in statistics.values()) or api.stopped([*work, *delays, DEAD]):
            return set()
    counts = count_queues(broker, [*work, *delays, DEAD])
    used = {name for name, each in counts.items() if each.ready}
    used |= {name for name, each in statistics.items() if each.unacknowledged or each.held_back}
    # An invalid notification becomes a dead letter without a claim. A hold postpones nearly all.
    if DEAD in used or stores.ledger.restore.state().waiting:
        return set()
    return {name for name in work - used if not stores.ledger.has_postponed(name, [*used & delays])}
