"""What a handler answers with: a page, or after a change a redirect with a message."""

import csv
import io
import re
from collections.abc import Iterator, Mapping, Sequence
from http.cookies import SimpleCookie
from itertools import islice
from typing import Annotated, Any, Final
from urllib.parse import quote, unquote, urlencode

from fastapi import Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import HTMLResponse, RedirectResponse, StreamingResponse
from jinja2 import Environment, PackageLoader, StrictUndefined
from pydantic import Field

from notify.core.channels import channel_title, has_phone_numbers
from notify.core.family import message_ids
from notify.core.fields.recipient_syntax import trim
from notify.core.kinds import kind_from_labels
from notify.core.labels import (
    BROADCAST_LABEL,
    InternalLabels,
    has_internal_prefix,
    is_personal_label,
)
from notify.core.text.exact_json import json_writer
from notify.core.time.times import instant, micros
from notify.core.workflows.history import failure_cause
from notify.core.workflows.runs import ROUTER
from notify.delivery.forecast import NOT_STORED
from notify.lookup.causes import cause_text, explain_for
from notify.lookup.folding import omissions
from notify.lookup.naming import addressee, masked_in_prose, person_of, shown_labels
from notify.runtime.telemetry.audit import log_action
from notify.runtime.telemetry.logs import legible
from notify.stores.archive.actions import store_action
from notify.stores.sessions import FormResult
from notify.web.console import times, wording
from notify.web.console.names import KnownNames, run_channels
from notify.web.console.person_paths import person_link
from notify.web.console.sealed_queries import sealed
from notify.web.console.submissions import STAMP

PAGE_SIZE: Final = 50
Microseconds = Annotated[int, Field(ge=0, lt=2**62)]
"""A time in a URL, counted from 1970."""
_MESSAGE_COOKIE: Final = "notify_message"
_MAX_MESSAGE: Final = 400
_EXPORTED_AT_ONCE: Final = 500
# Browsers read "//host" and "/\host" as another site.
_OWN_PATH: Final = re.compile(r"/(?![/\\])[!-~]*")


def render(request: Request, template: str, /, *, status: int = 200, **values: Any) -> Response:
    """Answers with a page.

    Beside ``values``, a template sees ``request``, ``user`` and ``settings``. The value ``errors``
    maps the names of fields to what is wrong with them; "" stands for the form as a whole.
    """
    message = unquote(request.cookies.get(_MESSAGE_COOKIE, ""))
    shared = {
        "request": request,
        "user": getattr(request.state, "user", None),
        "settings": request.app.state.services.settings,
        "flash": message,
        "errors": {},
        "names": KnownNames(),
    }
    html = _TEMPLATES.get_template(template).render(shared | values)
    own = request.state.submission
    # Only a browser has a history, to which Back returns.
    is_in_history = request.method == "GET" and "text/html" in request.headers.get("accept", "")
    if own.asks and is_in_history and request.query_params.get(STAMP) != own.stamp:
        return redirect(with_query(request, **{STAMP: own.stamp}))
    # Strangers' text may hold lone surrogates, and characters that reorder what stands around them.
    response = HTMLResponse(legible(html), status)
    if message:
        response.delete_cookie(_MESSAGE_COOKIE)
    return response


def csv_file(name: str, rows: Iterator[Sequence[str]]) -> Response:
    """Streams the headings and the rows that follow them, whose cells must be escaped."""

    def chunks(chunk: list[Sequence[str]]) -> Iterator[str]:
        while chunk:
            text = io.StringIO()
            csv.writer(text).writerows(chunk)
            yield text.getvalue()
            chunk = [*islice(rows, _EXPORTED_AT_ONCE)]

    # The first row is read now, while a failure can still be answered with a page.
    first = [*islice(rows, 2)]
    headers = {"Content-Disposition": f'attachment; filename="{name}"'}
    return StreamingResponse(chunks(first), headers=headers, media_type="text/csv")


def redirect(path: str, message: str = "") -> Response:
    """Ends a POST, so that reloading repeats nothing. The next page shows ``message`` once."""
    response = RedirectResponse(path, 303)
    if message:
        text = quote(message[:_MAX_MESSAGE], safe="", errors="replace")
        response.set_cookie(_MESSAGE_COOKIE, text, max_age=60, httponly=True)
    return response


def message_of(response: Response) -> str:
    """The message that ``redirect`` has put into a response."""
    found = SimpleCookie(response.headers.get("set-cookie", "")).get(_MESSAGE_COOKIE)
    return unquote(found.value) if found else ""


def repeated(first: FormResult) -> Response:
    """Answers a repeated form. The message has a time, because things may have changed since."""
    note = f"This was already done on {times.local(instant(first.at))}, and was not repeated."
    return redirect(
        first.location, f"{note} Its result: {first.message}" if first.message else note
    )


