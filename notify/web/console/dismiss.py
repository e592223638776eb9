"""Dismissing dead letters: a question with their counts, and then the change."""

from typing import Annotated, Any

from fastapi import APIRouter, Form, Query, Request, Response
from pydantic import Field

from notify.stores.archive.letters.browsing import last_number
from notify.stores.archive.letters.dismissing import count_dismissible, count_in_replays, dismiss
from notify.web.console.access import Operator
from notify.web.console.dead import LetterSelection
from notify.web.console.pages import record_action, redirect, render, url
from notify.web.services import ServicesDep

router = APIRouter(prefix="/dismiss")


class _Answer(LetterSelection):
    why: str = Field(default="", max_length=200)


@router.get("")
def ask(
    request: Request,
    services: ServicesDep,
    user: Operator,
    selection: Annotated[LetterSelection, Query()],
) -> Response:
    archive = services.stores.dead_letters
    # Letters that are archived after this page was read are not dismissed.
    selection.up_to = last_number(archive)
    wanted = selection.to_selection(services, user)
    counts = count_dismissible(archive, wanted)
    fields = selection.pinned(wanted)
    values: dict[str, Any] = {"counts": counts, "in_replays": count_in_replays(archive, wanted)}
    return render(request, "dismiss.html", selection=selection, fields=fields, **values)


@router.post("")
def dismiss_letters(
    request: Request, services: ServicesDep, user: Operator, answer: Annotated[_Answer, Form()]
) -> Response:
    archive = services.stores.dead_letters
    wanted = answer.to_selection(services, user)
    back = url("/dead", state="open", needs_attention="true")
    total = sum(count_dismissible(archive, wanted).values())
    if not total:
        return redirect(
            back, "None of these dead letters is open any more, or a replay is sending them."
        )
    # A filter's values can be personal data, so only its names are recorded.
    subject = " ".join(map(str, answer.letter)) or f"by {', '.join(answer.filters) or 'no filter'}"
    detail = ": ".join(filter(None, (f"{total} selected", answer.why.strip())))
    record_action(request, "dead dismiss", subject, detail)
    number = dismiss(archive, wanted)
    return redirect(back, f"{number:,} dead letter{'s were' if number != 1 else ' was'} dismissed.")
