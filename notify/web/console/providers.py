"""Providers: how each is doing; taking one out of use for a while, and back into it."""

from contextlib import suppress
from datetime import datetime
from textwrap import shorten
from typing import Annotated, Any, Final, Literal

from fastapi import APIRouter, Form, Query, Request, Response

from notify.config.types import parse_duration
from notify.core.directory.endpoints import ENDPOINTS_PROVIDER
from notify.core.lifecycle.callbacks import CALLBACK_PROVIDER_PREFIX
from notify.core.time.clock import site_now
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.core.workflows.runs import PERSON
from notify.errors import StoreUnavailable, UsageError
from notify.lookup.providers import find_provider, provider_health
from notify.stores.limits import Mode, ProviderRef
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
    rows = _health_of_channel(services, channel, name)
    own, standbys = rows.pop(name), [each for each in rows.values() if each["mode"] == "enabled"]
    failing = [e["provider"] for e in standbys if e["failing"] or e["breaker"] != "closed"]
    return render(
        request,
        "provider_pause.html",
        channel=channel,
        name=name,
        own=own,
        why=own["by"].partition(" (")[2].removesuffix(")") if own["mode"] != "enabled" else "",
        others=[each["provider"] for each in standbys if each["provider"] not in failing],
        failing=failing,
    )


@router.post("/{channel}/{name}/pause")
def pause(
    request: Request,
    services: ServicesDep,
    user: Operator,
    channel: str,
    name: str,
    command: Annotated[Literal["disable", "drain"], Form()],
    span: Annotated[Literal["unchanged", "10m", "30m", "2h", "8h", "1d", "7d"], Form()],
    why: Annotated[str, Form(pattern=r"\S", max_length=200)],
) -> Response:
    own, seconds = _health_of_channel(services, channel, name)[name], None
    if span != "unchanged":
        seconds = parse_duration(span)
    elif own["mode"] == "enabled":
        raise UsageError(f"the provider {name} is in use again; pause it anew")
    elif own["until"]:
        seconds = max(1.0, (datetime.fromisoformat(own["until"]) - site_now()).total_seconds())
    duration = "as long as before" if span == "unchanged" else span
    record_action(request, f"providers {command}", f"{channel} {name}", f"for {duration}: {why}")
    by = _with_reason(user.name, why)
    provider_ref, mode = ProviderRef(channel=channel, provider=name), _MODES[command]
    services.stores.limits.set_mode(provider_ref, mode, by=by, until_seconds=seconds)
    return redirect("/providers", f"The provider {name} is {mode} for {duration}.")


@router.post("/{channel}/{name}/enable")
def enable(
    request: Request, services: ServicesDep, user: Operator, channel: str, name: str
) -> Response:
    find_provider(services.settings, name, channel)
    record_action(request, "providers enable", f"{channel} {name}")
    provider_ref = ProviderRef(channel=channel, provider=name)
    services.stores.limits.set_mode(provider_ref, "enabled", by=user.name[:_MAX_BY])
    return redirect("/providers", f"The provider {name} is enabled.")


def _health_of_channel(services: Services, channel: str, name: str) -> dict[str, dict[str, Any]]:
    """Returns the rows by provider. Raises ``NotFound`` unless the named one is among them."""
    find_provider(services.settings, name, channel)
    rows = provider_health(services.settings, services.stores.limits)
    return {each["provider"]: each for each in rows if each["channel"] == channel}


def _with_reason(author: str, why: str) -> str:
    """Shortens the reason by whole words, until it fits beside the author."""
    author, why = ("".join(filter(str.isprintable, each)) for each in (author[: _MAX_BY // 2], why))
    return f"{author} ({shorten(why, _MAX_BY - len(author) - 3, placeholder='…')})"
