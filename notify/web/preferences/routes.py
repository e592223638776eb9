"""``/p/TOKEN``: shows a person's preferences, saves them, and unsubscribes with one click.

``GET`` changes nothing, because mail scanners follow links. The page shows no id and no address,
because emails are forwarded.
"""

import hashlib
import logging
import math
import re
import time
from base64 import b64encode
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from importlib.resources import files
from typing import Any, Final

from fastapi import APIRouter, Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import HTMLResponse, PlainTextResponse
from jinja2 import Environment, PackageLoader
from markupsafe import Markup

from notify.config.links import LINKS_PATH, TEST_PERSON, Link
from notify.core.channels import PREFERENCE_CHANNELS
from notify.core.person import ALL_CHANNELS, Person
from notify.errors import ConfigError, InvalidNotification, LedgerUnavailable
from notify.ledger.consent.people import Choices
from notify.telemetry.logs import recurring
from notify.web.preferences.form import changes, sections
from notify.web.preferences.translation import translate
from notify.web.services import Services, ServicesDep

log = logging.getLogger(__name__)
router = APIRouter(prefix=LINKS_PATH, include_in_schema=False, max_body_size=262_144)

_BY_PAGE: Final = "recipient (preference page)"
_BY_ONE_CLICK: Final = "recipient (one-click unsubscribe)"
_MAX_FIELDS: Final = 4000
_OPT_INS_PER_HOUR: Final = 30
_STYLE: Final = (files(__package__) / "page.css").read_text(encoding="utf-8")
# Some mail clients send this without the content type of a form, or with a line break.
_ONE_CLICK: Final = re.compile(rb"\s*List-Unsubscribe=One-Click\s*", re.IGNORECASE)
_STYLE_HASH: Final = b64encode(hashlib.sha256(_STYLE.encode()).digest()).decode()
_HEADERS: Final = {
    "Content-Security-Policy": (
        f"default-src 'none'; style-src 'sha256-{_STYLE_HASH}'; img-src data:; form-action 'self';"
        " base-uri 'none'; frame-ancestors 'none'"
    ),
    # The URL is a secret.
    "Cache-Control": "no-store",
    "Referrer-Policy": "no-referrer",
    "X-Robots-Tag": "noindex",
    "X-Content-Type-Options": "nosniff",
}
_PAGES: Final = Environment(
    loader=PackageLoader(__package__, "."), autoescape=True, trim_blocks=True, lstrip_blocks=True
)
_PAGES.tests["any"] = any


@router.api_route("/{token}", methods=["GET", "HEAD", "POST"])
async def preference_page(token: str, request: Request, services: ServicesDep) -> Response:
    """Never redirects, which RFC 8058 forbids. Every invalid token gets the same response."""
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
            return PlainTextResponse(f"Nothing was changed. Expected {expected}.\n", 400, _HEADERS)
    try:
        return await run_in_threadpool(_respond, request, services, link, change)
    except LedgerUnavailable as error:
        log.warning("preference page not served", extra=recurring(problem=str(error)))
        response = _render(request, services, 503, problem="unavailable")
        response.headers["Retry-After"] = "60"
        return response


def _requested_change(
    form: Mapping[str, object], link: Link, services: Services
) -> tuple[Choices, str] | None:
    """Returns the choices and their author, or None if the form asks for nothing that we know."""
    if form.get("action") == "save":
        return changes(services.settings.categories, form), _BY_PAGE
    if link.category is None:
        return None
    # All channels, or a workflow would fall back from the unsubscribed email to SMS. It is stored
    # even if the category is unknown, as it is while its file has an error.
    whole_category = {link.category: {ALL_CHANNELS: False}}
    if str(form.get("List-Unsubscribe")).strip() == "One-Click":
        return whole_category, _BY_ONE_CLICK
    return (whole_category, _BY_PAGE) if form.get("action") == "unsubscribe" else None


def _respond(
    request: Request, services: Services, link: Link, change: tuple[Choices, str] | None
) -> Response:
    people, (choices, by) = services.stores.people, change or ({}, "")
    wait = _wait_before_opting_in(services, link, choices)
    if wait:
        choices = _only_opt_outs(choices)
    if choices and link.person != TEST_PERSON:
        person = people.set_preferences(link.person, choices, by=by)
    else:
        person = people.get_by_key(link.person)
    if wait:
        response = _render(request, services, 429, person, problem="unavailable")
        response.headers["Retry-After"] = str(math.ceil(wait))
        return response
    shown = sections(services.settings.categories, _offered_channels(services), person)
    optional = (each for each in shown if not each.category.required)
    linked = next((each for each in optional if each.name == link.category), None)
    return _render(
        request, services, 200, person, sections=shown, linked=linked, saved=bool(change)
    )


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


def _only_opt_outs(choices: Choices) -> Choices:
    off = {
        category: {channel: on for channel, on in channels.items() if not on}
        for category, channels in choices.items()
    }
    return {category: channels for category, channels in off.items() if channels}


def _offered_channels(services: Services) -> dict[str, list[str]]:
    """The channels that each category's workflows use. Without any, those of the site."""
    settings, templates = services.settings, services.templates
    used = defaultdict[str, set[str]](set)
    for name in templates.names():
        with suppress(ConfigError, InvalidNotification):
            if workflow := templates.get(name).workflow:
                used[workflow.category].update(workflow.channels)
    usual = settings.channels.keys() - {"webhook"}
    return {
        name: [each for each in PREFERENCE_CHANNELS if each in (used[name] or usual)]
        for name in settings.categories
    }


def _render(
    request: Request, services: Services, status: int, person: Person | None = None, **values: Any
) -> Response:
    translation = translate(
        services.settings.links.page,
        person.language if person else None,
        request.headers.get("accept-language", ""),
    )
    page = _PAGES.get_template("page.html")
    text = page.render(translation=translation, style=Markup(_STYLE), **values)
    return HTMLResponse(text, status, _HEADERS)
