"""``POST /v1/sequences``, and its batch.

Concurrent starts are stored by one thread, and share their wait for Redis's disk. So however many
there are, they leave the other threads to other requests.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Any, Final, TypeAlias, cast

from fastapi import APIRouter, Request, Response
from fastapi.concurrency import run_in_threadpool
from pydantic import ValidationError

from notify.config.api_keys import ApiKey
from notify.errors import NotifyError, RateExceeded, Unavailable
from notify.intake.keyed_requests import record_refusals
from notify.intake.permissions import id_from_text
from notify.intake.publishing import publish
from notify.intake.sequences.request import SequenceRequest, normalize
from notify.intake.sequences.starting import (
    SequenceStart,
    StartedSequence,
    attempt,
    store_sequences,
)
from notify.intake.sequences.steps import StepBuilder
from notify.lookup.sequence_status import sequence_status, status_at_start
from notify.web.api.access import BODY_PROBLEMS, KeyedRoute, SendKey
from notify.web.api.bodies import memory_to_read
from notify.web.api.inputs import read_row
from notify.web.api.prefix import path_prefix
from notify.web.api.problems import documented, problem_of
from notify.web.api.rates import report_rate
from notify.web.api.sending import (
    SEND_PARAMETERS,
    SEND_PROBLEMS,
    batch_responses,
    given_id,
    id_from_header,
    set_batch_status,
)
from notify.web.api.sequence_models import (
    AcceptedSequence,
    NewSequence,
    NewSequenceBatch,
    SequenceBatchAnswer,
    SequenceBatchItem,
)
from notify.web.api.tracing import accepting
from notify.web.services import Services, ServicesDep

router = APIRouter(prefix="/v1/sequences", tags=["sequences"], route_class=KeyedRoute)

_Prepare: TypeAlias = Callable[[], SequenceStart]

# A wait takes up to a second, and a new one may begin after so many seconds.
_WAITS_OVERLAP_AFTER: Final = 0.25
# A batch's rows are stored in groups of at most so many, and of about so many bytes.
_GROUP_SIZE: Final = 50
_GROUP_MEMORY: Final = 2_000_000


@router.post(
    "",
    status_code=202,
    response_description="Accepted. `Location` is where to look it up.",
    openapi_extra={"parameters": SEND_PARAMETERS},
    responses={
        200: {"model": AcceptedSequence, "description": "It was accepted before."},
        **documented([*SEND_PROBLEMS, "id-reused"]),
    },
)
async def start_sequence(
    new: NewSequence, key: SendKey, services: ServicesDep, request: Request, response: Response
) -> AcceptedSequence:
    """Plans the steps of a sequence, and stores each as a run. A step for a topic needs the scope
    `broadcast`, and each step counts towards the key's rate.

    Give an id, and retry the request after a timeout or a retryable problem. Until it succeeds,
    only some of the steps may be stored. A repeat changes no time, and sends no step twice.
    The response waits up to a second for Redis's disk, so start many sequences in a batch.
    """
    new.id, groups = given_id(new.id, request), request.app.state.group_commit

    def store(waiting: list[_Prepare]) -> dict[_Prepare, AcceptedSequence | Exception]:
        return dict(zip(waiting, _store(waiting, services, key), strict=True))

    with accepting(request) as acceptance:
        own = partial(_prepare, new, request, response, acceptance.trace)
        results = await groups.join((key, new.sequence, new.priority), own, store)
        if isinstance(accepted := results.pop(own), Exception):
            raise accepted
        acceptance.id = accepted.id
        await _until_durable(request)
    response.status_code = 200 if accepted.duplicate else 202
    response.headers["Location"] = f"{path_prefix(request)}{router.prefix}/{accepted.id}"
    return cast("AcceptedSequence", accepted)


@router.post(
    "/batch",
    status_code=202,
    response_description="All were accepted.",
    openapi_extra={"parameters": SEND_PARAMETERS},
    responses=documented([*BODY_PROBLEMS, "too-fast", "ledger-unavailable"])
    | batch_responses(SequenceBatchAnswer),
)
async def start_sequences(
    batch: NewSequenceBatch,
    key: SendKey,
    services: ServicesDep,
    request: Request,
    response: Response,
) -> SequenceBatchAnswer:
    """Starts up to 500 sequences, each as if it came alone, and waits for Redis's disk once.

    With `Idempotency-Key: KEY`, those without an id get `KEY:1`, `KEY:2`, … by their position, so
    that the whole request can be repeated.
    """
    prefix = id_from_header(request)

    def prepare(number: int, row: Any) -> SequenceStart:
        new = NewSequence.model_validate(read_row(row))
        if prefix and new.id is None:
            new.id = id_from_text(key, f"{prefix}:{number}")
        return _prepare(new, request, response, acceptance.trace)

    results: list[AcceptedSequence | Exception] = []
    with accepting(request) as acceptance:
        for group in _groups(batch.sequences):
            if results and isinstance(outage := results[-1], Unavailable):
                results += [outage] * len(group)
                continue
            rows = [partial(prepare, *each) for each in group]
            results += await run_in_threadpool(_store, rows, services, key)
        if accepted := sum(isinstance(each, AcceptedSequence) for each in results):
            await _until_durable(request)
    answer = SequenceBatchAnswer(
        accepted=accepted, refused=len(results) - accepted, results=[*map(_item, results)]
    )
    too_fast = next((each for each in results if isinstance(each, RateExceeded)), None)
    if too_fast and all(isinstance(each, RateExceeded) for each in results):
        raise too_fast
    set_batch_status(response, accepted, [each.problem for each in answer.results], too_fast)
    return answer


def _groups(rows: Sequence[Any]) -> Iterator[list[tuple[int, Any]]]:
    """Yields the rows with their numbers, in groups whose steps take little memory together."""
    group, held = list[tuple[int, Any]](), 0
    for number, row in enumerate(rows, start=1):
        group.append((number, row))
        held += memory_to_read(row)
        if len(group) == _GROUP_SIZE or held > _GROUP_MEMORY or number == len(rows):
            yield group
            group, held = [], 0


def _prepare(
    new: NewSequence, request: Request, response: Response, trace: str | None
) -> SequenceStart:
    key, services = request.auth, request.app.state.services
    wanted = SequenceRequest(**{name: value for name, value in new if value is not None})
    return SequenceStart(
        builder=StepBuilder(
            request=normalize(wanted, key, services.settings),
            key=key,
            settings=services.settings,
            templates=services.templates,
            scheduler=services.schedules,
            trace=trace,
        ),
        stores=services.stores,
        publish=partial(publish, services, key.name),
        check=partial(record_refusals, services, key),
        on_allowance=lambda left: response.headers.update(report_rate(request, left)),
    )


def _store(
    requests: Sequence[_Prepare], services: Services, key: ApiKey
) -> list[AcceptedSequence | Exception]:
    """Returns the response to each request, which is true once Redis has written to its disk."""
    prepared = [*map(attempt, requests)]
    starts = [each for each in prepared if isinstance(each, SequenceStart)]
    stored = iter([attempt(e.preview) for e in starts] if key.test else store_sequences(starts))
    results = (each if isinstance(each, Exception) else next(stored) for each in prepared)
    return [
        each if isinstance(each, Exception) else attempt(partial(_accepted, each, services))
        for each in results
    ]


def _accepted(started: StartedSequence, services: Services) -> AcceptedSequence:
    plan, is_duplicate, warnings = started
    status = (
        sequence_status(plan, services.stores, services.schedules, services.repeats.archived)
        if is_duplicate
        else status_at_start(plan)
    )
    return AcceptedSequence.of(status, duplicate=is_duplicate, warnings=warnings)


def _item(result: AcceptedSequence | Exception) -> SequenceBatchItem:
    if isinstance(result, AcceptedSequence):
        return SequenceBatchItem(sequence=result)
    if isinstance(result, ValidationError | NotifyError):
        return SequenceBatchItem(problem=problem_of(result))
    raise result


async def _until_durable(request: Request) -> None:
    """Joins the next wait for Redis's disk. Raises ``LedgerUnavailable``."""
    state = request.app.state
    if not request.auth.test:
        wait = state.services.schedules.wait_for_disk
        await state.group_commit.join("disk", None, lambda _: wait(), _WAITS_OVERLAP_AFTER)
