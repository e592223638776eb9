"""Dead letters: their counts, their list, and each by its number. A filter is a URL."""

import shlex
from contextlib import suppress
from dataclasses import replace
from datetime import datetime
from itertools import chain
from typing import Annotated, Any, Final, Literal

from fastapi import APIRouter, Form, HTTPException, Query, Request, Response
from pydantic import BaseModel, Field, model_validator

from notify.core.channels import CHANNELS
from notify.core.notification import ID_PATTERN
from notify.core.outcomes import Reason
from notify.errors import InvalidInput, InvalidNotification, NotFound, QueryTimeout, UsageError
from notify.formats.recipients.pasted import pasted_label, unwrapped
from notify.lookup.dead_letters import (
    CSV_COLUMNS,
    csv_row,
    format_history,
    letter_history,
)
from notify.lookup.letter_recipients import letter_recipient
from notify.lookup.secrecy import is_secret_letter, secret_letters
from notify.lookup.timeline import letter_timeline
from notify.stores.archive import ArchivedLetter, DeadLetterFilter
from notify.stores.archive.letters.browsing import browse
from notify.stores.archive.letters.rows import LETTER_STATES
from notify.web.console.access import Support, User, Viewer
from notify.web.console.pages import (
    PAGE_SIZE,
    csv_file,
    record_reveal,
    redirect,
    render,
    url,
    used_filters,
)
from notify.web.console.times import ZONE, read_bound
from notify.web.console.wording import reason_title
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/dead")

MAX_COUNTED: Final = 10_000
LetterNumber = Annotated[int, Field(ge=0, lt=2**63)]
# A form sends its unused fields as "", so "has no value" needs a word.
_NONE: Final = "(none)"
_EXACT: Final = (
    "state",
    "reason",
    "channel",
    "provider",
    "code",
    "template",
    "batch",
    "schedule",
    "id",
)


class LetterQuery(BaseModel):
    """The filters of ``notify dead list``, as the parameters of a URL.

    ``recipient_of`` is the number of a letter, and stands for its recipient. A hash would not do:
    that of a phone number is reversed by trying them all.
    """

    state: str = ""
    reason: str = ""
    channel: str = ""
    provider: str = ""
    code: str = ""
    template: str = ""
    batch: str = ""
    schedule: str = ""
    id: str = ""
    label: list[str] = Field(default=[], max_length=20)
    recipient_of: LetterNumber | None = None
    since: str = ""
    until: str = ""
    text: str = ""
    needs_attention: bool = False

    @model_validator(mode="before")
    @classmethod
    def _without_unused_fields(cls, given: dict[str, Any]) -> dict[str, Any]:
        return used_filters(given) | {"label": [*filter(None, given.get("label", ()))]}

    @property
    def filters(self) -> dict[str, Any]:
        """The filters that are set, without what a subclass adds."""
        return self.model_dump(include={*LetterQuery.model_fields}, exclude_defaults=True)

    def to_filter(self, services: Services, user: User) -> DeadLetterFilter:
        """Raises ``InvalidInput``, whose message begins with the field."""
        values = {name: value for name, value in self.filters.items() if name in _EXACT}
        values = {name: "" if value == _NONE else value for name, value in values.items()}
        if values.get("id") and ID_PATTERN.fullmatch(bare := unwrapped(values["id"])):
            values["id"] = bare
        for name in self.filters.keys() & {"since", "until"}:
            values[name] = read_bound(name, getattr(self, name))
        if not all("=" in each for each in self.label):
            raise InvalidInput("must be NAME=VALUE", field="label")
        values["labels"] = tuple(tuple(pasted_label(e).split("=", 1)) for e in self.label)
        if self.text and not user.may("support"):
            # Whoever can search the content can read it, by guessing.
            raise HTTPException(403, "Searching the content needs the support role.")
        if self.text and not self.since:
            raise InvalidInput("is needed to search for a text; try 24h", field="since")
        if self.recipient_of is not None:
            found = services.stores.dead_letters.get(self.recipient_of)
            if not found or not found[0].letter.recipient:
                raise InvalidInput("its dead letter was deleted; type it again", field="recipient")
            values["recipient"] = found[0].letter.recipient
        if self.text:
            values["secrets"] = secret_letters(services.settings)
        return DeadLetterFilter(
            text=self.text or None, needs_attention=self.needs_attention or None, **values
        )

    def options(self) -> str:
        """The same filters as options of a command."""
        words = []
        for name, value in self.filters.items():
            if name == "recipient_of":
                name, value = "recipient", "RECIPIENT"
            elif name in ("since", "until"):
                value = _with_offset(value)
            for each in value if isinstance(value, list) else [value]:
                words.append(f"--{name.replace('_', '-')}")
                words += [] if each is True else ["" if each == _NONE else each]
        return shlex.join(words)


def _with_offset(bound: str) -> str:
    """Commands read a time without an offset as UTC, and the console as one in its own zone."""
    with suppress(ValueError):
        time = datetime.fromisoformat(bound)
        if time.tzinfo is None and ZONE.get().utcoffset(time):
            return time.replace(tzinfo=ZONE.get()).isoformat()
    return bound


