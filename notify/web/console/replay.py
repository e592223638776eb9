"""Replay: a dry run, a question, and then a batch.

Nothing is stored between these pages. The dry run adds the number of the archive's last letter to
the selection, so that later ones stay out.
"""

from dataclasses import replace
from typing import Annotated, Any, Final

from fastapi import APIRouter, Form, Query, Request, Response
from pydantic import Field

from notify.batches.replay import new_replay_name
from notify.batches.replay_rules import ReplayEdits, ReplayRequest
from notify.stores.archive import DeadLetterFilter
from notify.stores.archive.letters.browsing import freeze, last_number
from notify.web.console.access import Operator, User
from notify.web.console.dead import MAX_COUNTED, LetterSelection
from notify.web.console.pages import PAGE_SIZE, record_action, redirect, render, url
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/replay")

# A larger replay is for the command line: fixing its letters takes longer than a page may.
_MAX_LETTERS: Final = 25_000
# A dry run examines so many letters, unless it is asked to be thorough.
_EXAMINED: Final = 100
# Above this, the operator has to type the number.
_MANY: Final = 1000


class _Order(LetterSelection):
    """What to replay, and how."""

    at_most: int = Field(default=_MAX_LETTERS, ge=1, le=_MAX_LETTERS)
    rate: float = Field(default=0, ge=0, le=100_000)
    with_provider: str = ""
    unknown: bool = False
    thorough: bool = False

    def to_request(self, services: Services, user: User) -> ReplayRequest:
        """Raises ``UsageError``."""
        return ReplayRequest(
            wanted=self.to_selection(services, user),
            actor=user.name,
            edits=ReplayEdits(provider=self.with_provider),
            unknown=self.unknown,
            rate=self.rate,
            at_most=self.at_most,
        )


class _Answer(_Order):
    why: str = Field(default="", max_length=200)
    number: str = ""


@router.get("")
def dry_run(
    request: Request, services: ServicesDep, user: Operator, order: Annotated[_Order, Query()]
) -> Response:
    if order.up_to is None:
        order.up_to = last_number(services.stores.dead_letters)
    return render(request, "replay.html", **_plan(services, order, user))


@router.get("/question")
def ask(
    request: Request, services: ServicesDep, user: Operator, order: Annotated[_Order, Query()]
) -> Response:
    values = _plan(services, order, user)
    return render(request, "replay_question.html", why="", **values)


@router.post("")
def begin(
    request: Request, services: ServicesDep, user: Operator, answer: Annotated[_Answer, Form()]
) -> Response:
    name, why = new_replay_name(), answer.why.strip()
    errors = {} if why else {"why": "enter a reason for the replay"}
    if answer.at_most > _MANY and answer.number.replace(",", "").strip() != str(answer.at_most):
        errors["number"] = "type the number of dead letters"
    if errors:
        values = _plan(services, answer, user) | {"why": why}
        return render(request, "replay_question.html", status=400, errors=errors, **values)
    wanted = replace(answer.to_request(services, user), name=name)
    record_action(request, "dead replay", name, f"{answer.at_most} selected: {why}")
    services.replays.begin(wanted)
    request.app.state.runner.start(services.stores, services.batches.get(name))
    return redirect(url("/batches", name), "Replay started. You can leave this page.")


def _plan(services: Services, order: _Order, user: User) -> dict[str, Any]:
    """Counts the selected letters and examines the oldest; returns the values for both pages."""
    wanted = order.to_request(services, user)
    frozen, total = wanted.selection, 0
    if isinstance(frozen, DeadLetterFilter):
        frozen, total = freeze(services.stores.dead_letters, frozen, order.at_most)
    examined = min(order.at_most, MAX_COUNTED if order.thorough else _EXAMINED)
    plan = services.replays.plan(replace(wanted, wanted=frozen, at_most=examined), listed=PAGE_SIZE)
    total = max(total, plan.matching)
    return {
        "order": order,
        "plan": plan,
        "total": total,
        "wanted": wanted.wanted,
        "frozen": frozen,
        "seconds": plan.seconds and plan.seconds * total / plan.matching,
        "many": total > _MANY,
        "max_letters": _MAX_LETTERS,
        "max_examined": MAX_COUNTED,
    }