async def redirect_to_filters(request: Request) -> Response:
    """Turns a form of filters into the URL of its page. A browser would not seal the addresses."""
    async with request.form(max_files=0) as form:
        query = {name: [*filter(None, form.getlist(name))] for name in form}
    return redirect(await run_in_threadpool(lambda: url(request.scope["path"], **query)))


def used_filters(given: Mapping[str, Any]) -> dict[str, Any]:
    """Removes the padding that a paste brings along, and then the fields that are empty."""
    trimmed = {name: trim(each) if isinstance(each, str) else each for name, each in given.items()}
    return {name: each for name, each in trimmed.items() if each != ""}


def set_cookie(
    request: Request, response: Response, name: str, value: str, *, seconds: int, path: str = "/"
) -> None:
    """Sets a cookie in answer to a form, whose origin tells whether a proxy has added TLS."""
    secure = request.headers.get("origin", "").startswith("https:")
    response.set_cookie(name, value, max_age=seconds, path=path, secure=secure, httponly=True)


def record_action(request: Request, action: str, subject: str, detail: str = "") -> None:
    """Records what the user is about to do, in the words of its command, like "batch pause".

    Call it before the change: it raises ``StoreUnavailable``, and so nothing is done off the
    record. ``subject`` and ``detail`` must hold no personal data.
    """
    name = request.state.user.name
    store_action(request.app.state.services.stores.database, name, action, subject, detail)
    request.state.submission.has_changed = True
    _log_action(request, f"{action} {subject}")


def record_reveal(request: Request, subject: str, count: int = 1) -> None:
    """Records that the user is about to see personal data, as ``--reveal`` does for a command."""
    name, archive = request.state.user.name, request.app.state.services.stores.dead_letters
    archive.store_reveal(name, f"console: {subject}", count)
    _log_action(request, f"reveal {subject}")


def _log_action(request: Request, action: str) -> None:
    name, destination = request.state.user.name, request.app.state.services.settings.log.audit
    log_action(destination, user=name, by=name, command=f"console: {action}")


def url(path: str, /, *segments: object, **query: Any) -> str:
    """Builds an address of the console. Segments are quoted, empty parameters left out, and those
    that may hold a recipient sealed."""
    path += "".join(f"/{quote(str(each), safe=':', errors='replace')}" for each in segments)
    given = {
        name: sealed(name, value) for name, value in query.items() if value not in (None, "", [])
    }
    return f"{path}?{urlencode(given, doseq=True, errors='replace')}" if given else path


def own_path(given: str, default: str = "/") -> str:
    """Returns a page to go to that came with a request, unless it is on another site."""
    return given if _OWN_PATH.fullmatch(given) else default


def with_query(request: Request, /, **changes: Any) -> str:
    """The address of this page with some parameters changed; None removes one."""
    query = {name: request.query_params.getlist(name) for name in request.query_params}
    return url(quote(request.scope["path"], safe="/:"), **(query | changes))


_TEMPLATES: Final = Environment(
    loader=PackageLoader("notify.web.console"),
    autoescape=True,
    undefined=StrictUndefined,
    finalize=lambda value: "" if value is None else value,
    trim_blocks=True,
    lstrip_blocks=True,
    auto_reload=False,
)
_TEMPLATES.globals.update(
    has_phone_numbers=has_phone_numbers,
    BROADCAST_LABEL=BROADCAST_LABEL,
    internal=InternalLabels,
    has_internal_prefix=has_internal_prefix,
    is_personal_label=is_personal_label,
    NOT_STORED=NOT_STORED,
    ROUTER=ROUTER,
    STAMP=STAMP,
    explain_for=explain_for,
    failure_cause=failure_cause,
    omissions=omissions,
    person_of=person_of,
    kind_of=kind_from_labels,
    person_link=person_link,
    message_ids=message_ids,
    run_channels=run_channels,
    scale_top=wording.scale_top,
    sealed=sealed,
    stops=wording.stops,
    url=url,
    with_query=with_query,
)
_TEMPLATES.filters.update(
    addressed=wording.addressed,
    addressee=addressee,
    ago=times.ago,
    cause_text=cause_text,
    channel=channel_title,
    day_and_time=lambda time: times.local(time, "%-d %B %Y at %H:%M %Z"),
    duration=times.duration,
    json=lambda value, indent=2: json_writer(indent=indent, ensure_ascii=False, default=str)(value),
    latency=wording.latency,
    local=times.local,
    local_times=times.local_times,
    mask=masked_in_prose,
    message_outcome=wording.message_outcome,
    micros=micros,
    noun=wording.noun,
    number="{:,.0f}".format,
    percent=wording.percent,
    person_name=wording.person_name,
    rate=wording.rate,
    reason=wording.reason_title,
    remedy=wording.remedy,
    sentence=wording.sentence,
    short_ids=wording.short_ids,
    shown_id=wording.shown_id,
    shown_labels=shown_labels,
    suppression_remark=wording.suppression_remark,
    upper_first=wording.upper_first,
)
