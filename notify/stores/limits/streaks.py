"""A provider's streaks: the different notifications that have failed since a success. Pure.

There is a streak for the provider, for each of its senders, and for each route. Attempts and
receipts have separate streaks, because accepting a message does not prove that it arrives.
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
# A retry may be so late, and a notification without one is followed by the next so soon.
_GRACE: Final = 30 * _SECOND
_BRIEF_OUTAGE: Final = 120 * _SECOND
_QUIET: Final = 3600 * _SECOND
# So many recipients prove a streak, even if another route has succeeded later than theirs.
_MANY_RECIPIENTS: Final = 20


class Scope(NamedTuple):
    """What a streak covers. None stands for every sender, or every destination."""

    of_receipts: bool
    sender: str | None = None
    destination: str | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class Streak:
    """A streak that is long enough to count as failing.

    It ``is_proven`` if no unusual destination or sender explains it. It ``is_current`` while a
    retry waits, and for an hour after its last failure, unless it was a brief outage.
    """

    scope: Scope
    length: int
    since: datetime
    evidence: FailureKind
    """The kind of its latest failure, whose code is ``code``."""
    code: str
    is_proven: bool
    is_untested: bool
    """Whether it may depend on the destination, and the provider has had no success at all."""
    is_current: bool
    loses_messages: bool
    """Whether any of its messages was lost, or had to wait for the deadline."""

    @property
    def is_of_provider(self) -> bool:
        return self.scope.sender is None


@dataclass(frozen=True, kw_only=True, slots=True)
class Streaks:
    """The failing streaks of one provider, the widest first.

    ``rejections`` is the streak of listed refusals of recipients or content, which moves no
    traffic. ``succeeded`` has the latest successes by their keys.
    """

    failing: Mapping[Scope, Streak] = field(default_factory=dict)
    rejections: Streak | None = None
    succeeded: Mapping[str, Success] = field(default_factory=dict)

    def against(self, route: Route) -> list[Streak]:
        """Returns the streaks that speak against a route, the widest first.

        A wider streak that is not proven spares the routes that are known to work.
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
    """Derives the streaks from the reply of the Lua function ``read_results``."""
    if not reply:
        return NO_STREAKS
    now, succeeded = int(reply[0]), read_successes(reply[2] or "")
    by_scope: dict[Scope, list[Failure]] = defaultdict(list)
    rejections = []
    for key, failure in read_failures(reply[1]):
        of_receipts = failure.evidence in OF_RECEIPTS
        keys = keys_of(failure.route, of_receipts)
        whole, of_sender, of_route = _scopes(failure.route, of_receipts)
        if failure.evidence is FailureKind.RECIPIENT:
            rejections.append(failure)
            continue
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

    An outage of less than two minutes has passed as soon as no retry waits. If it has lost
    messages, its streak stays, because nothing has shown a recovery.
    """
    counted = _without_short_lived(failures)
    if not _are_enough(counted):
        return None
    first, last = min(each.at for each in counted), max(counted, key=lambda each: each.seen)
    kinds = {each.evidence for each in counted}
    is_awaited = now < max(each.due for each in counted) + _GRACE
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
    """Whether these make a streak. If a kind needs five notifications, each counts a fifth."""
    shares = {each.id: 1 / NEEDED[each.evidence] for each in failures}
    return sum(shares.values()) > 1 - 1e-9


def _prove_provider_fault(failures: Sequence[Failure], succeeded: Mapping[str, Success]) -> bool:
    """Whether the provider is at fault, and not an unusual sender or destination.

    There are two proofs:

    - Enough failures for a streak are of a kind that strikes every destination, such as an outage,
      or are on the route of the provider's latest success. Before its first success, every failed
      receipt counts here, but no refusal: the provider may be a working one with a new name.
    - Many different recipients have failed on routes that have worked before, or on any route if
      the provider has had no success.
    """
    conclusive, recipients = [], set()
    for each in failures:
        of_receipts = each.evidence in OF_RECEIPTS
        keys = keys_of(each.route, of_receipts)
        on_route, latest = succeeded.get(keys.route), succeeded.get(keys.provider)
        if latest:
            is_usual_route = on_route is not None and on_route.at == latest.at
        else:
            is_usual_route = of_receipts
        if is_usual_route or each.evidence in OF_ANY_DESTINATION:
            conclusive.append(each)
        if on_route or not latest:
            recipients.add(each.recipient)
    return _are_enough(conclusive) or len(recipients) >= _MANY_RECIPIENTS
