"""Stores a sequence: first its plan, and then its steps, which are all dated at its start.

A start may be interrupted between any two writes. Its repeat takes the times from the plan, and
submits the steps again under the same ids. So it completes the sequence, and a cancellation or an
erasure that came in between covers the steps that it adds.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial
from typing import Final, NamedTuple, TypeVar

from notify.core.directory.person import Person, person_key
from notify.core.time.clock import site_now
from notify.core.workflows.runs import PERSON
from notify.core.workflows.sequences import DEFAULT_GRACE, PlannedStep, SequencePlan, sequence_key
from notify.errors import IdReused, LedgerUnavailable
from notify.intake.accepting import Publish, Submission, accept, rate_exceeded, take_tokens
from notify.intake.sequences.steps import StepBuilder
from notify.stores import Stores
from notify.stores.ledger.admissions import Allowance, IdUse
from notify.stores.ledger.cancellations import ID

_T = TypeVar("_T")

# A repeat leaves out a step that would expire while it is being published.
_MARGIN: Final = timedelta(seconds=5)
_REUSED: Final = "The id was used for a sequence with another name, person or content"


class StartedSequence(NamedTuple):
    """A sequence whose steps are all stored, unless it was only previewed."""

    plan: SequencePlan
    is_duplicate: bool = False
    warnings: tuple[str, ...] = ()


@dataclass(kw_only=True, slots=True)
class SequenceStart:
    """One attempt to start a sequence, which is previewed or run once. Its methods block.

    ``check`` makes the checks of the steps that need a server, and sets their ``error``.
    ``on_allowance`` is told what is left of the key's rate.
    """

    builder: StepBuilder
    stores: Stores
    publish: Publish
    check: Callable[[Sequence[Submission]], object]
    on_allowance: Callable[[Allowance], object] = lambda _: None

    stored: SequencePlan | None = field(default=None, init=False)
    """The plan that Redis has under the id."""
    people: Mapping[str, Person] = field(default_factory=dict, init=False)
    """The request's people, by their hashes."""
    new: SequencePlan | None = field(default=None, init=False)
    """The plan that this attempt has made, if none was stored."""
    steps: Sequence[Submission] = field(default=(), init=False)
    """The steps that are to be accepted."""
    is_duplicate: bool = field(default=False, init=False)
    result: StartedSequence | Exception | None = field(default=None, init=False)

    def preview(self) -> StartedSequence:
        """Like ``run``, but stores nothing. A test key sees no stored plan or person."""
        if not (self.builder.key and self.builder.key.test):
            _read([self])
        if isinstance(self.result, Exception):
            raise self.result
        plan = self._own(self.stored) if self.stored else self._plan(_start_time())
        return StartedSequence(plan, self.stored is not None, self._warnings())

    def run(self) -> StartedSequence:
        """Returns once every step is in RabbitMQ or on Redis's disk.

        Raises what ``StepBuilder`` raises, ``IdReused`` and ``RateExceeded``, with nothing stored.
        After ``Unavailable`` or ``PublishError``, a repeat completes the sequence.
        """
        (result,) = store_sequences([self])
        if isinstance(result, Exception):
            raise result
        self.builder.scheduler.wait_for_disk()
        return result

    def draft(self) -> None:
        """Plans the sequence, unless its id has a plan."""
        if self.stored is None:
            self.new = self._plan(_start_time())

    def claim(self, taken_ids: Collection[str]) -> None:
        """Pays for a new plan, unless the ids of its steps show that it repeats an earlier one."""
        if taken := [each for each in self.steps if each.id in taken_ids]:
            self.new, self.is_duplicate = self._plan(self._earlier_start(taken)), True
        elif self.new:
            self._take_tokens(len(self.steps))

    def follow_stored(self) -> None:
        """Takes the steps from the stored plan, unless that is this attempt's own."""
        assert self.stored is not None
        if self.is_duplicate or self.stored != self.new:
            self.is_duplicate, self.steps = True, self._missing_steps(self._own(self.stored))
        self.result = StartedSequence(self.stored, self.is_duplicate, self._warnings())

    def finish(self) -> StartedSequence:
        """Raises the first error, also of the accepted steps."""
        assert self.result is not None
        if isinstance(self.result, Exception):
            raise self.result
        for each in self.steps:
            if each.refusal and not self._was_just_ended(each):
                raise each.refusal.with_id(self.result.plan.id)
        if self.is_duplicate:
            # A cancellation that came while a step was missing may expire before the step's time.
            self.builder.scheduler.end_if_cancelled([each.id for each in self.steps])
        return self.result

    def _warnings(self) -> tuple[str, ...]:
        """Names the roles of people who are not stored. They may be by the time of their step."""
        return tuple(
            f"roles.{role}: names no stored person; store them before their step is due"
            for role, id in self.builder.request.roles.items()
            if (person := self.people.get(person_key(id))) and not person.stored
        )

    def _own(self, plan: SequencePlan) -> SequencePlan:
        if plan.request_hash != self.builder.request.hash:
            raise IdReused(_REUSED).with_id(plan.id)
        return plan

    def _plan(self, start: datetime) -> SequencePlan:
        """Plans the sequence, and checks every step. Keeps the ``steps`` that are to be stored."""
        plan = self.builder.plan(self.people, start)
        submissions = [self.builder.submit(plan, step) for step in plan.steps]
        self.check(submissions)
        for each in submissions:
            if each.error:
                raise each.error.with_id(plan.id)
        stored = zip(plan.steps, submissions, strict=True)
        self.steps = [submission for step, submission in stored if not step.overdue]
        return plan

    def _earlier_start(self, taken: Sequence[Submission]) -> datetime:
        """Returns the start of the same request, from its plan or notes. Raises ``IdReused``.

        That request may be running right now, or Redis may have lost its plan.
        """
        admissions, id = self.stores.admissions, self.builder.request.id
        if plan := self.stores.sequences.get(id):
            return self._own(plan).started_at
        notes = admissions.notes(each.id for each in taken)
        for each in taken:
            if each.id not in notes or notes[each.id].request_hash != each.admission.request_hash:
                problem = f"Another notification has the id {each.id}, which a step needs"
                raise IdReused(problem).with_id(id)
        return min(each.at for each in notes.values())

    def _take_tokens(self, count: int) -> None:
        key = self.builder.key
        if key and (allowance := take_tokens(key, count, self.stores.admissions, as_debt=True)):
            self.on_allowance(allowance)
            if allowance.granted < count:
                raise rate_exceeded(key, allowance)

    def _missing_steps(self, plan: SequencePlan) -> list[Submission]:
        """Builds the steps of a stored plan again, as far as they could still be sent."""
        erased = {key for key, each in self.people.items() if each.erased_since(plan.started_at)}
        now, retention = site_now() + _MARGIN, self.builder.settings.retention(PERSON)
        submissions = [
            self.builder.submit(plan, step)
            for step in plan.steps
            if not (step.overdue or plan.stopped_by(step) or erased & {plan.person, step.person})
            if now < completable_until(step, retention)
        ]
        self.check(submissions)
        return submissions

    def _was_just_ended(self, refused: Submission) -> bool:
        """Whether a step's id is only in use because an ending has cancelled it meanwhile."""
        if not isinstance(refused.refusal, IdReused):
            return False
        found = self.stores.ledger.cancellations(f"{ID} {refused.id}").values()
        return any(each.before >= refused.admission.at for each in found)


