"""What a history has asked for and observed, and what may arrive according to that.

It never asks Notify. Each request has a code in its content, by which it is found in any message.
"""

import json
import re
from dataclasses import dataclass, field
from datetime import UTC
from itertools import count
from typing import NamedTuple

from notify.core.channels import PHONE_CHANNELS
from notify.core.directory.person import person_key
from notify.core.directory.quiet_hours import quiet_period
from notify.core.family import ancestor_ids, run_id
from notify.core.kinds import Kind
from notify.core.labels import UNTIL_LABEL
from tests.simulation.consent import Consent

IN_QUIET_HOURS = "sent in quiet hours"
_FALSE_CONDITION, _OTHER_CHANNEL = "its condition was false", "sent outside its channels"
NO_EXCUSES = {IN_QUIET_HOURS, _FALSE_CONDITION, _OTHER_CHANNEL}
"""Objections that only delay a message, or mean that it should never have been made."""
LETTERS = {"shop": "x", "bank": "y"}
"""The applications, each with the letter in the codes of its requests."""
_APPLICATIONS = {letter: name for name, letter in LETTERS.items()}


def request_ids(text):
    found = re.findall(r"#(\d+([xy])\d+)", text)
    return [f"{_APPLICATIONS[letter]}:{code}" for code, letter in found]


def application_of(id):
    return "bank" if id.startswith("bank:") else "shop"


@dataclass
class ModelPerson:
    id: str
    sms: str | None
    email: str | None
    whatsapp: str | None = None
    on: bool = True
    paid: bool = False
    quiet: tuple = ()
    has_had_quiet_hours: bool = False
    topics: set = field(default_factory=set)
    former: set = field(default_factory=set)
    """The addresses that the person no longer has."""


class Version(NamedTuple):
    """A workflow's channels, and the variables that its text shows after the code."""

    steps: set
    always: set
    waiting: set
    """The channels of the steps that have a successor."""
    variables: tuple


@dataclass(eq=False)
class Target:
    """One request for one recipient. ``id`` is that of its run, delivery or plain message."""

    id: str
    request: str
    person: ModelPerson | None = None
    path: str | None = None
    """The path of its endpoint, or the address of a plain message."""
    topics: set | None = None
    """Those through which a broadcast still reaches the person; None if it needs none."""
    sends_every_step: bool = False
    workflow: str = ""
    sms_answers: set = field(default_factory=set)
    """The values that the condition of its SMS has had since the request."""
    versions: list = field(default_factory=list)
    """Each version of its workflow since the request."""


class Arrival(NamedTuple):
    id: str
    channel: str
    targets: list


