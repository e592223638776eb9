"""Finds a provider's streaks: series of failed notifications that no success has followed.

A circuit breaker needs many requests to notice a failing provider, but a streak works even at one
message a minute. Workers try a provider with a streak last, and operators are alerted. This module
derives the streaks from the results that are stored in Redis, and does no I/O itself.

A streak has one of three scopes: the whole provider, one sender, or one *route*, which is a sender
(such as a From address) together with a destination (a country or a mail domain). Attempts to send
and *receipts* (the provider's later reports on delivery) have separate streaks, because a provider
may accept messages that never arrive.

A failure's field ``evidence`` is its kind. The module ``evidence`` has these tables of kinds:

- ``NEEDED``: how many failures of each kind make a streak, from 3 to 20
- ``OF_RECEIPTS``: the kinds that come from receipts, and not from attempts
- ``OF_ANY_DESTINATION``: the kinds that no unusual destination can explain, such as an outage
- ``LOSES_MESSAGES``: the kinds after which a message cannot go to another provider in time
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, NamedTuple

from notify.formats.recipients.routes import Route
from notify.stores.limits.evidence import (
    LOSES_MESSAGES,
    NEEDED,
    OF_ANY_DESTINATION,
    OF_RECEIPTS,
    PATIENCE,
    FailureKind,
)
from notify.stores.limits.streak_functions import LAPSE
from notify.stores.limits.streak_lines import (
    Failure,
    Success,
    keys_of,
    read_failures,
    read_successes,
)

_SECOND: Final = 1_000_000
# A retry counts as waiting until this long after it was due. A failure without a retry gets the
# same grace period.
_GRACE: Final = 30 * _SECOND
# An outage is brief if its failures span less than this time.
_BRIEF_OUTAGE: Final = 120 * _SECOND
# For this time after its last failure, a streak counts as current.
_QUIET: Final = 3600 * _SECOND
# Failures for this many different recipients prove that the provider is at fault; see
# ``_prove_provider_fault``.
_MANY_RECIPIENTS: Final = 20


class Scope(NamedTuple):
    """What a streak covers: receipts or attempts, a sender, and a destination. None means all."""

    of_receipts: bool
    sender: str | None = None
    destination: str | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Streak:
    """A streak that is long enough for the provider to count as failing within its ``scope``.

    ``is_proven`` means that the provider is at fault, because no unusual destination or sender
    explains the failures. ``is_current`` is true while a retry waits. Unless the streak was a brief
    outage, it is also true for an hour after the last failure.
    """

    scope: Scope
    length: int
    since: datetime
    evidence: FailureKind
    """The kind of its latest failure, whose code is ``code``."""
    code: str
    is_proven: bool
    is_untested: bool
    """Whether the provider has had no success, and the destination could explain the failures."""
    is_current: bool
    loses_messages: bool
    """Whether a failure was of a kind that rules out a timely failover, such as a timeout."""

    @property
    def is_of_provider(self) -> bool:
        return self.scope.sender is None


@dataclass(frozen=True, kw_only=True, slots=True)
class Streaks:
    """The streaks of one provider. ``failing`` has them by scope, the widest first.

    ``rejections`` is the streak of refusals whose codes are known to blame the recipient or the
    content. It is reported, but moves no traffic to other providers. ``succeeded`` has the latest
    successes, by the keys from ``keys_of``.
    """

    failing: Mapping[Scope, Streak] = field(default_factory=dict)
    rejections: Streak | None = None
    succeeded: Mapping[str, Success] = field(default_factory=dict)

    def against(self, route: Route) -> list[Streak]:
        """Returns the streaks that are a reason to avoid this provider for a route.

        A streak of the whole provider or of a sender does not apply to a route that has had a
        success, unless the streak is proven.
        """
        found = []
        for of_receipts in (True, False):
            is_known = keys_of(route, of_receipts).route in self.succeeded
            for scope in _scopes(route, of_receipts):
                streak = self.failing.get(scope)
                if streak and (streak.is_proven or not is_known or scope.destination is not None):
                    found.append(streak)
        return found

    def without_receipts(self) -> "Streaks":
        failing = {scope: each for scope, each in self.failing.items() if not scope.of_receipts}
        return Streaks(failing=failing, rejections=self.rejections, succeeded=self.succeeded)

    @property
    def has_seen_delivery(self) -> bool:
        return keys_of(Route(), True).provider in self.succeeded


NO_STREAKS: Final = Streaks()


def read_streaks(reply: Sequence[str]) -> Streaks:
    """Derives the streaks from the reply of the Lua function ``read_results``.

    The reply has the present time, the stored failures and the stored successes. All times are
    microseconds. Results are stored under keys, of which ``keys_of`` gives a route's three: for the
    route itself, for its sender and for the whole provider.
    """
    if not reply:
        return NO_STREAKS
    now, succeeded = int(reply[0]), read_successes(reply[2] or "")
    by_scope: dict[Scope, list[Failure]] = defaultdict(list)
    rejections = []
    for key, failure in read_failures(reply[1]):
        of_receipts = failure.evidence in OF_RECEIPTS
        keys = keys_of(failure.route, of_receipts)
        whole, of_sender, of_route = _scopes(failure.route, of_receipts)
        # A refusal that blames the recipient or the content does not count against the provider.
        if failure.evidence is FailureKind.RECIPIENT:
            rejections.append(failure)
            continue
        # Count the failure in each scope in which it ``follows`` (came after) the latest success.
        # Redis has already deleted it if a success has followed under its own ``key``. A failure
        # that could strike any route is stored under the provider's key, and counts only for the
        # whole provider.
        if failure.follows(succeeded.get(keys.provider)):
            by_scope[whole].append(failure)
        if key == keys.route:
            by_scope[of_route].append(failure)
            if failure.follows(succeeded.get(keys.sender)):
                by_scope[of_sender].append(failure)
    widest_first = sorted(by_scope, key=lambda each: -each.count(None))
    found = (_streak(each, by_scope[each], succeeded, now) for each in widest_first)
    return Streaks(
        failing={each.scope: each for each in found if each},
        rejections=_streak(Scope(False), rejections, succeeded, now),
        succeeded=succeeded,
    )


def _scopes(route: Route, of_receipts: bool) -> tuple[Scope, Scope, Scope]:
    return Scope(of_receipts), Scope(of_receipts, route.sender), Scope(of_receipts, *route)


def _streak(
    scope: Scope, failures: Sequence[Failure], succeeded: Mapping[str, Success], now: int
) -> Streak | None:
    """Returns the streak of these failures, unless it is too short or has lapsed.

    An outage of less than two minutes is considered over as soon as no retry waits. But if it has
    lost messages, its streak stays, because nothing has shown a recovery.

    A streak lapses a day (``LAPSE``) after its last failure. A failure's ``at`` is the time of its
    notification's first attempt, ``seen`` that of its latest failure, and ``due`` that of its
    retry.
    """
    counted = _without_short_lived(failures)
    if not _are_enough(counted):
        return None
    first, last = min(each.at for each in counted), max(counted, key=lambda each: each.seen)
    kinds = {each.evidence for each in counted}
    is_awaited = now < max(each.due for each in counted) + _GRACE
    # ``SILENCE`` is a request that got no response, or that failed after using up its deadline.
    is_brief = (
        kinds <= {FailureKind.OUTAGE, FailureKind.SILENCE} and last.seen - first < _BRIEF_OUTAGE
    )
    loses_messages = not kinds.isdisjoint(LOSES_MESSAGES)
    if now - last.seen >= LAPSE or (is_brief and not is_awaited and not loses_messages):
        return None
    return Streak(
        scope=scope,
        length=len({each.id for each in counted}),
        since=datetime.fromtimestamp(first / _SECOND, UTC),
        evidence=last.evidence,
        code=last.code,
        is_proven=_prove_provider_fault(counted, succeeded),
        is_untested=keys_of(last.route, scope.of_receipts).provider not in succeeded
        and kinds.isdisjoint(OF_ANY_DESTINATION),
        is_current=is_awaited or (not is_brief and now - last.seen < _QUIET),
        loses_messages=loses_messages,
    )


def _without_short_lived(failures: Sequence[Failure]) -> Sequence[Failure]:
    """Leaves out the failures that a healthy provider causes too, unless they have lasted.

    For example, rate limits count only when five minutes lie between the first and the last.
    ``PATIENCE`` has these kinds and their times.
    """
    for kind, seconds in PATIENCE.items():
        if of_kind := [each for each in failures if each.evidence is kind]:
            lasted = max(each.seen for each in of_kind) - min(each.at for each in of_kind)
            if lasted < seconds * _SECOND:
                failures = [each for each in failures if each.evidence is not kind]
    return failures


def _are_enough(failures: Iterable[Failure]) -> bool:
    """Whether the failures make a streak. If a kind needs five failures, each counts a fifth."""
    shares = {each.id: 1 / NEEDED[each.evidence] for each in failures}
    return sum(shares.values()) > 1 - 1e-9


def _prove_provider_fault(failures: Sequence[Failure], succeeded: Mapping[str, Success]) -> bool:
    """Whether the provider is at fault, and not an unusual sender or destination.

    Either of two conditions proves it:

    - The conclusive failures alone are enough for a streak. A failure is conclusive if its kind
      affects every destination, as an outage does, or if it is on the route of the provider's
      latest success. Before the first success, every failed receipt is conclusive, but a refusal is
      not. A lack of successes proves little, because renaming a provider in the configuration loses
      them.
    - Many different recipients have failed on routes that have worked before, or on any route if
      the provider has had no success.
    """
    conclusive, recipients = [], set()
    for each in failures:
        of_receipts = each.evidence in OF_RECEIPTS
        keys = keys_of(each.route, of_receipts)
        on_route, latest = succeeded.get(keys.route), succeeded.get(keys.provider)
        if latest:
            # Equal times mean that the provider's latest success was on this route.
            is_usual_route = on_route is not None and on_route.at == latest.at
        else:
            is_usual_route = of_receipts
        if is_usual_route or each.evidence in OF_ANY_DESTINATION:
            conclusive.append(each)
        if on_route or not latest:
            recipients.add(each.recipient)
    return _are_enough(conclusive) or len(recipients) >= _MANY_RECIPIENTS
