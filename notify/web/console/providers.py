"""Providers: how each is doing; taking one out of use for a while, and back into it."""

from contextlib import suppress
from typing import Annotated, Any, Final, Literal

from fastapi import APIRouter, Form, Query, Request, Response

from notify.config.types import parse_duration
from notify.core.callbacks import CALLBACK_PROVIDER_PREFIX
from notify.core.endpoints import ENDPOINTS_PROVIDER
from notify.core.inbox import INBOX_CHANNEL
from notify.core.runs import PERSON
from notify.errors import StoreUnavailable
from notify.limits import Mode, ProviderAccount
from notify.lookup.providers import find_provider, provider_health
from notify.web.console.access import Operator, Viewer
from notify.web.console.delivery_rates import read_rates
from notify.web.console.pages import record_action, redirect, render
from notify.web.console.ranges import RANGES, RangeName, provider_tallies
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/providers")

_MODES: Final[dict[str, Mode]] = {"disable": "disabled", "drain": "draining"}
# Redis stores so many characters with a mode; the audit log has the whole reason.
_MAX_BY: Final = 64


def split_providers(services: Services) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
    """Returns the health of the providers to show, and of the internal ones that work normally."""
    rows = provider_health(services.settings, services.stores.limits)
    own = {ENDPOINTS_PROVIDER, *(CALLBACK_PROVIDER_PREFIX + e for e in services.settings.callbacks)}
    quiet = [
        each
        for each in rows
        if each["channel"] in (PERSON, INBOX_CHANNEL)
        or (each["channel"] == "webhook" and each["provider"] in own)
        if each["mode"] == "enabled" and each["breaker"] == "closed"
    ]
    return [each for each in rows if each not in quiet], quiet


@router.get("")
def list_providers(
    request: Request,
    services: ServicesDep,
    user: Viewer,
    chosen: Annotated[RangeName, Query(alias="range")] = "1d",
) -> Response:
    providers, internal = split_providers(services)
    records, periods = services.stores.records, RANGES[chosen].periods()
    tallies, rates = None, {}
    with suppress(StoreUnavailable):
        tallies = provider_tallies(records, periods, records.activity_by_period(periods))
        rates = read_rates(services.stores, periods).providers
    return render(
        request,
        "providers.html",
        providers=providers,
        internal_providers=internal,
        rates=rates,
        tallies=tallies,
        ranges=RANGES,
        chosen=chosen,
    )


@router.get("/{channel}/{name}/pause")
def ask_to_pause(
    request: Request, services: ServicesDep, user: Operator, channel: str, name: str
) -> Response:
    find_provider(services.settings, name, channel)
    others = [
        each["provider"]
        for each in provider_health(services.settings, services.stores.limits)
        if each["channel"] == channel and each["provider"] != name and each["mode"] == "enabled"
    ]
    return render(request, "provider_pause.html", channel=channel, name=name, others=others)


@router.post("/{channel}/{name}/pause")
def pause(
    request: Request,
    services: ServicesDep,
    user: Operator,
    channel: str,
    name: str,
    command: Annotated[Literal["disable", "drain"], Form()],
    span: Annotated[Literal["10m", "30m", "2h", "8h", "1d", "7d"], Form()],
    why: Annotated[str, Form(pattern=r"\S", max_length=200)],
) -> Response:
    find_provider(services.settings, name, channel)
    record_action(request, f"providers {command}", f"{channel} {name}", f"for {span}: {why}")
    by = "".join(filter(str.isprintable, f"{user.name} ({why})"))[:_MAX_BY]
    account, mode = ProviderAccount(channel=channel, provider=name), _MODES[command]
    services.stores.limits.set_mode(account, mode, by=by, until_seconds=parse_duration(span))
    return redirect("/providers", f"The provider {name} is {mode} for {span}.")


@router.post("/{channel}/{name}/enable")
def enable(
    request: Request, services: ServicesDep, user: Operator, channel: str, name: str
) -> Response:
    find_provider(services.settings, name, channel)
    record_action(request, "providers enable", f"{channel} {name}")
    account = ProviderAccount(channel=channel, provider=name)
    services.stores.limits.set_mode(account, "enabled", by=user.name[:_MAX_BY])
    return redirect("/providers", f"The provider {name} is enabled.")
