"""Decides from the calls, the receipts and the faults which messages get a second try.

``Excuses`` judges whether a second try arrives, and ``Reports`` what Notify says of it.
"""

from notify.core.channels import has_phone_numbers
from notify.core.labels import UNTIL_LABEL
from tests.simulation.carriers import BLOCK, UNDELIVERED
from tests.simulation.routes import providers_for
from tests.simulation.setups import SECOND_TRY_WITHIN


def check_second_tries(world):
    for id, deliveries in world.observer.deliveries.items():
        firsts = [each for each in deliveries if each.generation == 1 and each.status == 200]
        if id in world.observer.second_tries:
            _check_allowed(id, firsts, world)
        if len(firsts) == 1 and world.observer.receipts[id, 1]:
            _check_begun(firsts[0], world)


def is_eligible(message, world):
    """Whether a message can get a second try. A run that falls back after its receipt needs none.

    ``steps.py`` checks that a run's message has a deadline only if a later step can replace it.
    """
    if not (world.setup.has_second_tries and has_phone_numbers(message.channel)):
        return False
    falls_back = message.labels.get(UNTIL_LABEL) == "delivered" and message.expires_at
    is_urgent = message.priority == "urgent"
    return is_urgent and not falls_back and len(providers_for(message, world)) > 1


def stopping_receipts(id, observer):
    """The receipts of a first try that say that it has arrived, or that the person blocks it."""
    return [each for each in observer.receipts[id, 1] if each.blames in (None, BLOCK)]


def deadline(id, accepted_at, model):
    """Until when a second try may begin. A step's deadline ends with the first acceptance."""
    expires_at = model.requests.get(id, {}).get("expires_at")
    until = accepted_at + SECOND_TRY_WITHIN
    return min(until, expires_at.timestamp()) if expires_at else until


def _check_begun(first, world):
    """The archiver publishes it as soon as it knows of both the acceptance and the receipt."""
    model, observer, id = world.model, world.observer, first.id
    is_recorded = not first.is_unanswered and not first.lacks_outcome
    if not (is_recorded and is_eligible(first.notification, world)):
        return
    targets = model.targets_of(first.notification)
    is_cancelled = any(model.cancelled_at(id, each, or_asked=True) for each in targets)
    applied_at = observer.applied_at(max(observer.receipts[id, 1][0].at, first.ended_at))
    is_in_time = applied_at < deadline(id, first.sending_at, model)
    is_stopped = any(each.at < applied_at for each in stopping_receipts(id, observer))
    if is_in_time and not is_cancelled and not is_stopped:
        world.demand("a second try follows a failed receipt", id in observer.second_tries, id)


def _check_allowed(id, firsts, world):
    """The observer has checked STOPs, cancellations and the expiry, as for every send."""
    observer, expect = world.observer, world.model.expect
    receipts = observer.receipts[id, 1]
    has_failed = receipts and receipts[0].state is UNDELIVERED and receipts[0].blames != BLOCK
    expect(has_failed, "got a second try without a receipt that allows one", id)
    expect(is_eligible(world.model.published[id], world), "is not eligible for a second try", id)
    seconds = [each for each in observer.deliveries[id] if each.generation == 2]
    if not (has_failed and any(each.requests for each in seconds)):
        return
    began_at = min(each.claimed_at for each in seconds if each.claimed_at)
    recorded_at = max(each.settled_at for each in firsts if each.settled_at < began_at)
    expect(began_at <= deadline(id, recorded_at, world.model), "its second try began late", id)
    for stop in stopping_receipts(id, observer):
        applied_at = observer.applied_at(max(stop.at, recorded_at))
        for each in seconds:
            if applied_at < each.began_at and not observer.has_lost(stop.at, each.ended_at):
                world.demand("a delivery or a block stops a second try", not each.requests, id)