def store_sequences(starts: Sequence[SequenceStart]) -> list[StartedSequence | Exception]:
    """Like ``run`` for each start of one key, with the round trips of new sequences shared.

    The results are safe only after ``wait_for_disk``, also those of repeats.
    """
    try:
        for group in _with_distinct_ids(starts):
            _store_plans(group)
    except LedgerUnavailable as error:  # Each of the others would wait for the same timeout.
        for each in starts:
            each.result = each.result or error
    if steps := [step for e in starts if isinstance(e.result, StartedSequence) for step in e.steps]:
        first, admissions = starts[0], starts[0].stores.admissions
        key, scheduler = first.builder.key, first.builder.scheduler
        accept(steps, key, admissions, first.publish, scheduler, rate_limited=False, waits=False)
    return [attempt(each.finish) for each in starts]


def _with_distinct_ids(starts: Sequence[SequenceStart]) -> Iterator[list[SequenceStart]]:
    """Begins a new group at each repeated id, so that a repeat finds the first one's plan."""
    group: dict[str, SequenceStart] = {}
    for each in starts:
        if each.builder.request.id in group:
            yield [*group.values()]
            group = {}
        group[each.builder.request.id] = each
    yield [*group.values()]


def _store_plans(starts: Sequence[SequenceStart]) -> None:
    """Gives each start its ``result``. Raises ``LedgerUnavailable``."""
    _together(starts, _read)
    _singly(starts, SequenceStart.draft)
    taken_ids = set[str]()
    _together(starts, lambda planned: taken_ids.update(_taken_ids(planned)))
    _singly(starts, lambda each: each.claim(taken_ids))
    _together(starts, _add_plans)
    _singly(starts, SequenceStart.follow_stored)


