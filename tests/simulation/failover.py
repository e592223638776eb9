"""Checks which providers were asked while some were failing."""

from notify.core.channels import has_phone_numbers
from tests.simulation.delays import RECEIPTS_FOR_A_STREAK, may_be_tripped
from tests.simulation.routes import providers_for

# Workers read the streaks once a second.
_UNTIL_WORKERS_KNOW = 2.5
_ATTEMPTS_FOR_A_STREAK = 3


def check_failover(world):
    for id, envelope in world.observer.envelopes.items():
        if has_phone_numbers(envelope.notification.channel) and not envelope.heartbeat:
            own = [e for e in world.observer.deliveries[id] if e.generation == envelope.generation]
            attempts = [each for each in own if each.requests]
            if attempts:
                _check_pin(attempts, world)
            if attempts and envelope.notification.priority == "urgent":
                _check_all_were_asked(own, attempts, world)
                _check_loser_is_avoided(attempts[0], world)


def _check_pin(attempts, world):
    """Only the provider that may have a message can recognise its repeat."""
    observer, pinned = world.observer, None
    for each in attempts:
        if pinned and not may_be_tripped(pinned, each.began_at, observer):
            asked = {request.provider for request in each.requests}
            world.demand("a repeat goes to the same provider", asked == {pinned}, each.id)
        if each.is_unanswered:
            pinned = each.provider
        if each.lacks_outcome or each.is_forgotten:
            pinned = None


def _check_all_were_asked(deliveries, attempts, world):
    """Unless it is pinned, an urgent message is not given up while a provider was never asked.

    The exception is a provider whose breaker was open at each attempt. A fault in a worker can keep
    an attempt from failing over, so one without a fault is needed: the last one, or a retry.
    """
    id = attempts[0].id
    has_ended_otherwise = world.observer.obstacles[id] or any(
        each.status in (200, 400) or each.is_unanswered or each.lacks_outcome for each in deliveries
    )
    retries_and_last = [*attempts[1:], *(each for each in attempts if each is deliveries[-1])]
    if not has_ended_otherwise and any(not each.troubles for each in retries_and_last):
        asked = {request.provider for each in attempts for request in each.requests}
        holds = all(
            name in asked or all(may_be_tripped(name, e.began_at, world.observer) for e in attempts)
            for name in providers_for(attempts[0].notification, world, attempts[0].generation)
        )
        world.demand("every provider is asked before an urgent message ends", holds, id)


def _check_loser_is_avoided(attempt, world):
    """An urgent message does not begin at a provider that loses messages while the other works."""
    observer, at = world.observer, attempt.began_at - _UNTIL_WORKERS_KNOW
    providers = providers_for(attempt.notification, world, attempt.generation)
    losers = [each for each in providers if _is_known_to_lose(each, at, world)]
    losers += [each for each in providers if _is_known_to_be_silent(each, attempt, observer)]
    is_clean = all(
        each not in observer.failing and not _receipts_of(each, observer)
        for each in {*providers} - {*losers}
    )
    # A restarted archiver skips the receipts that it has missed.
    has_faults = any(when <= attempt.ended_at for e in world.processes for when, _ in e.troubles)
    if len(losers) == 1 < len(providers) and is_clean and not has_faults:
        is_avoided = attempt.requests[0].provider not in losers
        world.demand("an urgent message avoids a provider that loses them", is_avoided, attempt.id)


def _is_known_to_be_silent(provider, attempt, observer):
    """Whether it has left enough messages without a response, and has responded to none.

    The worker that gets a response knows of the recovery at once.
    """
    at = attempt.began_at - _UNTIL_WORKERS_KNOW
    asked = {each for when, each in observer.requests[provider] if when < attempt.sending_at}
    is_silent = all(each.is_unanswered and each.provider == provider for each in asked)
    ended = {each.id for each in asked if each.ended_at < at}
    return is_silent and len(ended) >= _ATTEMPTS_FOR_A_STREAK


def _receipts_of(provider, observer):
    """The first receipt of each message that a provider has reported on."""
    firsts = ((id, own[0]) for (id, _), own in observer.receipts.items() if own)
    return {id: each for id, each in firsts if each.provider == provider}


def _is_known_to_lose(provider, at, world):
    """Whether receipts about enough people have blamed its account, and none has said more."""
    observer = world.observer
    receipts = _receipts_of(provider, observer)
    applied = {
        observer.envelopes[id].notification.recipient
        for id, each in receipts.items()
        if observer.applied_at(max(each.at, observer.deliveries[id][0].ended_at)) < at
    }
    all_blame = all(each.blames == "the account" for each in receipts.values())
    is_intact = observer.first_loss_at > world.now
    return all_blame and is_intact and len(applied) >= RECEIPTS_FOR_A_STREAK
