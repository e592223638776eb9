"""What a history has asked for and observed, and what may arrive according to that.

It never asks Notify. Each request has a code in its content, by which it is found in any message.
"""

import re
from dataclasses import dataclass, field
from datetime import UTC
from itertools import count
from typing import NamedTuple

from notify.core.family import ancestor_ids, run_id
from notify.core.kinds import Kind
from notify.core.person import person_key
from notify.core.quiet_hours import quiet_period


def request_ids(text):
    return [f"shop:{code}" for code in re.findall(r"#(\d+x\d+)", text)]


@dataclass
class ModelPerson:
    id: str
    sms: str | None
    email: str | None
    on: bool = True
    paid: bool = False
    quiet: tuple = ()
    topics: set = field(default_factory=set)


@dataclass
class Target:
    """One request for one person or endpoint. ``id`` is that of its run or delivery."""

    id: str
    request: str
    person: ModelPerson | None = None
    path: str | None = None
    topics: set | None = None
    """Those through which a broadcast still reaches the person; None if it needs none."""
    sends_every_step: bool = False
    workflow: str = ""
    sms_answers: set = field(default_factory=set)
    """The values that the condition of its SMS has had since the request."""


class Arrival(NamedTuple):
    id: str
    channel: str
    targets: list


class Model:
    """Times are ticks, which only order things."""

    def __init__(self):
        self.tick = count(1).__next__
        self.requests, self.targets = {}, {}
        self.published, self.published_at = {}, {}
        self.taken = set()
        """The derived ids that unrelated notifications have."""
        self.cancelled, self.left, self.overruled = {}, {}, {}
        """When each id was last cancelled, lost its topics, and was replayed deliberately."""
        self.asked_to_cancel, self.asked_to_withdraw = {}, set()
        self.withdrawn, self.without_tenant, self.disabled = set(), set(), set()
        self.passed_over = set()
        """Each event with the paths of the endpoints that were disabled when it fanned out."""
        self.replayed, self.arrivals, self.problems = set(), [], []

    def expect(self, holds, problem, id):
        if not holds:
            self.problems.append(f"{problem}: {id}")

    def note_published(self, notification):
        if "replay" in notification.labels:
            self.replayed.add(notification.id)
        if notification.kind is not Kind.PLAIN:
            self.published.setdefault(notification.id, notification)
            self.published_at.setdefault(notification.id, self.tick())

    def targets_of(self, notification, text=None):
        """The targets whose content a message or a delivery has."""
        if notification.kind is Kind.DELIVERY:
            return [self.targets[notification.id]]
        if notification.kind is not Kind.MESSAGE:
            return []
        run = self.published[ancestor_ids(notification.id, notification.labels)[0]]
        return [
            self.targets.get(id) or self.targets[run_id(id, person_key(run.recipient))]
            for id in request_ids(text or notification.body)
        ]

    def lineage(self, id, target):
        """The ids by which a target's content in this notification can be cancelled."""
        return {id, *ancestor_ids(id, self.published[id].labels), target.id, target.request}

    def cancelled_at(self, id, target, *, or_asked=False):
        """When the first cancellation succeeded that no operator has overruled since, or None."""
        lineage = self.lineage(id, target)
        overruled = max(self.overruled.get(each, 0) for each in lineage)
        cancelled = self.asked_to_cancel if or_asked else self.cancelled
        times = (cancelled.get(each, 0) for each in lineage)
        return min((at for at in times if at > overruled), default=None)

    def note_arrival(self, notification, recipient, text, now):
        id, targets = notification.id, self.targets_of(notification, text)
        self.arrivals.append(Arrival(id, notification.channel, targets))
        any_wanted = any(not self.cancelled_at(id, e) and e.id not in self.left for e in targets)
        for target in targets:
            for what, at in (
                ("its cancellation", self.cancelled_at(id, target)),
                ("the person left the topic", self.left.get(target.id)),
            ):
                # A digest's message that is rendered already goes out for its other items.
                allowed = not at or (any_wanted and self.published_at[id] < at)
                self.expect(allowed, f"arrived after {what}", f"{target.id} in {id}")
            self.expect(target.request not in self.without_tenant, "its tenant was deleted", id)
            self._check_recipient(notification, target, recipient, now)

    def _check_recipient(self, notification, target, recipient, now):
        id, channel, person = notification.id, notification.channel, target.person
        if person is None:
            self.expect(recipient == target.path, "sent to another endpoint", id)
            self.expect(recipient not in self.disabled, "sent to a disabled endpoint", id)
            return
        address = person.id if channel == "inbox" else getattr(person, channel)
        self.expect(recipient == address, "sent to another address", id)
        self.expect(person.on, "sent after an opt-out", id)
        self.expect(channel != "sms" or True in target.sms_answers, "its condition was false", id)
        channels = self.requests[target.request].get("channels", [channel])
        self.expect(channel in channels, "sent outside its channels", id)
        is_quiet = channel != "inbox" and quiet_period(person.quiet, UTC, now)
        self.expect(not is_quiet, "sent in quiet hours", id)