def _together(
    starts: Sequence[SequenceStart], work: Callable[[Sequence[SequenceStart]], object]
) -> None:
    """Works on those without a result. After an error it tries each alone, and notes its own."""
    pending = [each for each in starts if each.result is None]
    if pending and isinstance(error := attempt(partial(work, pending)), Exception):
        if type(error) is LedgerUnavailable:
            raise error
        if len(pending) == 1:
            pending[0].result = error
        else:
            _singly(pending, lambda each: work([each]))


def _singly(starts: Sequence[SequenceStart], work: Callable[[SequenceStart], object]) -> None:
    for each in starts:
        _together([each], lambda alone: work(*alone))


def _read(starts: Sequence[SequenceStart]) -> None:
    """Reads the stored plans and the requests' people."""
    stores, requests = starts[0].stores, [each.builder.request for each in starts]
    if not stores.admissions.available:
        raise LedgerUnavailable("Redis is not available, so the sequence cannot be stored")
    plans = [stores.sequences.get_command(sequence_key(each.id)) for each in requests]
    ids = [(each.person, *each.roles.values()) for each in requests]
    people = {id: stores.people.get_command(id) for own in ids for id in own}
    restore = stores.ledger.restore.state_command()
    stores.redis.execute(*plans, restore, *people.values())
    for start, plan, own in zip(starts, plans, ids, strict=True):
        start.stored, start.people = plan.reply, {person_key(id): people[id].reply for id in own}
        if plan.reply is None and restore.reply.waiting:
            # This may repeat a request whose plan was lost, and the people's zones may be missing.
            start.result = LedgerUnavailable("Redis has lost data, and is not restored yet")


def _taken_ids(starts: Sequence[SequenceStart]) -> set[str]:
    """Returns the ids of the planned steps that were used with another time or other content."""
    steps = [step for each in starts for step in each.steps]
    uses = starts[0].stores.admissions.reserve([(each.admission, False) for each in steps])
    return {each.id for each, use in zip(steps, uses, strict=True) if use is IdUse.CONFLICT}


def _add_plans(starts: Sequence[SequenceStart]) -> None:
    first, new = starts[0], [(each, each.new) for each in starts if each.new]
    retention = first.builder.settings.retention(PERSON)
    stored = first.stores.sequences.add([plan for _, plan in new], retention)
    for (start, _), plan in zip(new, stored, strict=True):
        start.stored = plan


def attempt(work: Callable[[], _T]) -> _T | Exception:
    """Returns any error, because even a bug that one request meets must not fail the others."""
    try:
        return work()
    except Exception as error:
        return error


def completable_until(step: PlannedStep, retention: float) -> datetime:
    """Until when a repeated request stores a missing step. Later, its claim may have expired."""
    last = step.expires_at or step.at + DEFAULT_GRACE
    return min(last, step.at + timedelta(seconds=retention))


def _start_time() -> datetime:
    """The present, as exactly as a step's note keeps it."""
    now = site_now()
    return now.replace(microsecond=now.microsecond // 1000 * 1000)
