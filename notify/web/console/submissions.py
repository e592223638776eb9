"""Makes every form safe to repeat.

A form has a *stamp*: the time at which its page was shown. A submission is a repeat if that page
has already made a change, or if anybody has made the same change since then, as from another tab.
A repeat does not reach its handler, and gets the first result.

A page that asks a question has its stamp in its URL too, so that Back leads to the result.
Without Redis, each submission reaches its handler; the ids of messages still prevent duplicates.
"""

import asyncio
import hmac
import json
import re
import time
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from fastapi import Request, Response
from fastapi.concurrency import run_in_threadpool

from notify.core.time.clock import site_now
from notify.core.time.times import instant, micros
from notify.errors import LedgerUnavailable, UsageError
from notify.stores.sessions import FormResult, Sessions

STAMP: Final = "_shown"
_STAMP: Final = re.compile(r"t[0-9a-f]{13}")
_FORM_TYPE: Final = "application/x-www-form-urlencoded"
# In seconds: how long a page's forms work, how long a process that has died blocks a change, and
# how long a repeat waits for the first result.
_LIFETIME: Final = 7 * 86_400
_LEASE: Final = 120
_PATIENCE: Final = 60.0


class Repeated(Exception):
    """Ends a request whose change has already been made."""

    def __init__(self, result: FormResult) -> None:
        self.result = result


@dataclass(kw_only=True, slots=True)
class FormExchange:
    """What one request does with forms. Each request has one, as ``request.state.submission``."""

    stamp: str
    """For the forms of the page that answers it."""
    asks: bool = False
    """Whether that page is a question."""
    has_changed: bool = False
    keys: tuple[str, ...] = ()
    """While it has the turn: the names of its change and of its page."""

    @classmethod
    def begin(cls) -> "FormExchange":
        return cls(stamp=f"t{micros(site_now()):x}")

    @property
    def shown_at(self) -> datetime:
        """When the user last saw what the form is about."""
        return instant(_time(self.stamp))

    def renew(self) -> None:
        """For a page that asks again, because something has changed since ``shown_at``."""
        self.stamp = self.begin().stamp

    def for_form(self, *, is_question: bool = False) -> str:
        """Returns the stamp to a template."""
        self.asks |= is_question
        return self.stamp


async def admit(request: Request) -> None:
    """Waits until nobody else is making this change. Raises ``Repeated`` and ``UsageError``.

    Call it once the user is known to have the role, because a result tells what was done.
    """
    own: FormExchange = request.state.submission
    is_form = request.method == "POST" and _FORM_TYPE in request.headers.get("content-type", "")
    fields = await request.form() if is_form else request.query_params
    if own.keys or not (is_form or STAMP in fields):
        return
    stamp = str(fields.get(STAMP, own.stamp))
    if _STAMP.fullmatch(stamp) and (site_now() - instant(_time(stamp))).total_seconds() < _LIFETIME:
        own.stamp = stamp
    elif is_form:
        raise UsageError("this page is too old, so nothing was changed. Open it again")
    sessions = _sessions(request)
    with suppress(LedgerUnavailable):
        secret = await run_in_threadpool(sessions.path_secret)
        values = [each for each in fields.multi_items() if each[0] != STAMP]
        change = _name(secret, request.scope["path"], values)
        page = _name(secret, request.state.user.name, own.stamp)
        if is_form:
            await _take_turn(sessions, change)
            own.keys = change, page
        of_change, of_page = await run_in_threadpool(sessions.form_results, change, page)
        if of_page:
            raise Repeated(of_page)
        if is_form and of_change and of_change.at >= _time(own.stamp):
            raise Repeated(of_change)


async def conclude(request: Request, response: Response, message: str) -> None:
    """Keeps the result of a change, and ends the turn. After an error, the form works again."""
    own: FormExchange = request.state.submission
    if not own.keys:
        return
    results = {}
    if own.has_changed and (location := response.headers.get("location")):
        result = FormResult(at=micros(site_now()), location=location, message=message)
        results = dict.fromkeys(own.keys, result)
    with suppress(LedgerUnavailable):
        await run_in_threadpool(_sessions(request).end_form, own.keys[0], results, _LIFETIME)


async def _take_turn(sessions: Sessions, change: str) -> None:
    """Waits on the event loop, which leaves the threads to the request that has the turn."""
    deadline = time.monotonic() + _PATIENCE
    while not await run_in_threadpool(sessions.begin_form, change, _LEASE):
        if time.monotonic() > deadline:
            raise UsageError("this change is still being made. Reload this page in a minute")
        await asyncio.sleep(0.05)


def _name(secret: bytes, *parts: object) -> str:
    """A keyed hash, because a form can hold a phone number."""
    return hmac.new(secret, json.dumps(parts).encode(), "sha256").hexdigest()


def _time(stamp: str) -> int:
    return int(stamp[1:], 16)


def _sessions(request: Request) -> Sessions:
    sessions: Sessions = request.app.state.services.stores.sessions
    return sessions
