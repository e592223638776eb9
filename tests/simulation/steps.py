"""Checks the deadlines of messages, and that runs take their steps in time, and none too many."""

from collections import defaultdict

from notify.core.family import message_id, parent_id
from notify.core.kinds import Kind
from notify.core.lifecycle.receipts import ReceiptState
from tests.simulation.delays import PATIENCE, unexplained_wait

WAIT = 120
"""The seconds that every step with a successor waits."""


def check_steps(world):
    model, observer, steps = world.model, world.observer, defaultdict(list)
    for id, envelope in observer.envelopes.items():
        message = envelope.notification
        if envelope.kind is Kind.MESSAGE:
            _check_deadline(message, world)
            if message.channel != "inbox":
                steps[parent_id(id, message.labels)].append(message)
        elif id in model.requests:
            is_kept = message.expires_at == model.requests[id].get("expires_at")
            model.expect(is_kept, "has another deadline than its request", id)
    for run, (first, *later) in steps.items():
        if model.published[run].kind is Kind.RUN:
            _check_in_time(first, _first_due(run, first, world), world)
        for message in later:
            _check_fallback(first, message, world)


def _beginning(message, observer):
    """The earliest and the latest time at which a message's step can have begun.

    An evaluation that a fault has hit may have fixed the step, and left it to a later one.
    """
    published = observer.publications[message.id][1]
    evaluations = observer.deliveries[parent_id(message.id, message.labels)]
    possible = (e for e in evaluations if e is published.by or e.troubles or e.is_forgotten)
    return min(each.began_at for each in possible), published.at


def _check_deadline(message, world):
    """A run's message expires only at the end of a step that has a successor."""
    if message.expires_at:
        earliest, latest = _beginning(message, world.observer)
        versions = (each for target in world.model.targets_of(message) for each in target.versions)
        is_right = any(message.channel in each.waiting for each in versions)
        is_right &= earliest - 1 <= message.expires_at.timestamp() - WAIT <= latest + 1
        world.model.expect(is_right, "has another deadline than its step", message.id)


def _first_due(run, message, world):
    """A step whose only usable channel is the inbox sends no other message, but still waits."""
    item = world.model.published.get(message_id(run, "inbox"))
    versions = world.model.targets_of(message)[0].versions
    if item and message.channel == "email" and any("inbox" in each.waiting for each in versions):
        return _beginning(item, world.observer)[1] + WAIT
    return world.observer.publications[run][1].at


def _check_in_time(message, due, world):
    """A step begins when it is due, unless its run has met a fault, quiet hours or a replay."""
    model, run = world.model, parent_id(message.id, message.labels)
    targets = model.targets_of(message)
    may_sleep = any(e.person.has_had_quiet_hours and not model.is_urgent(e) for e in targets)
    if not may_sleep and run not in model.replayed:
        began = world.observer.publications[message.id][1].at
        is_in_time = unexplained_wait(model.published[run], due, began, world) <= PATIENCE
        model.expect(is_in_time, "its step began too late", message.id)


def _check_fallback(first, second, world):
    """After a message has arrived, only its receipt or the end of its wait lets the run go on."""
    model, observer = world.model, world.observer
    earliest, latest = _beginning(second, observer)
    sent = [e for e in observer.deliveries[first.id] if e.status == 200 and e.generation == 1]
    if not sent or observer.first_loss_at < latest:
        return
    receipt, is_denied = model.receipts.get(first.id, {}).get(1), (first.id, 1) in model.denied
    if not is_denied and not any(each.was_interrupted() for each in sent):
        has_waited = latest >= _beginning(first, observer)[0] + WAIT
        model.expect(has_waited, "its step began too early", second.id)
    _check_in_time(second, max(_beginning(first, observer)[1] + WAIT, sent[0].ended_at), world)
    if receipt is ReceiptState.DELIVERED and not is_denied:
        known_at = max(observer.receipts[first.id, 1][0].at, sent[0].ended_at)
        is_applied = observer.applied_at(known_at) < earliest
        model.expect(not is_applied, "its step began after the person was reached", second.id)
