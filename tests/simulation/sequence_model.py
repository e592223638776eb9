"""What the manual promises for each step and ``send_at``. It uses none of Notify's code.

Times are seconds since 1970. A status is a state, with its reason after a slash if it has one.
"""

import math
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

HOUR, DAY = 3600, 86400
RETENTION, LIFETIME = 3 * DAY, 5 * HOUR // 2
_STEP_GRACE, _SEND_AT_GRACE, _JUST_PASSED, _KEEP_SENT = 7 * DAY, HOUR, 300, 7 * DAY
SUBSCRIBER = "watcher"
"""The only subscriber of the topic."""


class Step(NamedTuple):
    """A step in a sequence's file. ``before`` counts from the variable ``start``."""

    name: str
    after: int | None = None
    before: int | None = None
    to: str = "person"
    """Or else "role" or "topic"."""
    workflow: str = "plain"
    """Or else "other", or "brief", whose template expires after the ``LIFETIME``."""
    even_if_acknowledged: bool = False

    def __str__(self):
        when = f"after {self.after / HOUR:.1f} h" if self.after else "before" if self.before else ""
        flags = self.workflow, "even if acknowledged" * self.even_if_acknowledged
        return ", ".join(filter(None, (f"{self.name} to the {self.to}", when, *flags)))


class Stage(StrEnum):
    """How far an item has come. Those from ``SENT`` on are final."""

    UNSTORED = "never stored"
    SCHEDULED = "scheduled"
    QUEUED = "queued"
    LOST = "lost"
    SENT = "sent"
    OVERDUE = "overdue"
    EXPIRED = "expired"
    TOO_LATE = "past its grace"
    UNKNOWN = "unknown"
    STOPPED = "stopped"


_OPEN = Stage.UNSTORED, Stage.SCHEDULED, Stage.QUEUED
_STATUSES = {
    Stage.SCHEDULED: {"scheduled"},
    Stage.QUEUED: {"queued"},
    Stage.LOST: {"failed/lost"},
    Stage.SENT: {"routed", "sent"},
    Stage.OVERDUE: {"skipped/overdue"},
    Stage.EXPIRED: {"skipped/expired"},
    Stage.TOO_LATE: {"failed/expired"},
    Stage.UNKNOWN: {"unknown/unknown_outcome"},
}
_FINAL_STOPS = {"acknowledged", "cancelled", "erased", "id"}
_LOOK_ENDED = {"failed/lost", "None/no_record", "skipped/expired"}
_ERASED = {"None/erased", "cancelled/erased"}


