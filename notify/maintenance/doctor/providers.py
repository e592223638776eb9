"""Checks of the providers, by what the workers have written to Redis. No provider is contacted."""

from collections.abc import Iterator, Sequence

from notify.config import AnyProvider, Settings
from notify.config.purposes import without_standby
from notify.core.time.times import utc
from notify.lookup.providers import REFUSING_REMARK, describe_streaks, pending_changes
from notify.maintenance.doctor.checks import Finding, critical, note, unless_fine, warning
from notify.stores import Stores
from notify.stores.limits import Limits, ProviderRef, ProviderState
from notify.stores.limits.availability import Availability, status_of
from notify.stores.limits.provider_health import conditions_of, has_streaks


def check(settings: Settings) -> list[Finding]:
    with Stores(settings) as stores:
        return examine_providers(stores)


def examine_providers(stores: Stores) -> list[Finding]:
    """Checks the providers' states, quotas and pending changes. Raises ``LedgerUnavailable``."""
    findings: list[Finding] = []
    for name, channel in stores.settings.channels.items():
        states = stores.limits.states(name, [each.name for each in channel.providers])
        findings += check_channel(name, [(p, states[p.name]) for p in channel.providers])
        findings += _check_quotas(name, channel.providers, stores.limits)
    for (name, provider), change in pending_changes(stores).items():
        findings.append(warning("providers", f"{name} {provider}: {change}"))
    return unless_fine("providers", findings, "every provider is in use")


def check_channel(
    channel: str, providers: Sequence[tuple[AnyProvider, ProviderState]]
) -> Iterator[Finding]:
    """Reports a channel's providers that are out of use, failing or slowed down.

    That is critical if the provider's channel, purpose, country or push service has no other left.
    """
    configured = [each for each, _ in providers]
    conditions = conditions_of(channel, configured, {p.name: state for p, state in providers})
    reasons = [_out_of_use(provider, state) for provider, state in providers]
    down = {each.name for each, reason in zip(configured, reasons, strict=True) if reason}
    stranded = without_standby(channel, configured, down)
    if all(why for each, why in zip(configured, reasons, strict=True) if not each.has_accounts):
        stranded |= down
    stranded |= {each.name for each in configured if each.has_accounts}  # they have no standby
    for (provider, state), reason in zip(providers, reasons, strict=True):
        name, condition = f"{channel} {provider.name}", conditions[provider.name]
        is_last = bool(reason) and (channel == "push" or provider.name in stranded)
        # A half-open breaker takes the next message, so only its streaks make it critical.
        is_last &= not (_awaits_message(provider, state) and has_streaks(provider))
        if text := "; ".join(filter(None, (reason, *describe_streaks(condition)))):
            finding = critical if is_last or condition.is_down else warning
            yield finding("providers", f"{name}: {text}")
        elif state.slowed:
            yield note("providers", f"{name}: asked for less, gets {state.factor:.0%} of its rate")


def _check_quotas(
    channel: str, providers: Sequence[AnyProvider], limits: Limits
) -> Iterator[Finding]:
    for each in providers:
        used = limits.quotas_used(ProviderRef(channel=channel, provider=each.name), each.limits)
        for quota in each.limits.reached_quotas(used):
            yield warning("providers", f"{channel} {each.name}: quota {quota} reached")


def _awaits_message(provider: AnyProvider, state: ProviderState) -> bool:
    return status_of(provider, state, urgent=False).availability is Availability.ON_TRIAL


def _out_of_use(provider: AnyProvider, state: ProviderState) -> str:
    """Why the provider gets no new notifications, or only urgent ones; empty if it gets all."""
    if state.mode != "enabled":
        until = f" until {utc(state.until)} UTC" if state.until else ""
        return f"{state.mode} by {state.by or 'somebody'}{until}"
    if state.breaker != "closed":
        since = f" since {utc(state.opened_at)} UTC" if state.opened_at else ""
        trial = f"in {state.retry_in:.0f} s"
        if state.breaker != "open":
            trial = 'with the next message, or "notify providers test"'
        cause = f"; {REFUSING_REMARK}" if state.refusing else ""
        return f"breaker open{since}, is tried again {trial}{cause}"
    cap = provider.limits.daily
    if cap is not None and state.daily_used >= provider.limits.for_normal(cap):
        rest = "; the rest is kept for urgent ones" if state.daily_used < cap else ""
        return f"daily cap reached, {state.daily_used:.0f} of {cap} {provider.limits.unit}{rest}"
    return ""
