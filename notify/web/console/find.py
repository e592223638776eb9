"""Find, which is the start page.

What was typed must not reach a URL, and with it histories and proxies' logs. Nor must its hash:
all phone numbers of a country are hashed in minutes. So each search gets a random path, and its
text stays in a cookie that the browser sends to that path only. It counts only for the login
that has searched.
"""

import secrets
from collections.abc import Sequence
from dataclasses import replace
from typing import Annotated, Final
from urllib.parse import quote, unquote

from fastapi import APIRouter, Form, Request, Response

from notify.core.directory.person import Person
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidInput, LedgerUnavailable, NotFound
from notify.lookup import find as finding
from notify.lookup.find import Found, how_long_kept, person_meant
from notify.lookup.folding import list_folded
from notify.lookup.naming import person_of
from notify.lookup.readings import readings
from notify.stores.archive import RecordFilter, RecordPage
from notify.web.console.access import Viewer
from notify.web.console.activity import ActivityQuery, filter_choices
from notify.web.console.login import session_mark
from notify.web.console.names import row_values
from notify.web.console.pages import PAGE_SIZE, redirect, render, set_cookie, url
from notify.web.console.person import is_known
from notify.web.console.person_paths import person_path
from notify.web.services import Services, ServicesDep

router = APIRouter()

_COOKIE: Final = "notify_search"
_MAX_COOKIE: Final = 4000
_LATEST: Final = 10


@router.get("/")
def start(request: Request, services: ServicesDep, user: Viewer) -> Response:
    wanted, query = RecordFilter(limit=_LATEST, hide_internal=True, bounded=True), ActivityQuery()
    page = list_folded(wanted, services.stores.records, services.schedules)
    return render(
        request,
        "find.html",
        text="",
        page=page,
        **row_values(page.records, services.stores),
        query=query,
        choices=filter_choices(services, query),
    )


@router.post("/")
def search(request: Request, user: Viewer, text: Annotated[str, Form()] = "") -> Response:
    cookie = quote(text.strip(), safe="", errors="replace")
    if len(cookie) > _MAX_COOKIE:
        raise InvalidInput("this is too long for a recipient, an id or a label")
    if not cookie:
        return redirect("/")
    path = url("/find", secrets.token_urlsafe(9))
    response = redirect(path)
    set_cookie(
        request, response, _COOKIE, f"{session_mark(request)}.{cookie}", seconds=3600, path=path
    )
    return response


@router.get("/find/{search}")
def results(
    request: Request, services: ServicesDep, user: Viewer, after: str | None = None
) -> Response:
    stores, settings = services.stores, services.settings
    mark, _, text = unquote(request.cookies.get(_COOKIE, "")).partition(".")
    if not text or mark != session_mark(request):
        return redirect("/", "A search link works for one hour, with one login. Search again.")
    texts = readings(text)
    if keys := [*filter(None, map(person_meant, texts))]:
        known = (key for key in keys if _known_person(key, services))
        return redirect(person_path(services.stores, next(known, keys[0]) if keys[1:] else keys[0]))
    found, errors = Found(page=RecordPage()), {}
    try:
        found = finding.search(text, stores, services.schedules, limit=PAGE_SIZE, cursor=after)
    except InvalidInput as error:
        errors["text"] = f"This {error.problem}" if error.field == "recipient" else str(error)
    first_page = texts if after is None else []
    schedule = next(filter(None, (_schedule_named(each, services) for each in first_page)), None)
    named = _person_named(first_page, services)
    timelines = finding.sequences_in(found, stores, services.schedules) if after is None else []
    if path := _path_of_only_match(found, named, schedule, services):
        return redirect(path)
    if named:
        people = [named, *(each for each in found.people if each.key != named.key)]
        found = replace(found, people=people)
    if named or schedule:
        errors = {}
    scheduled = found.scheduled
    named_people = [*found.directory.subscribers, *(each.key for each in found.people)]
    return render(
        request,
        "find.html",
        status=400 if errors else 200,
        errors=errors,
        text=text,
        page=found.page,
        **row_values(found.page.records, stores, named_people, found.unrecorded),
        directory=found.directory,
        topic=found.text,
        unrecorded=[each for each in found.unrecorded if each.id not in scheduled],
        has_unseen=found.has_unseen,
        lacks_country_code=found.lacks_country_code,
        agenda=found.agenda,
        timelines=timelines,
        replies=found.replies,
        schedule=schedule,
        more_people=found.more_people,
        people=found.people,
        suppressions=None if found.without_redis else found.suppressions,
        kept=how_long_kept(settings),
    )


def _path_of_only_match(
    found: Found, person: Person | None, schedule: str | None, services: Services
) -> str | None:
    """Returns the path of a page that shows all that was found, if there is one.

    ``person`` and ``schedule`` are those that have the text as their id or name.
    """
    plans, records = found.named_sequences, found.page.records
    if len(plans) == 1 and replace(found, named_sequences=()).is_empty and not (person or schedule):
        return url("/sequences", plans[0].id)
    replies = found.replies.items if found.replies else ()
    if any((plans, found.people, found.directory, found.scheduled, replies)):
        return None
    if person:
        others = [each for each in records if person_of(each) != person.key]
        return (
            None
            if others or found.unrecorded or schedule
            else person_path(services.stores, person.key)
        )
    if schedule:
        return None if records or found.unrecorded else url("/schedules", schedule)
    is_one_id = len(found.ids) == 1 and all(each.id in found.ids for each in records)
    return url("/notifications", *found.ids) if is_one_id else None


def _person_named(texts: Sequence[str], services: Services) -> Person | None:
    """The first known person who has one of the texts as their id."""
    keys = filter(None, (person_meant(f"{PERSON}:{each}") for each in texts))
    return next(filter(None, (_known_person(key, services) for key in keys)), None)


def _schedule_named(text: str, services: Services) -> str | None:
    """The text, if it names a schedule. A ``send_at`` is found as a notification instead."""
    try:
        stored = services.schedules.get(text).schedule
    except (LedgerUnavailable, NotFound):
        return None
    return None if stored and stored.origin == "once" else text


def _known_person(key: str, services: Services) -> Person | None:
    """The person with this hash, if they have a page."""
    try:
        found = services.stores.people.get_by_key(key)
        if is_known(found, services):
            return found
    except LedgerUnavailable:
        return None
    runs = RecordFilter(recipient_key=key, channel=PERSON, limit=1)
    return found if finding.addressed_records(services.stores.records, runs).records else None
