"""A person's id in a URL. It may contain any character, so it is decoded only after routing.

The server decodes a whole path at once, which would turn the person ``u1%2Finbox`` into the inbox
of ``u1``.
"""

import re
from typing import Annotated, Final
from urllib.parse import unquote

from fastapi import Path, Request
from pydantic import AfterValidator
from starlette.types import ASGIApp, Receive, Scope, Send

from notify.core.fields.recipient_syntax import person_id_problem
from notify.web.api.access import KeyedRoute
from notify.web.api.problems import ProblemError
from notify.web.uvicorn_internals import REQUEST_TARGET

_PEOPLE: Final = ["", "v1", "people"]
_WITH_NAMES: Final = ("/v1/people/", "/v1/tenants/", "/v1/topics/", "/v1/schedules/")
_STRAY_PERCENT: Final = re.compile("%(?![0-9A-Fa-f]{2})")
_ORDINARY_QUERY: Final = re.compile(rb"[0-9.]*|[^/=]*=.*")


class RawPathRouting:
    """ASGI middleware: in paths with a caller's names, only a literal slash separates segments,
    and a person's id stays encoded. Other routes get the decoded path."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if b"%" in scope.get("raw_path", b"") and scope["path"].startswith(_WITH_NAMES):
            raw = scope["raw_path"].decode("latin-1").split("/")
            segments = [unquote(each).replace("/", "%2F") for each in raw]
            if segments[:3] == _PEOPLE:
                segments[3:4] = raw[3:4]
            scope["path"] = "/".join(segments)
        await self._app(scope, receive, send)


def _decoded_id(segment: str) -> str:
    if _STRAY_PERCENT.search(segment):
        raise ValueError("must be percent-encoded; write % as %25")
    try:
        id = unquote(segment, errors="strict")
    except UnicodeDecodeError:
        raise ValueError("must be percent-encoded as UTF-8") from None
    if problem := person_id_problem(id):
        raise ValueError(problem)
    return id


PersonId = Annotated[
    str,
    Path(
        description="The person's id, which all applications share. Percent-encode it once, with"
        " its slashes: `org/7` is `org%2F7`.",
        examples=["u42"],
    ),
    AfterValidator(_decoded_id),
]


class PersonRoute(KeyedRoute):
    """Refuses a change to a path that an unencoded ``?`` or ``#`` has cut short: the rest of the id
    would be lost, and ``DELETE /v1/people/u1?x`` would erase ``u1``.

    A query such as programs add, with parameters or a number against caches, is ignored.
    """

    def authorize(self, request: Request) -> None:
        is_change = request.method not in ("GET", "HEAD") and self.path_format.endswith("{id}")
        has_rest = is_change and not _ORDINARY_QUERY.fullmatch(request.scope["query_string"])
        if has_rest or b"#" in request.scope.get(REQUEST_TARGET, b""):
            raise ProblemError(
                "invalid",
                "The URL has a fragment, or a query without a parameter; in an id, write ? as %3F"
                " and # as %23",
            )
