"""The screen Suppressions: who gets nothing, and which endpoints are disabled or failing.

In a URL a suppression goes by the microsecond in which it began. That says nothing about its
recipient, and an old page cannot lift a newer opt-out of the same person.
"""

from contextlib import suppress
from typing import Annotated, Any

from fastapi import APIRouter, Form, Request, Response

from notify.core.channels import CHANNELS, RECIPIENT_CHECKS, ChannelName
from notify.core.time.times import micros
from notify.errors import InvalidNotification, NotFound, StoreUnavailable
from notify.formats.recipients import channel_of, mask, read_recipient
from notify.operations.suppressions.removal import describe_causes, lift_causes
from notify.stores.archive import RecordFilter
from notify.stores.directory.suppressions import Suppression
from notify.web.console.access import Support, Viewer
from notify.web.console.pages import (
    PAGE_SIZE,
    Microseconds,
    own_path,
    record_action,
    record_reveal,
    redirect,
    render,
)
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/suppressions")


@router.get("")
def suppressions(
    request: Request,
    services: ServicesDep,
    user: Viewer,
    channel: ChannelName | None = None,
    before: Microseconds | None = None,
) -> Response:
    stored = services.stores.suppressions
    found = [
        each
        for name in ([channel] if channel else CHANNELS)
        for each in stored.page(name, limit=PAGE_SIZE + 1, before=before)
    ]
    page = sorted(found, key=lambda each: each.since, reverse=True)[:PAGE_SIZE]
    with_endpoints = channel in (None, "webhook") and before is None
    failing = stored.failing("webhook", limit=PAGE_SIZE) if with_endpoints else []
    return render(
        request,
        "suppressions.html",
        channel=channel,
        counts={name: stored.count(name) for name in CHANNELS},
        page=page,
        next=micros(page[-1].since) if len(found) > PAGE_SIZE else None,
        failing=failing,
        latest={each.recipient_key: _latest_id(services, each.recipient_key) for each in failing},
    )


@router.get("/add")
def add_form(request: Request, user: Support) -> Response:
    return render(request, "suppression_add.html", recipient="", reason="requested")


@router.post("/add")
def add(
    request: Request,
    services: ServicesDep,
    user: Support,
    recipient: Annotated[str, Form()] = "",
    reason: Annotated[str, Form(pattern="^[a-z_]{1,32}$")] = "requested",
) -> Response:
    channel = channel_of(recipient.strip())
    try:
        recipient = read_recipient(
            channel, recipient.strip(), services.settings.texts.default_region
        )
        problem = RECIPIENT_CHECKS[channel](recipient)
    except InvalidNotification as error:
        problem = error.problem
    if problem:
        form: dict[str, Any] = {"recipient": recipient, "reason": reason}
        errors = {"recipient": f"The recipient {problem}"}
        return render(request, "suppression_add.html", status=400, errors=errors, **form)
    stored, new = services.stores.suppressions, False
    for each in services.settings.channels_like(channel):
        record_action(request, "suppression add", f"{each} {mask(recipient)}", reason)
        new |= bool(stored.add(each, recipient, reason=reason, source="operator", by=user.name))
    result = "is now suppressed" if new else "was already suppressed"
    return redirect("/suppressions", f"{mask(recipient)} {result}.")


@router.get("/{channel}/{since}")
def ask_to_lift(
    request: Request,
    services: ServicesDep,
    user: Support,
    channel: ChannelName,
    since: Microseconds,
    back: str = "",
) -> Response:
    """``back`` is the page to return to."""
    found = _find(services, channel, since)
    return _question(request, found, back)


@router.post("/{channel}/{since}/reveal")
def reveal(
    request: Request,
    services: ServicesDep,
    user: Support,
    channel: ChannelName,
    since: Microseconds,
    back: Annotated[str, Form()] = "",
) -> Response:
    found = _find(services, channel, since)
    record_reveal(request, f"suppression {channel} {mask(found.recipient)}")
    return _question(request, found, back, revealed=True)


@router.post("/{channel}/{since}")
def lift(
    request: Request,
    services: ServicesDep,
    user: Support,
    channel: ChannelName,
    since: Microseconds,
    back: Annotated[str, Form()] = "",
    cause: Annotated[list[str] | None, Form()] = None,
) -> Response:
    """Lifts the chosen causes. The form of a suppression with only one has no choice."""
    found = _find(services, channel, since)
    chosen = [each for each in found.causes if each.name in (cause or ())]
    if not (chosen := chosen if cause or found.causes[1:] else [*found.causes]):
        errors = {"cause": "Choose the causes to remove."}
        return _question(request, found, back, status=400, errors=errors)
    masked = mask(found.recipient)
    record_action(request, "suppression remove", f"{channel} {masked}", describe_causes(chosen))
    rest = lift_causes(services.stores, found, {each.name for each in chosen}, by=user.name)
    result = f"is still suppressed, {describe_causes(rest)}" if rest else "is no longer suppressed"
    return redirect(own_path(back, router.prefix), f"{masked} {result}.")


def _question(request: Request, found: Suppression, back: str, **values: Any) -> Response:
    values = {"revealed": False, **values, "back": own_path(back, router.prefix)}
    return render(request, "suppression.html", suppression=found, **values)


def _latest_id(services: Services, recipient_key: str) -> str | None:
    """Masked URLs on one host look alike; the latest notification to each tells them apart."""
    with suppress(StoreUnavailable):
        for record in services.stores.records.find(
            RecordFilter(recipient_key=recipient_key, limit=1)
        ).records:
            return record.id
    return None


def _find(services: Services, channel: str, since: int) -> Suppression:
    page = services.stores.suppressions.page(channel, limit=1, before=since + 1)
    if not page or micros(page[0].since) != since:
        raise NotFound("this suppression has been removed")
    return page[0]