@dataclass(eq=False, kw_only=True)
class Item:
    """A step or a ``send_at``. ``stops`` has the endings and cancellations that cover it."""

    id: str
    recipient: str
    due: float
    expires: float = math.inf
    step: Step | None = None
    stage: Stage = Stage.UNSTORED
    stops: set = field(default_factory=set)
    stored_at: float = 0.0
    lost_at: float = math.inf
    was_lost_cancelled: bool = False
    """Then a lift has no content to restore, and the status may stay ``cancelled``."""
    is_half_repeated: bool = False
    """Whether the repeat of a lost one has crashed, perhaps before it changed the status."""
    may_be_purged: bool = False
    """Whether a copy has brought it back so late that the archive could have purged its record."""
    is_noted: bool = True
    """Whether Redis knows it while it is in a queue. A crash or a loss can take that note."""
    copies: dict = field(default_factory=dict)
    """For each of "export" and "snapshot" that has it, its ``stored_at`` there."""

    @property
    def grace_ends(self):
        """Until when a beat publishes it. A worker skips a step that has expired."""
        if self.step is None:
            return max(self.due, self.stored_at) + _SEND_AT_GRACE
        return (self.expires if self.expires < math.inf else self.due) + _STEP_GRACE

    def is_completable(self, now):
        """Whether a repeat stores it. After a retention, nothing shows that it was not sent."""
        return now < min(self.expires, self.due + RETENTION)

    def fire(self, now):
        """A beat runs."""
        if self.stage is Stage.SCHEDULED and self.due <= now:
            if self.stops:
                self.stage = Stage.STOPPED
            else:
                self.stage = Stage.QUEUED if now < self.grace_ends else Stage.TOO_LATE

    def deliver(self, now):
        """The workers run."""
        if self.stage is Stage.QUEUED:
            if self.stops:
                self.stage = Stage.STOPPED
            elif self.recipient == SUBSCRIBER and self.due + RETENTION < now:
                self.stage = Stage.TOO_LATE  # Some subscribers could get it twice.
            elif self.expires < now:
                self.stage = Stage.EXPIRED
            else:
                self.stage = Stage.SENT

    def copy_to(self, name):
        self.copies.pop(name, None)
        if self.stage is Stage.SCHEDULED:
            self.copies[name] = self.stored_at

    def lose(self, now, copies):
        """Redis is lost, and recovered from the first of these ``copies`` that has the item."""
        self.is_noted = False
        found = [self.copies[each] for each in copies if each in self.copies]
        is_wanted = self.stage is Stage.LOST and not self.stops & _FINAL_STOPS
        if found and (self.stage is Stage.SCHEDULED or is_wanted):
            self.stage, self.stored_at = Stage.SCHEDULED, found[0]
            self.may_be_purged = self.due + _KEEP_SENT < now
        elif self.stage is Stage.SCHEDULED:
            may_be_sent = self.due <= now and not self.stops
            self.stage, self.lost_at = Stage.UNKNOWN if may_be_sent else Stage.LOST, now
        self.was_lost_cancelled |= self.stage is Stage.LOST and bool(self.stops)

    def may_be_forgotten(self, now):
        """Whether Redis need not know the id of one that is lost or queued."""
        if self.stage is Stage.LOST:
            return self.lost_at + RETENTION < now + HOUR
        return self.stage is Stage.QUEUED and not self.is_noted

    def statuses(self, now):
        """The statuses that are true."""
        true = {*_STATUSES.get(self.stage, ())}
        if self.stage is Stage.UNSTORED or (self.stage is Stage.QUEUED and not self.is_noted):
            late = "skipped/expired" if now < self.due + RETENTION else "None/no_record"
            true |= {"None", "None/not_stored" if self.is_completable(now) else late}
            if 0 < self.due + RETENTION - now <= 1:  # The stored time is rounded down.
                true.add("None/no_record")
        if self.stage in _OPEN and self.is_half_repeated:
            true.add("failed/lost")
        if self.stops and self.stage in _OPEN:
            true &= {"None", "None/no_record", "None/not_stored", "skipped/expired"}
        if self.stops and self.stage not in (Stage.SENT, Stage.OVERDUE):
            true.add("cancelled/cancelled")
            true |= {"cancelled/acknowledged"} if "acknowledged" in self.stops else set()
        if self.stage is Stage.STOPPED or (self.stage is Stage.LOST and self.was_lost_cancelled):
            true.add("cancelled/cancelled")
        if "erased" in self.stops:  # The reason was in the record.
            true |= _ERASED | {each.partition("/")[0] for each in true}
        return true

    def own_statuses(self, now):
        """The same under its own id, which is unknown if it was never stored, or is erased."""
        has_no_record = self.stage is Stage.OVERDUE or "erased" in self.stops
        return self.statuses(now) | ({"None"} if has_no_record else set())