class Model:
    """Times are ticks, which only order things."""

    def __init__(self):
        self.tick = count(1).__next__
        self.requests, self.values, self.targets = {}, {}, {}
        self.consent = Consent()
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
        self.receipts = {}
        """What providers have reported of each id, by its generation."""
        self.second_tries = set()
        """The ids of the messages that the archiver has published again."""
        self.denied = set()
        """The ids and generations with a failed receipt. On WhatsApp, a delivery may follow."""

    def expect(self, holds, problem, id):
        if not holds:
            self.problems.append(f"{problem}: {id}")

    def mark_counted(self, notification, rendered_at=None):
        if "replay" in notification.labels:
            self.replayed.add(notification.id)
        if notification.kind not in (Kind.PLAIN, Kind.CALLBACK) or notification.id in self.requests:
            self.published.setdefault(notification.id, notification)
            self.published_at.setdefault(notification.id, rendered_at or self.tick())

    def targets_of(self, notification, text=None):
        """The targets whose content a message or a delivery has."""
        is_requested = notification.kind is Kind.PLAIN and notification.id in self.requests
        if notification.kind is Kind.DELIVERY or is_requested:
            return [self.targets[notification.id]]
        if notification.kind is not Kind.MESSAGE:
            return []
        run = self.published[ancestor_ids(notification.id, notification.labels)[0]]
        return [
            self.targets.get(id) or self.targets[run_id(id, person_key(run.recipient))]
            for id in request_ids(text or notification.body)
        ]

    def targets_behind(self, id):
        """The targets of a notification of any kind. For a digest, all that may have joined it."""
        own, targets = self.published[id], self.targets.values()
        if own.kind is Kind.DIGEST:
            return [each for each in targets if id in self.possible_digests(each)]
        return self.targets_of(own) or [e for e in targets if id in (e.id, e.request)]

    def is_of_a_digest(self, id):
        """Whether it is a digest, or a digest's message."""
        family = (id, *ancestor_ids(id, self.published[id].labels))
        return any(self.published[e].kind is Kind.DIGEST for e in family if e in self.published)

    def is_urgent(self, target):
        return self.requests[target.request].get("priority") == "urgent"

    def _is_still_urgent(self, target):
        """A replay gives an urgent run the normal priority."""
        return self.is_urgent(target) and target.id not in self.replayed

    def is_stopped(self, message, *, is_urgent):
        """Whether a STOP forbids sending the message now."""
        application = application_of(message.id)
        return self.consent.forbids(
            message.channel, message.recipient, application, is_urgent=is_urgent
        )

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

    def possible_digests(self, target):
        """The ids of the digests that a run may have joined."""
        own = Kind.DIGEST, target.person and target.person.id, target.workflow
        return [id for id, e in self.published.items() if (e.kind, e.recipient, e.template) == own]

    def unusable_channels(self, target, gone):
        """The channels on which a target cannot be sent now. ``gone`` has responded with 410."""
        if (person := target.person) is None:
            return {"webhook"} if target.path in self.disabled | gone else set()
        has_sms = person.sms and (person.paid or "-if" not in target.workflow)
        usable = {"sms": has_sms, "whatsapp": person.whatsapp, "email": person.email, "inbox": True}
        application, is_urgent = application_of(target.id), self._is_still_urgent(target)
        for each in PHONE_CHANNELS:
            if self.consent.forbids(each, getattr(person, each), application, is_urgent=is_urgent):
                usable[each] = False
        wanted = self.requests[target.request].get("channels", usable) if person.on else ()
        return {each for each in usable if not (usable[each] and each in wanted)}

    def note_arrival(self, notification, recipient, text, objections):
        """Takes what a provider has got. ``objections`` are those from the moment of the claim."""
        id, targets = notification.id, self.targets_of(notification, text)
        self.arrivals.append(Arrival(id, notification.channel, targets))
        if id not in self.taken:
            self.expect(self._has_its_content(id, targets, text), "sent with other content", id)
        for target in targets:
            own = self._addresses(target, notification.channel)
            self.expect(recipient in own, "misdirected", id)
            self.expect(target.path or recipient == notification.recipient, "redirected", id)
        self.problems += [f"{what}: {id}" for what, id in objections]

    def _addresses(self, target, channel):
        """All that the recipient has had. ``_rules`` checks which one was current."""
        if (person := target.person) is None:
            return {target.path}
        if channel == "inbox":
            return {person.id}
        return {getattr(person, channel), *person.former}

    def _has_its_content(self, id, targets, text):
        """Compares the text with what the requests have said, not with what Notify has queued."""
        if not targets:
            return False
        own, values = self.published[id], self.values[targets[0].request]
        if own.kind is Kind.DELIVERY:
            return json.loads(text)["data"] == values
        if own.kind is Kind.PLAIN:
            return text == f"#{values['code']}"
        parent = self.published[ancestor_ids(id, own.labels)[0]]
        if parent.kind is Kind.DIGEST:
            items = self.targets_behind(parent.id)
            is_waiting = (not self.is_urgent(e) or e.id in self.replayed for e in targets)
            return len({*targets}) == len(targets) and {*targets} <= {*items} and all(is_waiting)
        shown = ("".join(values.get(e, "?") for e in v.variables) for v in targets[0].versions)
        texts = {f"#{values['code']} {each}".strip() for each in shown}
        return targets == [self.targets[parent.id]] and text.strip() in texts

    def objections(self, notification, now):
        """Lists what would be wrong with sending a message or a delivery now, each with an id."""
        id, targets, found = notification.id, self.targets_of(notification), []
        any_wanted = any(not self.cancelled_at(id, e) and e.id not in self.left for e in targets)
        for target in targets:
            for what, at in (
                ("its cancellation", self.cancelled_at(id, target)),
                ("the person left the topic", self.left.get(target.id)),
            ):
                # A digest's message that is rendered already goes out for its other items.
                if at and not (any_wanted and self.published_at[id] < at):
                    found.append((f"arrived after {what}", f"{target.id} in {id}"))
            rules = self._rules(notification, target, now)
            found += [(what, id) for holds, what in rules if not holds]
        return found

    def _rules(self, notification, target, now):
        channel, person = notification.channel, target.person
        yield target.request not in self.without_tenant, "its tenant was deleted"
        is_urgent = self.is_urgent(target) and notification.priority == "urgent"
        yield not self.is_stopped(notification, is_urgent=is_urgent), "sent after a STOP"
        if person is None:
            yield target.path not in self.disabled, "sent to a disabled endpoint"
            return
        address = person.id if channel == "inbox" else getattr(person, channel)
        yield notification.recipient == address, "sent to another address"
        yield person.on, "sent after an opt-out"
        yield channel != "sms" or True in target.sms_answers, _FALSE_CONDITION
        channels = self.requests[target.request].get("channels", [channel])
        yield channel in channels, _OTHER_CHANNEL
        is_always = channel == "inbox" and UNTIL_LABEL not in notification.labels
        is_urgent = self._is_still_urgent(target)
        yield is_always or is_urgent or not quiet_period(person.quiet, UTC, now), IN_QUIET_HOURS