class LetterSelection(LetterQuery):
    """What an action applies to: each ``letter`` by its number, or ``all`` that match the filters.

    ``up_to`` is the number of the last letter that the user can have seen.
    """

    letter: list[LetterNumber] = Field(default=[], max_length=PAGE_SIZE)
    all: bool = False
    up_to: LetterNumber | None = None

    def to_selection(self, services: Services, user: User) -> DeadLetterFilter | tuple[int, ...]:
        """Raises ``UsageError``."""
        if not (self.letter or self.all or self.filters):
            raise UsageError("select some dead letters first, or all that match a filter")
        return tuple(self.letter) or replace(self.to_filter(services, user), up_to=self.up_to)

    def pinned(
        self, wanted: DeadLetterFilter | tuple[int, ...], **changes: Any
    ) -> list[tuple[str, Any]]:
        """The fields for the next page's form, with the bounds that ``wanted`` has now."""
        # What the user has typed into the last form is asked for again.
        values = self.model_dump(exclude={"why", "number"}, exclude_defaults=True) | changes
        if isinstance(wanted, DeadLetterFilter):
            values["since"] = wanted.since and wanted.since.isoformat()
            values["until"] = wanted.until and wanted.until.isoformat()
            values["up_to"] = wanted.up_to
        return [
            (name, each)
            for name, value in values.items()
            for each in (value if isinstance(value, list) else [value])
        ]


class _Listing(LetterQuery):
    sort: Literal["newest", "oldest"] = "newest"
    after: LetterNumber | None = None


class _FilterForm(_Listing):
    recipient: str = ""


@router.get("")
def list_letters(
    request: Request, services: ServicesDep, user: Viewer, query: Annotated[_Listing, Query()]
) -> Response:
    archive = services.stores.dead_letters
    try:
        wanted = query.to_filter(services, user)
        wanted = replace(wanted, limit=PAGE_SIZE, after=query.after, oldest=query.sort == "oldest")
        # Only the first page has the counts.
        count = 1 + (PAGE_SIZE if query.after else MAX_COUNTED)
        page = browse(archive, wanted, count=count, zone=ZONE.get())
    except InvalidInput as error:
        errors = {error.field: str(error)}
        return _list_page(request, query, status=400, errors=errors)
    except QueryTimeout as error:
        errors = {"since": f"{error}: narrow the time range, or use notify dead list"}
        return _list_page(request, query, status=504, errors=errors)
    following = page.letters[-1].seq if page.letters and page.counted > PAGE_SIZE else None
    return _list_page(request, query, page=page, next=following, recipient=wanted.recipient)


def _list_page(request: Request, query: _Listing, **values: Any) -> Response:
    reasons = sorted({*Reason, query.reason} - {""}, key=reason_title)
    values["reasons"] = {"": "Any"} | {each: reason_title(each) for each in reasons}
    values |= {"channels": CHANNELS, "no_value": _NONE}
    values["states"] = LETTER_STATES
    return render(request, "dead.html", query=query, max_counted=MAX_COUNTED, **values)


@router.post("")
def apply_filters(
    request: Request, services: ServicesDep, user: Viewer, form: Annotated[_FilterForm, Form()]
) -> Response:
    """Turns the form into a URL, in which no recipient stands."""
    if recipient := form.recipient.strip():
        try:
            recipient = letter_recipient(recipient, services.stores)
        except InvalidNotification as error:
            errors = {"recipient": f"this {error.problem}"}
            return _list_page(request, form, status=400, errors=errors)
        found = browse(
            services.stores.dead_letters, DeadLetterFilter(recipient=recipient), count=1
        ).letters
        if not found:
            errors = {"recipient": "there is no dead letter to this recipient"}
            return _list_page(request, form, status=404, errors=errors)
        form.recipient_of = found[0].seq
    return redirect(url("/dead", **form.model_dump(exclude={"recipient"}, exclude_defaults=True)))


@router.get("/export.csv")
def export_letters(
    services: ServicesDep, user: Viewer, query: Annotated[LetterQuery, Query()]
) -> Response:
    """Streams what ``notify dead export --format csv`` writes: masked, and without content."""
    found = services.stores.dead_letters.stream(query.to_filter(services, user))
    rows = (csv_row(_without_secret_responses(each, services), reveal=False) for each in found)
    return csv_file("dead-letters.csv", chain([CSV_COLUMNS], rows))


@router.get("/{number}")
def show_letter(
    request: Request, services: ServicesDep, user: Viewer, number: LetterNumber
) -> Response:
    """Shows a letter by its number, which also one without an id has."""
    return _letter_page(request, services, number, reveal=False)


@router.post("/{number}")
def reveal_letter(
    request: Request, services: ServicesDep, user: Support, number: LetterNumber
) -> Response:
    return _letter_page(request, services, number, reveal=True)


def _letter_page(request: Request, services: ServicesDep, number: int, *, reveal: bool) -> Response:
    found = services.stores.dead_letters.get(number)
    if not found:
        raise NotFound(f"there is no dead letter {number}")
    if reveal:
        record_reveal(request, f"dead show {number}")
    letter = letter_history(_without_secret_responses(found[0], services), services.stores, reveal)
    is_secret = reveal and is_secret_letter(found[0].letter, services.settings)
    if is_secret:
        letter |= dict.fromkeys(("notification", "headers", "raw"))
    values: dict[str, Any] = {"history": format_history(letter), "events": letter_timeline(letter)}
    return render(
        request, "letter.html", letter=letter, revealed=reveal, is_secret=is_secret, **values
    )


def _without_secret_responses(row: ArchivedLetter, services: Services) -> ArchivedLetter:
    """Removes the providers' responses to a secret, which may quote it in any spelling."""
    letter = row.letter
    has_responses = any(each.get("answer") for each in letter.attempts)
    if not (has_responses and is_secret_letter(letter, services.settings)):
        return row
    attempts = tuple(each | {"answer": ""} for each in letter.attempts)
    return replace(row, letter=letter.evolve(attempts=attempts))
