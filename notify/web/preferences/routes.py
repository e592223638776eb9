"""``/p/TOKEN``: shows a person's preferences, saves them, and unsubscribes with one click.

``GET`` changes nothing, because mail scanners follow links. The page shows no id and no address,
because emails are forwarded.
"""

import logging
import math
import re
import time
from collections.abc import Mapping
from functools import partial
from types import MappingProxyType
from typing import Any, Final, NamedTuple

from fastapi import APIRouter, Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import PlainTextResponse, RedirectResponse

from notify.config.links import LINKS_PATH, TEST_PERSON, Link
from notify.core.directory.person import ALL_CHANNELS
from notify.errors import LedgerUnavailable
from notify.operations.people.preferences import offered_channels
from notify.runtime.telemetry.logs import recurring
from notify.stores.directory.people import Choices
from notify.web.preferences.form import (
    changes,
    latest_choice,
    only_opt_outs,
    sections,
    without_outdated,
)
from notify.web.preferences.rendering import HEADERS, render_page
from notify.web.services import Services, ServicesDep

log = logging.getLogger(__name__)
router = APIRouter(prefix=LINKS_PATH, include_in_schema=False, max_body_size=262_144)

_BY_PAGE: Final = "recipient (preference page)"
_BY_ONE_CLICK: Final = "recipient (one-click unsubscribe)"
_SAVED: Final = "saved"
_SEEN: Final = re.compile("[0-9]{1,20}")
_MAX_FIELDS: Final = 4000
_OPT_INS_PER_HOUR: Final = 30
# Some mail clients send this without the content type of a form, or with a line break.
_ONE_CLICK: Final = re.compile(rb"\s*List-Unsubscribe=One-Click\s*", re.IGNORECASE)
_render: Final = partial(render_page, "page.html")


class _Change(NamedTuple):
    """What a form asks for. ``choices`` apply to the link's tenant, and ``for_all`` to all."""

    choices: Choices
    by: str
    for_all: Choices = MappingProxyType({})
    seen: int | None = None


@router.api_route("/{token}", methods=["GET", "HEAD", "POST"])
async def preference_page(token: str, request: Request, services: ServicesDep) -> Response:
    """Redirects after the page's form, so that a reload does not repeat it, but not after a
    one-click request, where RFC 8058 forbids that. Every invalid token gets the same response."""
    link = services.settings.links.read(token, "preferences", now=time.time())
    if link is None:
        return _render(request, services, 404, problem="invalid")
    change = None
    if request.method == "POST":
        if link.category and _ONE_CLICK.fullmatch(await request.body()):
            change = _requested_change({"List-Unsubscribe": "One-Click"}, link, services)
        else:
            async with request.form(max_files=0, max_fields=_MAX_FIELDS) as form:
                change = _requested_change(form, link, services)
        if change is None:
            expected = "List-Unsubscribe=One-Click" if link.category else "the page's form"
            return PlainTextResponse(f"Nothing was changed. Expected {expected}.\n", 400, HEADERS)
    try:
        return await run_in_threadpool(_respond, request, services, link, change)
    except LedgerUnavailable as error:
        log.warning("preference page not served", extra=recurring(problem=str(error)))
        response = _render(request, services, 503, problem="unavailable")
        response.headers["Retry-After"] = "60"
        return response


def _requested_change(form: Mapping[str, object], link: Link, services: Services) -> _Change | None:
    """Returns None if the form asks for nothing that we know."""
    action, seen = form.get("action"), _SEEN.fullmatch(str(form.get("seen")))
    boxes = changes(services.settings.categories, form)
    change = _Change(boxes, _BY_PAGE, seen=int(seen[0]) if seen else None)
    if action == "save":
        return change
    if link.category is None:
        return None
    # All channels, or a workflow would fall back from the unsubscribed email to SMS. It is stored
    # even if the category is unknown, as it is while its file has an error.
    whole_category = {link.category: {ALL_CHANNELS: False}}
    if str(form.get("List-Unsubscribe")).strip() == "One-Click":
        return _Change(whole_category, _BY_ONE_CLICK)
    others = {name: each for name, each in boxes.items() if name != link.category}
    if action == "unsubscribe":
        return change._replace(choices={**others, **whole_category})
    return change._replace(choices=others, for_all=whole_category) if action == "for all" else None


def _respond(request: Request, services: Services, link: Link, change: _Change | None) -> Response:
    if change is None:
        return _show(request, services, link, saved=_SAVED in request.query_params)
    people, choices = services.stores.people, change.choices
    if change.seen is not None:
        choices = without_outdated(
            choices, people.get_by_key(link.person), link.tenant, change.seen
        )
    if wait := _wait_before_opting_in(services, link, choices):
        choices = only_opt_outs(choices)
    for each, tenant in ((change.for_all, None), (choices, link.tenant)):
        if each and link.person != TEST_PERSON:
            people.set_preferences(link.person, each, by=change.by, tenant=tenant)
    if wait or change.by == _BY_ONE_CLICK:
        return _show(request, services, link, saved=True, wait=wait)
    # Relative, so that it works behind any proxy that this page works behind.
    page = f"./{request.path_params['token']}"
    return RedirectResponse(f"{page}?{_SAVED}" if choices == change.choices else page, 303, HEADERS)


def _show(
    request: Request, services: Services, link: Link, *, saved: bool, wait: float = 0.0
) -> Response:
    settings, person = services.settings, services.stores.people.get_by_key(link.person)
    tenant = services.stores.tenants.get(link.tenant) if link.tenant else None
    if wait:
        response = _render(request, services, 429, person, tenant, problem="unavailable")
        response.headers["Retry-After"] = str(math.ceil(wait))
        return response
    shown = sections(
        settings.categories, offered_channels(settings, services.templates), person, tenant
    )
    optional = (each for each in shown if not each.category.required)
    linked = next((each for each in optional if each.name == link.category), None)
    values: dict[str, Any] = {"sections": shown, "linked": linked, "saved": saved}
    values["seen"] = latest_choice(person)
    if tenant:
        # Relative, so that it works behind any proxy that this page works behind.
        general = settings.links.preferences_url(link.person) or ""
        values["general"] = general.rpartition("/")[2]
        everywhere = linked and person.preference(linked.name, ALL_CHANNELS)
        values["off_for_all"] = bool(everywhere and not everywhere.enabled)
    return _render(request, services, 200, person, tenant, **values)


def _wait_before_opting_in(services: Services, link: Link, choices: Choices) -> float:
    """Limits how often a person switches something on, because each change is stored permanently.

    That also limits the opt-outs that change anything, without ever refusing one.
    """
    if not any(on for channels in choices.values() for on in channels.values()):
        return 0.0
    allowance = services.stores.admissions.take_tokens(
        f"/p/{link.person}", 1, rate=_OPT_INS_PER_HOUR / 3600, burst=_OPT_INS_PER_HOUR
    )
    return allowance.wait if allowance and not allowance.granted else 0.0
