"""The configured providers, and how each is doing."""

from collections.abc import Mapping
from typing import Any, Final

from notify.config import AnyProvider, Settings
from notify.config.limits import Quota
from notify.config.purposes import WITHOUT_PURPOSES, describe_lists
from notify.core.time.times import utc
from notify.errors import NotFound, UsageError
from notify.stores import Stores
from notify.stores.limits import Limits, ProviderRef, ProviderState
from notify.stores.limits.provider_health import ProviderCondition, conditions_of, describe_streak
from notify.stores.loaded_providers import LoadedProviders, fingerprints

REFUSING_REMARK: Final = "only new urgent notifications are still tried"
_STREAKS_SHOWN: Final = 3


def provider_health(
    settings: Settings, limits: Limits, pending: Mapping[tuple[str, str], str] | None = None
) -> list[dict[str, Any]]:
    """Returns the rows of ``notify providers``. Raises ``LedgerUnavailable``."""
    rows = []
    for channel, configured in settings.channels.items():
        states = limits.states(channel, [each.name for each in configured.providers])
        conditions = conditions_of(channel, configured.providers, states)
        for each in configured.providers:
            provider_ref = ProviderRef(channel=channel, provider=each.name)
            used = limits.quotas_used(provider_ref, each.limits)
            rows.append(_health_row(channel, each, states[each.name], conditions[each.name], used))
    for row in rows:
        if note := (pending or {}).get((row["channel"], row["provider"])):
            row["notes"] = "; ".join(filter(None, (note, row["notes"])))
            if row["mode"] == "enabled":
                row["state"] = "needs restart"
    return rows


def pending_changes(stores: Stores) -> dict[tuple[str, str], str]:
    """Says, by channel and provider, where running workers differ from the files.

    Raises ``LedgerUnavailable``.
    """
    found = {}
    configured = fingerprints(stores.settings.channels)
    for worker in LoadedProviders(stores).read():
        for channel, loaded in worker.items():
            wanted = configured.get(channel, {})
            for name, fingerprint in wanted.items():
                if name not in loaded or loaded.keys() - wanted.keys():
                    found[channel, name] = f"workers still use {', '.join(loaded)}; restart them"
                elif loaded[name] != fingerprint:
                    found[channel, name] = "workers have other settings for it; restart them"
    return found


def find_provider(settings: Settings, name: str, channel: str | None) -> tuple[str, AnyProvider]:
    """Returns a provider with its channel. Raises ``NotFound``, and ``UsageError`` for several."""
    found = [
        (each, provider)
        for each, configured in settings.channels.items()
        for provider in configured.providers
        if provider.name == name and channel in (None, each)
    ]
    if not found:
        where = f" of {channel}" if channel else ""
        valid = (
            ' in a valid file; fix what "notify config check" reports' if settings.problems else ""
        )
        raise NotFound(f"no provider {name}{where} is configured{valid}")
    if len(found) > 1:
        raise UsageError(f"--channel: is needed, {' and '.join(each for each, _ in found)} have it")
    return found[0]


def describe_streaks(condition: ProviderCondition) -> list[str]:
    """Describes a provider's widest streaks, and says how many others there are."""
    notes = [*map(describe_streak, condition.streaks[:_STREAKS_SHOWN])]
    more = len(condition.streaks) - len(notes)
    return [*notes, f"further failing routes: {more}"] if more else notes


def _health_row(
    channel: str,
    provider: AnyProvider,
    state: ProviderState,
    condition: ProviderCondition,
    quotas: Mapping[Quota, int],
) -> dict[str, Any]:
    sends = state.ok + state.failed
    is_open = state.breaker == "open"
    until = utc(state.until) if state.until else None
    opened_at = utc(state.opened_at) if state.opened_at else None
    notes = []
    if state.mode != "enabled":
        notes.append(f"by {state.by or 'somebody'}{f' until {until} UTC' if until else ''}")
    if is_open:
        notes.append(f"down since {opened_at} UTC, tried in {state.retry_in:.0f} s")
    if state.refusing:
        notes.append(REFUSING_REMARK)
    notes += describe_streaks(condition)
    if provider.is_dedicated and channel not in WITHOUT_PURPOSES:
        notes.append(describe_lists(provider))
    if state.slowed:
        notes.append(f"it asked for less: {state.factor:.0%} of the rate")
    notes += [f"quota {quota}: {used} used" for quota, used in quotas.items()]
    status: str = state.mode
    if state.mode == "enabled":
        usual = "slowed down" if state.slowed else "in use"
        if provider.limits.reached_quotas(quotas):
            usual = "quota reached"
        if condition.is_failing:
            usual = "failing" if condition.fails_all else "partly failing"
        by_breaker = {"closed": usual, "open": "breaker open", "half_open": "on trial"}
        status = by_breaker[state.breaker]
    return {
        "channel": channel,
        "provider": provider.name,
        "state": status,
        "mode": state.mode,
        "by": state.by,
        "until": state.until and state.until.isoformat(),
        "breaker": state.breaker,
        "failing": condition.is_failing,
        "down": condition.is_down,
        "open_since": state.opened_at and state.opened_at.isoformat(),
        "tried_again_in": round(state.retry_in, 1) if is_open else None,
        "per_second": round(state.rate, 2),
        "limit_per_second": provider.limits.rate,
        "limit_unit": provider.limits.unit,
        "slowed_to": round(state.factor, 2) if state.slowed else None,
        "sends": sends,
        "errors": round(state.failed / sends, 3) if sends else None,
        "latency_ms": round(state.latency_ms) if sends else None,
        "in_flight": state.in_flight if provider.limits.concurrency else None,
        "concurrency": provider.limits.concurrency,
        "today": round(state.daily_used) if provider.limits.daily else None,
        "daily": provider.limits.daily,
        "quotas": [{**quota._asdict(), "used": used} for quota, used in quotas.items()],
        "notes": "; ".join(notes),
    }
