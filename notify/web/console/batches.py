"""Batches and replays: their progress; pausing, resuming and cancelling them."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import Annotated, Any, Final

from fastapi import APIRouter, Path, Request, Response
from pydantic import AwareDatetime

from notify.batches.batch import PUBLISHED, Batch
from notify.batches.outcomes import count_outcomes
from notify.batches.replay_rules import STORED_EXPLANATIONS, LeftOutReason
from notify.errors import LedgerUnavailable, UsageError
from notify.operations.batches import check_resumable, pause_batch
from notify.operations.cancelling.by_selector import CancelRequest, cancel
from notify.stores.ledger.cancellations import BATCH
from notify.web.console.access import Operator, Viewer
from notify.web.console.background import run_batches
from notify.web.console.pages import PAGE_SIZE, record_action, redirect, render, url
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/batches", lifespan=run_batches)

_Name = Annotated[str, Path(pattern=r"^[A-Za-z0-9_-]+$")]
# Each row has to be looked up, so the outcomes of a larger batch are counted only on request.
_COUNTED_UNASKED: Final = 1000


@router.get("")
def list_batches(
    request: Request, services: ServicesDep, user: Viewer, before: AwareDatetime | None = None
) -> Response:
    found = services.batches.latest(PAGE_SIZE + 1, before=before)
    following = found[PAGE_SIZE - 1].created_at if len(found) > PAGE_SIZE else None
    shown = [*_with_current_states(found[:PAGE_SIZE], services)]
    return render(request, "batches.html", batches=shown, next=following)


def _with_current_states(batches: Iterable[Batch], services: Services) -> Iterator[Batch]:
    """Only counting its rows shows that a batch is finished, which is done for a few small ones."""
    left = _COUNTED_UNASKED
    for batch in batches:
        if batch.state == PUBLISHED and not batch.failed and batch.cursor <= left:
            left -= batch.cursor
            with suppress(LedgerUnavailable):
                count_outcomes(batch, services.stores)
            yield services.batches.get(batch.name)
        else:
            yield batch


@router.get("/{name}")
def show_batch(
    request: Request, services: ServicesDep, user: Viewer, name: _Name, count: bool = False
) -> Response:
    batches = services.batches
    batch = batches.get(name)
    values: dict[str, Any] = {"problem": request.app.state.runner.problems.get(name)}
    if count or max(batch.cursor, batch.total or 0) <= _COUNTED_UNASKED:
        if batch.is_replay:
            explanations = {str(each): each.explanation for each in LeftOutReason}
            explanations |= STORED_EXPLANATIONS
            left_out = services.replays.result(name).left_out
            values["left_out"] = {explanations[reason]: n for reason, n in left_out.items()}
        try:
            values["outcomes"] = count_outcomes(batch, services.stores)
        except LedgerUnavailable as error:
            values["not_counted"] = str(error)
        # Counting may have found that it is finished.
        batch = batches.get(name)
    failed = [*islice(batches.stored_rows(name, failed=True), min(batch.failed, PAGE_SIZE))]
    return render(request, "batch.html", batch=batch, failed=failed, asked=count, **values)


@router.post("/{name}/pause")
def pause(request: Request, services: ServicesDep, user: Operator, name: _Name) -> Response:
    batches = services.batches
    record_action(request, "batch pause", batches.get(name).name)
    pause_batch(batches, name)
    return redirect(url("/batches", name), "Paused. Rows already queued are still sent.")


@router.post("/{name}/resume")
def resume(request: Request, services: ServicesDep, user: Operator, name: _Name) -> Response:
    batch = services.batches.get(name)
    check_resumable(batch)
    if batch.running:
        raise UsageError(f"batch {name} is still running {batch.running}")
    record_action(request, "batch resume", name)
    request.app.state.runner.start(services.stores, batch)
    return redirect(url("/batches", name))


@router.get("/{name}/cancel")
def ask_to_cancel(request: Request, services: ServicesDep, user: Operator, name: _Name) -> Response:
    return render(request, "batch_cancel.html", batch=services.batches.get(name))


@router.post("/{name}/cancel")
def cancel_batch(request: Request, services: ServicesDep, user: Operator, name: _Name) -> Response:
    record_action(request, "cancel", services.batches.get(name).name, "a batch")
    wanted = CancelRequest(kind=BATCH, value=name, by=user.name)
    report = cancel(services.stores, services.schedules, wanted, dry_run=False)
    return redirect(url("/batches", name), " ".join(["Cancelled.", *report.notes]))
