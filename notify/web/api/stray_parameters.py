"""Refuses a parameter that a route would ignore, if the request would then do more than it says.

A stray parameter is one in the query that the route does not declare, or one in the body of a route
that takes none; the models refuse unknown fields themselves. Most are harmless, such as a number
against caches, and stay ignored. So does one that repeats what the request says in the right place.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from difflib import get_close_matches
from itertools import pairwise
from typing import Any, Final

from fastapi import Request
from fastapi.exceptions import RequestValidationError
from fastapi.routing import APIRoute
from starlette.concurrency import run_in_threadpool

from notify.web.api.bodies import read_unexpected_body
from notify.web.api.body_limits import UNEXPECTED_BODY
from notify.web.api.fastapi_internals import body_model, query_names
from notify.web.api.inputs import read_row
from notify.web.api.models import NewBatch
from notify.web.api.sequence_models import NewSequenceBatch

_AFFIXES: Final = re.compile(r"(?:x|filter|where|for|only)?(.{2,}?)(?:uuid|id|key|slug)?s?")
_SYNONYMS: Final = {
    **dict.fromkeys(("org", "organization", "organisation", "workspace"), "tenant"),
    **dict.fromkeys(("people", "user", "subscriber", "recipient", "member"), "person"),
    **dict.fromkeys(("dry", "preview", "simulate", "validateonly"), "dryrun"),
    **dict.fromkeys(("scheduledat", "scheduleat", "deliverat"), "sendat"),
    "categorie": "category",
    "deliverie": "delivery",
}
# What would narrow a request that sends or deletes.
_SELECTORS: Final = (
    *("id", "person", "topic", "endpoint", "device", "channel", "category", "template", "label"),
    *("limit", "until", "before", "after", "send_at", "expires_at"),
    *("only", "except", "exclude", "remove", "filter"),
)
# These select among stored things, so they cannot narrow a request that sends something new.
_STORED_SELECTORS: Final = (
    *("event", "event_type", "delivery", "state", "status", "scope", "unread", "archived"),
    *("since", "older_than", "field"),
)
_SENDS: Final = ("/notifications", "/batch", "/broadcasts", "/events")
_NEVER_NARROW: Final = frozenset(("language", "priority", "callback"))
# On a person's routes, these are an application's own words for a tenant.
_GROUPS: Final = ("account", "company", "customer", "project", "team")
# The options of an HTTP library, when they are passed in the place of the body.
_WRAPPERS: Final = ("params", "query", "data", "body", "json", "options", "filter")
# These have nothing that belongs to a tenant or a person.
_SITE_WIDE: Final = ("/v1/templates", "/v1/alertmanager")
_NOTHING_TO_SELECT: Final = ("/links", "/devices", "/endpoints", "/rotate")
_NO: Final = ("false", "False", "0")

_Stray = tuple[str, str, Any]  # "query" or "body", the name and the value


def _meaning(name: str) -> str:
    """Returns the same word for ``tenant``, ``tenantId``, ``org_ids[]`` and ``filter[tenant]``."""
    letters = re.sub("[^a-z]", "", re.sub(r"^(labels?)[.\[].*", r"\1", name[:64].lower()))
    word = found[1] if (found := _AFFIXES.fullmatch(letters)) else letters
    return _SYNONYMS.get(word, word)


class StrayParameters:
    """The check for one route. Everything follows from what the route declares."""

    def __init__(self, route: APIRoute) -> None:
        self._query, model = query_names(route), body_model(route)
        self._segments = route.path_format.split("/")
        methods = route.methods or set()
        self._places = {
            _meaning(name): f'give it in the JSON body, as "{name}"'
            for name in (model.model_fields if model else ())
        } | {_meaning(name): f"give it in the query, as ?{name}=" for name in self._query}
        self._refused = set() if "GET" in methods else {"dryrun", *self._places} - _NEVER_NARROW
        if not route.path_format.startswith(_SITE_WIDE):
            self._refused.add("tenant")
            if methods & {"POST", "DELETE"} and not route.path_format.endswith(_NOTHING_TO_SELECT):
                self._refused.update(map(_meaning, _SELECTORS))
                if "DELETE" in methods or not route.path_format.endswith(_SENDS):
                    self._refused.update(map(_meaning, _STORED_SELECTORS))
            elif "GET" in methods:  # Its filters; without "reveal", it only reveals less.
                self._refused.update(self._places.keys() - {"language", "reveal"})
        spans_tenants = "DELETE" in methods or "tenant" in self._query
        self._groups = _GROUPS if spans_tenants and "people" in self._segments else ()
        self._spellings = sorted(self._refused & {"tenant", "person", *map(_meaning, self._query)})

    async def check(self, request: Request, body: Any) -> None:
        """``body`` is the validated one, or None. Raises ``RequestValidationError``."""
        strays: list[_Stray] = [
            ("query", name, value)
            for name, value in request.query_params.multi_items()
            if name.partition(".")[0] not in self._query & {name, "label"}  # also label.NAME
        ]
        if body is None:
            fields = await read_unexpected_body(request, UNEXPECTED_BODY)
            for wrapped in [*map(fields.get, _WRAPPERS)]:
                if isinstance(wrapped, dict):
                    fields = wrapped | fields
            # Some frameworks send the whole resource along when they delete it.
            is_copy = "id" in fields and str(fields["id"]) == self._in_path(request).get("id")
            strays += [
                ("body", name, value)
                for name, value in fields.items()
                if not is_copy or _meaning(name) in ("tenant", "dryrun", *self._places)
            ]
        if len(strays) > 8 or (strays and _batch_rows(body)):
            await run_in_threadpool(self._judge, strays, request, body)
        elif strays:
            self._judge(strays, request, body)

    def _judge(self, strays: Sequence[_Stray], request: Request, body: Any) -> None:
        suspects = [(word, each) for each in strays if (word := self._refused_word(each[1]))]
        for applied in self._applied(request, body) if suspects else ():
            for word, (source, name, value) in suspects:
                if word == "tenant" != _meaning(name) and applied.get("tenant"):
                    continue  # It describes the request's tenant, as tenant_name does.
                if not _changes_nothing(word, value, applied):
                    error = {"error": self._advice(word, body)}
                    raise RequestValidationError(
                        [{"type": "value_error", "loc": (source, name), "ctx": error}]
                    )

    def _refused_word(self, name: str) -> str | None:
        if (word := _meaning(name)) in self._refused:
            return word
        if "tenant" in self._refused and ("tenant" in word or word in self._groups):
            return "tenant"
        alike = [each for each in self._spellings if each[0] == word[:1]]
        return next(iter(get_close_matches(word, alike, 1, 0.82)), None)

    def _applied(self, request: Request, body: Any) -> Iterator[dict[str, Any]]:
        """Yields what the request says in the right places, by meaning; of a batch, per item."""
        query = {
            _meaning(n): value for n, value in request.query_params.items() if n in self._query
        }
        in_url = self._in_path(request) | query
        for row in map(read_row, _batch_rows(body) or [dict(body or {})]):
            if isinstance(row, dict):
                yield {_meaning(name): value for name, value in row.items()} | in_url

    def _in_path(self, request: Request) -> dict[str, Any]:
        named = {
            _meaning(kind): request.path_params[segment[1:-1]]
            for kind, segment in pairwise(self._segments)
            if segment.startswith("{")
        }
        if self._segments[-1].startswith("{"):
            named["id"] = request.path_params[self._segments[-1][1:-1]]
        if "token" in request.path_params:
            named |= {"person": request.auth.person, "tenant": request.auth.tenant}
        return named

    def _advice(self, word: str, body: Any) -> str:
        if word in self._places:
            return f"would be ignored here; {self._places[word]}"
        if word == "dryrun":
            return "is not supported; to try a request without its effect, use a test key"
        if _batch_rows(body):
            return "would be ignored here; a batch takes fields only in its items"
        return "cannot narrow this request, which acts on all that its path and body name"


def _batch_rows(body: Any) -> Sequence[Any]:
    if isinstance(body, NewSequenceBatch):
        return body.sequences
    return body.notifications if isinstance(body, NewBatch) else ()


def _changes_nothing(word: str, value: Any, applied: Mapping[str, Any]) -> bool:
    """Whether a stray value is empty, or says what the request does anyway."""
    if value in (None, "", [], {}):
        return (word, value) != ("dryrun", "")
    if word not in applied:
        return word not in ("tenant", "person", "id") and str(value) in _NO
    actual = applied[word]
    if isinstance(actual, bool):
        return actual != (str(value) in _NO)
    if word in ("id", "person") and actual and isinstance(applied.get("person"), str):
        return True  # The request is about one person already, so this is the caller's own note.
    return actual is not None and _texts(value) == _texts(actual)


def _texts(value: Any) -> list[str]:
    return [*map(str, value)] if isinstance(value, list) else str(value).split(",")