@dataclass(eq=False, kw_only=True)
class Request:
    """A sequence with its ``steps``, or else a ``send_at``. ``items`` exist once it is accepted."""

    id: str
    person: str
    group: str
    at: float
    """The variable ``start``, or the ``send_at``."""
    steps: tuple = ()
    role: str | None = None
    items: list = field(default_factory=list)
    started: float = math.inf
    endings: set = field(default_factory=set)
    may_stay_cancelled: bool = False
    """Whether it may have been acknowledged during a cancellation that can be lifted."""

    def accept(self, now):
        self.started = now
        if not self.steps:
            self.items = [Item(id=self.id, recipient=self.person, due=self.at)]
            return
        self.items = [self._plan(each) for each in self.steps]
        planned = [each for each in self.items if each.stage is not Stage.OVERDUE]
        for item in planned:
            if (item.step.after or item.step.before) and not item.step.even_if_acknowledged:
                later = [e for e in planned if e.recipient == item.recipient and e.due > item.due]
                for each in later:
                    replaces = item.step.before or each.step.workflow == item.step.workflow
                    if replaces and each.due == min(one.due for one in later):
                        item.expires = min(item.expires, each.due)

    def deliver(self, now):
        """The workers run. Returns the pairs of items that must have arrived in their order."""
        pairs, sent = [], []
        for item in sorted(self.items, key=lambda each: each.due):
            was_queued = item.stage is Stage.QUEUED
            item.deliver(now)
            if was_queued and item.stage is Stage.SENT:
                keeps_order = item.step and not item.step.before
                earlier = [each for each in sent if each.recipient == item.recipient][-1:]
                known = (e for e in earlier if e.is_noted and now < e.due + RETENTION)
                pairs += [(each, item) for each in known if keeps_order]
                sent.append(item)
        return pairs

    def _plan(self, step):
        due = self.at - step.before if step.before else self.started + (step.after or 0)
        recipient = {"person": self.person, "role": self.role, "topic": SUBSCRIBER}[step.to]
        item = Item(id=f"{self.id}:{step.name}", recipient=recipient, due=due, step=step)
        if due < self.started - _JUST_PASSED:
            item.stage = Stage.OVERDUE
        if step.workflow == "brief":
            item.expires = due + LIFETIME
        if step.before:
            item.expires = min(item.expires, self.at)
        return item

    @property
    def forgotten_at(self):
        return max(self.started, *(each.due for each in self.items)) + RETENTION

    def may_be_refused(self, now):
        """A ``send_at`` whose time has passed is, unless Redis knows that it was lost."""
        is_lost = any(e.stage is Stage.LOST and not e.may_be_forgotten(now) for e in self.items)
        return not (self.steps or now < self.at or is_lost)

    def store(self, item, now, *, has_crashed):
        """A request, or its repeat, has come as far as this item."""
        was_lost = item.stage is Stage.LOST or item.is_half_repeated
        item.is_half_repeated = has_crashed and was_lost
        if item.stage not in (Stage.UNSTORED, Stage.LOST):
            return
        item.is_noted = not has_crashed
        if item.step is None:
            item.stage, item.stored_at = Stage.SCHEDULED, now
        elif item.is_completable(now) and not item.stops & _FINAL_STOPS:
            item.stage = Stage.SCHEDULED if item.due > self.started else Stage.QUEUED

    def covered_by(self, ending):
        spares = ending == "acknowledged"
        return [each for each in self.items if not (spares and each.step.even_if_acknowledged)]

    def end(self, ending):
        self.endings.add(ending)
        for each in self.covered_by(ending):
            each.stops.add(ending)

    def erase(self, person):
        if person == self.person:
            self.endings.add("erased")
        for each in self.items:
            if person in (self.person, each.recipient):
                each.stops.add("erased")

    def states(self, now):
        """The states of the sequence that are true."""
        if self.endings & {"cancelled", "erased"}:
            return {"cancelled"}
        wanted = [each for each in self.items if each.stage is not Stage.OVERDUE]
        if "acknowledged" in self.endings:
            wanted = [each for each in wanted if each.step.even_if_acknowledged]
        unsent = [each for each in wanted if each.stage is not Stage.SENT]
        stopped = [each for each in unsent if "cancelled/cancelled" in each.statuses(now)]
        waiting = [e for e in unsent if e.stage in _OPEN]
        waiting = [e for e in waiting if e.stage is not Stage.UNSTORED or e.is_completable(now)]
        is_running = any(each not in stopped for each in waiting)
        true = {"running" if is_running else "finished"}
        if any("None/not_stored" in each.statuses(now) for each in waiting):
            true.add("running")
        if all(each in stopped or each.statuses(now) & _LOOK_ENDED for each in waiting):
            true.add("finished")
        if "acknowledged" in self.endings:
            true = {"acknowledged", "cancelled"} if self.may_stay_cancelled else {"acknowledged"}
        # The manual leaves open how much a label or a recipient must cover.
        return true | {"cancelled"} if stopped and not is_running else true
