"""Judges whether each provider of a channel is failing, and whether any working provider is left.

``notify providers``, the doctor, the console, the metrics and the advice in a status all use this
judgment. It rests on a provider's circuit breaker, the mode that an operator has set (such as
disabled), and its *streaks*: series of failed notifications that no success has followed. A streak
is *proven* if the provider is at fault, and not an unusual sender or destination, such as a country
that the provider does not serve.

A failing provider raises a ticket, an alert that can wait. If no working provider is left for some
messages, they are *stranded*, which pages somebody at once. That can affect a whole channel, a
country, or a *purpose*: the categories or applications to which some providers are restricted. The
module does no I/O.

The judgment uses these attributes of a ``Streak``:

    scope           whether it counts receipts or attempts, and its sender and destination
    is_of_provider  it covers the whole provider, and not just one sender or destination
    is_proven       no unusual sender or destination explains its failures
    is_untested     the provider has had no success, and the destination could be the cause
    is_current      a retry is waiting, or the last failure is recent
    evidence        the kind of its latest failure
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from notify.config import AnyProvider
from notify.config.providers import BuiltInProvider, CallbackProvider, EndpointProvider
from notify.config.purposes import failover_groups, without_accounts
from notify.core.time.times import utc
from notify.formats.recipients.routes import calling_code
from notify.stores.limits.availability import Availability, status_of
from notify.stores.limits.evidence import FailureKind
from notify.stores.limits.streaks import NO_STREAKS, Streak, Streaks
from notify.stores.limits.values import ProviderState


@dataclass(frozen=True, kw_only=True, slots=True)
class ProviderCondition:
    """Whether a provider needs attention. ``streaks`` are the reasons, the widest scope first."""

    streaks: Sequence[Streak] = ()
    is_failing: bool = False
    """Whether the provider fails for some or all messages, or its breaker is open."""
    fails_all: bool = False
    """Whether the provider has accepted or delivered nothing since its failures began."""
    strands_purpose: bool = False
    """Whether no working provider is left for one of its purposes, countries or devices."""
    strands_channel: bool = False
    """Whether no working provider is left for its channel."""

    @property
    def is_down(self) -> bool:
        return self.strands_channel or self.strands_purpose


def has_streaks(provider: AnyProvider) -> bool:
    """Whether streaks apply: the provider is a vendor, not Notify or a recipient's own server."""
    return not (provider.to_recipient or isinstance(provider, BuiltInProvider))


def streaks_of(channel: str, provider: AnyProvider, state: ProviderState) -> Streaks:
    """Returns the provider's streaks, without those of receipts if they are meaningless.

    A receipt is a provider's report on a message's delivery. Only a delivery ends a streak of
    receipts, so such a streak counts only if the provider reports deliveries, or a delivery has
    been seen or assumed. For email, the configuration is not enough, because many email services
    report only bounces.
    """
    streaks, spec = state.streaks, provider.receipt_spec
    if streaks is NO_STREAKS or not has_streaks(provider):
        return NO_STREAKS
    lists_deliveries = channel != "email" and spec is not None and "delivered" in spec.states
    return streaks if lists_deliveries or streaks.has_seen_delivery else streaks.without_receipts()


def conditions_of(
    channel: str, providers: Sequence[AnyProvider], states: Mapping[str, ProviderState]
) -> dict[str, ProviderCondition]:
    """Returns the condition of each of a channel's providers, by name."""
    judged = {each.name: _Judged(channel, each, states[each.name]) for each in providers}
    found = {name: each.condition for name, each in judged.items()}
    # ``own`` are the providers that the site has configured. Notify adds two more kinds to the
    # webhook channel, for applications' callbacks and tenants' endpoints, which are left out.
    own = [e for e in providers if not isinstance(e, CallbackProvider | EndpointProvider)]
    # A provider with ``has_accounts`` sends with the credentials of each tenant (customer
    # organization), and its streaks count failing accounts instead of messages. No other provider
    # can stand in for it, so it is judged alone.
    with_accounts = [each.name for each in own if each.has_accounts]
    for name in with_accounts:
        found[name] = replace(found[name], strands_purpose=_is_stranded([judged[name]]))
    own = without_accounts(own)
    # First judge the whole channel. That does not apply to push, where each provider serves its own
    # devices and none can stand in for another.
    if channel != "push" and _is_stranded([judged[each.name] for each in own]):
        return found | {e.name: replace(found[e.name], strands_channel=True) for e in own}
    # Then judge each group. Next to providers with accounts, the remaining providers form a purpose
    # of their own: the messages whose tenant has no account.
    groups = [*_groups(channel, own)]
    if with_accounts and own:
        groups.append(([each.name for each in own], "", True))
    for names, country, is_purpose in groups:
        group = [judged[name] for name in names]
        # A purpose is also stranded if all its providers are off. The channel's queue does not
        # pause in that case, so no alert about a paused queue would reveal the problem.
        if _is_stranded(group, country) or (is_purpose and all(each.is_off for each in group)):
            found |= {name: replace(found[name], strands_purpose=True) for name in names}
    return found


