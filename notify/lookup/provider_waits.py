"""Which breakers, limits and streaks of its providers keep a notification from arriving.

Workers do not record why a message waits for a provider, so this reads the providers' present
states. The stores lack the recipient, which can also decide on the provider.
"""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta

from notify.config import AnyProvider, Settings
from notify.config.providers import CallbackProvider, EndpointProvider
from notify.config.purposes import Purpose, has_purpose, without_accounts
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import State
from notify.core.time.times import utc
from notify.intake.template_category import with_template_category
from notify.lookup.story import Story
from notify.stores import Stores
from notify.stores.limits import Limits, ProviderRef, ProviderState
from notify.stores.limits.availability import Availability, status_of
from notify.stores.limits.provider_health import conditions_of, describe_streak
from notify.templates import Templates


def provider_wait(story: Story, stores: Stores, priority: str | None = None) -> str:
    """Says what an unsent notification waits for at its providers; empty if nothing is known.

    ``priority`` is for a message that has no record yet. Raises ``LedgerUnavailable``.
    """
    channel = story.details.channel or ""
    if channel not in stores.settings.channels:
        return ""
    providers = _possible_providers(story, stores.settings)
    urgent = (story.details.priority or priority) == "urgent"
    obstacles = _obstacles(channel, providers, stores.limits, urgent, is_new=not story.attempts)
    if not obstacles:
        return ""
    text = "; ".join(obstacles.values())
    free = [each for each in providers if each.name not in obstacles]
    if not free:
        return f"it waits for a provider ({text})"
    is_exclusive = channel == "push" or any(
        each.matches or each.has_accounts or (each.is_dedicated and story.details.labels is None)
        for each in providers
    )
    if is_exclusive or all(each.countries or each.senders for each in free):
        return f"it may wait for a provider ({text})"
    return ""


def provider_trouble(story: Story, stores: Stores) -> str:
    """Describes the streak of the provider that has last failed it, if that fails for all messages.

    Raises ``LedgerUnavailable``.
    """
    channel, name = story.details.channel or "", (story.last_attempt or {}).get("provider")
    if story.state is State.UNDELIVERED and story.record:
        name = story.record.provider
    elif story.state is not State.WAITING:
        return ""
    configured = stores.settings.channels.get(channel)
    providers = configured.providers if configured else ()
    if name not in (names := [each.name for each in providers]):
        return ""
    condition = conditions_of(channel, providers, stores.limits.states(channel, names))[name]
    return f"{name}: {describe_streak(condition.streaks[0])}" if condition.fails_all else ""


def channel_wait(channel: str, stores: Stores) -> str:
    """Says why none of a channel's providers takes messages; empty if one does."""
    configured = stores.settings.channels.get(channel)
    providers = without_accounts(configured.providers) if configured else []
    found = _obstacles(channel, providers, stores.limits, urgent=False, is_new=True)
    return "; ".join(found.values()) if len(found) == len(providers) else ""


def all_obstacles(stores: Stores) -> Iterator[str]:
    """Yields a line for each provider that makes messages wait. Raises ``LedgerUnavailable``."""
    for name, channel in stores.settings.channels.items():
        found = _obstacles(name, channel.providers, stores.limits, urgent=False, is_new=False)
        yield from (f"{name} {each}" for each in found.values())


def _possible_providers(story: Story, settings: Settings) -> list[AnyProvider]:
    channel = story.details.channel or ""
    configured: Sequence[AnyProvider] = settings.channel(channel).providers
    if story.kind is Kind.EVENT:
        return []
    if story.kind in (Kind.CALLBACK, Kind.DELIVERY):
        own = CallbackProvider if story.kind is Kind.CALLBACK else EndpointProvider
        return [each for each in configured if isinstance(each, own)]
    found = [e for e in configured if not isinstance(e, CallbackProvider | EndpointProvider)]
    details = story.details
    with_accounts = [each for each in found if each.has_accounts]
    found = without_accounts(found)
    if details.labels is None or not has_purpose(channel, story.kind):
        return found
    labels = details.labels
    if any(each.categories for each in found):  # only its message has its template's category
        templates = Templates(settings.templates)
        labels = with_template_category(labels, channel, details.template, templates)
    purpose = Purpose.of(story.id, labels)
    is_inferred = purpose.category and not InternalLabels(labels).category
    if is_inferred and all(_excludes_country(e, details.recipient) for e in purpose.choose(found)):
        purpose = purpose._replace(category="")
    choose = purpose.choose
    shared = [e for e in found if e in choose([o for o in found if o.matches == e.matches])]
    admitting = filter(purpose.is_admitted_by, with_accounts)
    return [*shared, *admitting] if InternalLabels(labels).tenant else shared


def _excludes_country(provider: AnyProvider, masked: str | None) -> bool:
    """Whether the start of a masked number shows that the provider does not send to it."""
    start = (masked or "").partition("*")[0]
    matching = (e for e in provider.countries or () if e.startswith(start) or start.startswith(e))
    return bool(provider.countries) and not any(matching)


def _obstacles(
    channel: str, providers: Sequence[AnyProvider], limits: Limits, urgent: bool, is_new: bool
) -> dict[str, str]:
    """Returns, by name, a text for each provider that would not take a notification at once."""
    states = limits.states(channel, [each.name for each in providers]) if providers else {}
    found = {}
    for each in providers:
        state, provider_ref = states[each.name], ProviderRef(channel=channel, provider=each.name)
        status = status_of(each, state, urgent=urgent)
        if status.availability is not Availability.USABLE and not (status.bypass and is_new):
            is_on_trial = status.availability is Availability.ON_TRIAL
            text = "breaker half-open" if is_on_trial else status.availability.value
        elif waits := limits.quota_waits(provider_ref, each.limits, urgent=urgent):
            quota = max(waits, key=waits.__getitem__)
            text = f"quota {quota} reached, until {_time_in(waits[quota])} or later"
        else:
            text = _pace(each, state, urgent)
        if text:
            found[each.name] = f"{each.name}: {text}"
    return found


def _pace(provider: AnyProvider, state: ProviderState, urgent: bool) -> str:
    if state.pause_left:
        return f"asked for a pause until {_time_in(state.pause_left)}"
    if state.rate_reached:
        return "asked for a lower rate" if state.slowed else "rate limit reached"
    most = provider.limits.concurrency
    if most and state.in_flight >= (most if urgent else provider.limits.for_normal(most)):
        return "concurrency limit reached"
    return ""


def _time_in(seconds: float) -> str:
    return f"{utc(datetime.now(UTC) + timedelta(seconds=seconds))} UTC"
