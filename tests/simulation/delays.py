"""Finds the time in which a message was not sent although nothing kept it from a provider.

A fault explains a delay only if it affected that message: it hit Redis, both workers, a worker that
had the message, or every provider that may send it. Times are pairs of a beginning and an end.
"""

from functools import reduce

from notify.stores.ledger.worker_notes import RENEW_EVERY
from tests.simulation.observer import LEASE
from tests.simulation.routes import providers_for
from tests.simulation.servers import AWAITED_FOR

PATIENCE = 8
"""So many seconds may pass without a reason, such as a short delay queue and a worker's checks."""
RECEIPTS_FOR_A_STREAK = 5
_LONGEST_FREEZE = 45
_RETRY = 20
# A message that is not urgent may wait so long after a refusal, or if it has found no provider.
_SLOW_RETRY = 80
# A breaker opens after so many requests, if most have failed. Its probe, and then a waiting
# message, can take so long.
_BREAKER_MINIMUM, _BREAKER_AFTERMATH = 3, 50


def unexplained_wait(notification, began, ended, world, generation=1):
    """The longest part of that time which no fault explains, in seconds."""
    observer = world.observer
    providers = providers_for(notification, world, generation)
    unusable = {name: _unusable(name, observer) for name in providers}
    reasons = [
        *observer.absences["Redis"],
        *_common(observer.absences["worker 1"], observer.absences["worker 2"]),
        *reduce(_common, unusable.values()),
    ]
    if observer.first_loss_at < ended:  # Only the archiver ends the hold after a loss.
        reasons += [e for e in observer.absences["archiver"] if e[1] > observer.first_loss_at]
    for delivery in observer.deliveries[notification.id]:
        if delivery.is_cut_off:
            reasons += awaiting_workers(observer)
        pins = _possible_pins(delivery, unusable, world)
        reasons += _interruptions(delivery) + _retry(delivery, unusable, bool(pins), observer)
        reasons += _common([(delivery.began_at, ended)], [e for n in pins for e in unusable[n]])
    longest, explained_until = 0.0, began
    for start, end in [*sorted(each for each in reasons if each[0] < ended), (ended, ended)]:
        longest, explained_until = max(longest, start - explained_until), max(explained_until, end)
    return longest


def awaiting_workers(observer):
    """When a redelivered message may wait to learn whether a restart has lost its claim."""
    return [(at, at + AWAITED_FOR + 2 * RENEW_EVERY) for _, at in observer.restarts]


def _common(first, second):
    both = ((max(a[0], b[0]), min(a[1], b[1])) for a in first for b in second)
    return [(start, end) for start, end in both if start < end]


def _unusable(provider, observer):
    """When a provider was down, or had failed so often that its breaker may have been open."""
    return observer.absences[provider] + _tripped(provider, observer)


def _tripped(provider, observer):
    needed = _BREAKER_MINIMUM - (provider in observer.responsive)
    failures = observer.failures[provider][needed - 1 :]
    return [(at, at + _BREAKER_AFTERMATH) for at in failures]


def may_be_tripped(provider, at, observer):
    """Whether a provider's breaker may have been open at that time."""
    return any(start <= at <= end for start, end in _tripped(provider, observer))


def _possible_pins(delivery, providers, world):
    """The providers that may have the message from this delivery or an earlier one.

    No other gets it while their breakers are closed.
    """
    if not world.setup.resends(delivery.notification.channel):
        return []
    earlier = [e for e in world.observer.deliveries[delivery.id] if delivery.follows(e)]
    if any(each.lacks_outcome for each in earlier):
        return [*providers]
    return [each.provider for each in earlier if each.is_unanswered]


def _interruptions(delivery):
    """Another worker waits for the end of the lease, and then for a retry."""
    return [
        (at, at + _LONGEST_FREEZE * (fault == "freeze") + LEASE + _RETRY)
        for at, fault in delivery.troubles
    ]


def _is_usable(provider, at, observer):
    return not any(start <= at <= end for start, end in _unusable(provider, observer))


def _is_on_trial(provider, at, observer):
    """Whether its breaker may still be half open, and another message has taken the one trial."""
    was_tripped = any(start < at for start, _ in _tripped(provider, observer))
    return was_tripped and any(
        at - 1.5 < each <= at + 0.1 for each, _ in observer.requests[provider]
    )


def may_lose_messages(provider, at, observer):
    """Whether a provider has reported so many messages as undelivered that it may be avoided."""
    failed = (
        any(each.provider == provider and each.blames and each.at <= at for each in receipts)
        for receipts in observer.receipts.values()
    )
    return sum(failed) >= RECEIPTS_FOR_A_STREAK


def _retry(delivery, providers, is_pinned, observer):
    """The wait after a delivery that found no provider left to try, or none at all.

    Only an urgent message must fall back to a provider that loses messages, from its first retry.
    """
    at = delivery.requests[-1].at if delivery.requests else delivery.ended_at
    tried = {each.provider for each in delivery.requests}
    is_urgent = delivery.notification.priority == "urgent"
    tries_all = is_urgent and delivery.envelope.attempt > 1
    is_left = (
        _is_usable(name, at, observer)
        and not _is_on_trial(name, at, observer)
        and (tries_all or not may_lose_messages(name, at, observer))
        for name in providers
        if name not in tried
    )
    if not delivery.is_unanswered and (delivery.status == 200 or (any(is_left) and not is_pinned)):
        return []
    is_slow = (delivery.status or not tried) and not is_urgent
    queued_at = delivery.ended_at if delivery.troubles else at
    return [(at, queued_at + (_SLOW_RETRY if is_slow else _RETRY))]