class _Judged:
    """The judgment of one provider by its own state, regardless of the other providers.

    ``is_off`` means that an operator has stopped it, or that it has reached its daily cap. A
    ``country`` is a calling code, or "" to consider only the streaks of the whole provider.
    """

    def __init__(self, channel: str, provider: AnyProvider, state: ProviderState) -> None:
        streaks = streaks_of(channel, provider, state)
        self._streaks = [*streaks.failing.values()]
        self._is_open = state.breaker == "open"
        self._is_internal = isinstance(provider, BuiltInProvider)
        status = status_of(provider, state, urgent=True)
        self.is_off = state.mode != "enabled" or status.availability is Availability.EXHAUSTED
        # The provider gets no ordinary traffic: it is off, has used up a quota, or its breaker is
        # open or half open.
        self._takes_none = self.is_off or status.quota_reached or state.breaker != "closed"
        # A half-open breaker may just be waiting for a message to test the provider with. So it
        # counts as a failure only for a provider that has no streaks to judge by.
        is_tripped = self._is_open or (state.breaker != "closed" and not has_streaks(provider))
        reasons = _without_narrower(self._streaks)
        # ``rejections`` is a streak of refusals that blame the recipient or the content. It is
        # reported, but does not make the provider unusable.
        reasons += [streaks.rejections] if streaks.rejections else []
        self.condition = ProviderCondition(
            streaks=reasons,
            is_failing=is_tripped or bool(reasons),
            fails_all=any(each.is_of_provider and each.is_proven for each in self._streaks),
        )

    def _covering(self, country: str) -> Iterator[Streak]:
        """Yields the streaks of the whole provider, and of its default sender to the country."""
        for each in self._streaks:
            # A scope is (receipts or attempts, sender, destination), where None means all. The
            # sender "" is the provider's default. A destination may have a country after its
            # calling code, as in "+1 JM".
            _, sender, destination = each.scope
            is_of_country = sender == "" and (destination or "").partition(" ")[0] == country
            if each.is_of_provider or (country and is_of_country):
                yield each

    def is_unusable(self, country: str) -> bool:
        return self._takes_none or any(self._covering(country))

    def blames_destinations(self, country: str) -> bool:
        """Whether the provider fails only for unusual destinations, senders or recipients."""
        covering = [*self._covering(country)]
        return bool(covering) and not self.is_off and not any(each.is_proven for each in covering)

    def is_alarming(self, country: str, *, with_untested: bool) -> bool:
        """Whether the provider fails now, and not because it is off or a destination is unusual.

        ``with_untested`` also counts the streaks of a provider that has never had a success.
        """
        if self.is_off or self._is_internal:
            return False
        covering = [*self._covering(country)]
        proven = [e for e in covering if e.is_proven and (with_untested or not e.is_untested)]
        if covering and not proven:
            return False
        # A streak is current while a retry waits and, unless it was a brief outage, for an hour
        # after its last failure.
        return self._is_open or any(each.is_current for each in proven)


def _is_stranded(group: Sequence[_Judged], country: str = "") -> bool:
    """Whether no provider of a group works, and at least one of them has an alarming failure."""
    # If a provider has never had a success, its failures may be due to the destination. Such
    # failures count only if no provider of the group has a streak that points to an unusual
    # destination.
    is_usual = not any(each.blames_destinations(country) for each in group)
    none_works = all(each.is_unusable(country) for each in group)
    return none_works and any(each.is_alarming(country, with_untested=is_usual) for each in group)


def _groups(
    channel: str, providers: Sequence[AnyProvider]
) -> Iterator[tuple[Sequence[str], str, bool]]:
    """Yields each group of providers that can stand in for each other.

    A group is the providers' names, the calling code if the group serves one country, and whether
    the group serves a purpose.
    """
    if channel == "push":
        yield from (([each.name], "", False) for each in providers)
        return
    purposes = failover_groups(channel, providers)
    yield from ((sorted(names), "", True) for names in purposes)
    codes = {code for each in providers for code in each.countries or ()}
    # If any provider is limited to some ``countries``, each purpose (or else the whole channel)
    # also has a group for each such country.
    for names in (purposes or [{each.name for each in providers}]) if codes else ():
        group = [each for each in providers if each.name in names]
        for code in (*codes, ""):  # "" stands for all other countries
            serving = [e.name for e in group if not e.countries or code.startswith(e.countries)]
            yield serving, calling_code(code), False


def _without_narrower(streaks: Sequence[Streak]) -> list[Streak]:
    """Leaves out each streak that adds nothing to a streak with a wider scope.

    ``streaks`` has the widest scopes first: the whole provider, one sender, and then one sender to
    one destination. Only streaks of the same type (receipts or attempts) are compared. A streak is
    left out if a wider one is proven. A streak of the default sender to all destinations is left
    out even if the whole provider's streak is not proven.
    """
    kept: list[Streak] = []
    for each in streaks:
        of_receipts, sender, _ = each.scope
        wider = [e for e in kept if e.scope[:2] in ((of_receipts, None), (of_receipts, sender))]
        is_repeated = each.scope[1:] == ("", None) and bool(wider)
        if not (is_repeated or any(e.scope.destination is None and e.is_proven for e in wider)):
            kept.append(each)
    return kept


def describe_streak(streak: Streak) -> str:
    """Describes a streak for people, in words that follow the provider's name."""
    _, sender, destination = streak.scope
    what = "were undelivered" if streak.scope.of_receipts else "have failed"
    if streak.evidence is FailureKind.MISSING:
        what = "got no final receipt"
    if streak.evidence is FailureKind.RECIPIENT:
        what = "were refused for their recipient or content"
    words = (
        f"at least {streak.length} notifications",
        sender and f"from {sender}",
        destination and f"to {destination}",
        f"in a row {what} since {utc(streak.since)} UTC",
        streak.code and f"(last: {streak.code})",
    )
    return " ".join(filter(None, words))
