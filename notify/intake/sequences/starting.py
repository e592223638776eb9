"""Stores a sequence: first its plan, and then its steps, which are all dated at its start.

A start may be interrupted between any two writes. Its repeat takes the times from the plan, and
submits the steps again under the same ids. So it completes the sequence, and a cancellation or an
erasure that came in between covers the steps that it adds.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial
from typing import Final, NamedTuple, TypeVar

from notify.core.clock import site_now
from notify.core.person import Person, person_key
from notify.core.runs import PERSON
from notify.core.sequences import DEFAULT_GRACE, PlannedStep, SequencePlan, sequence_key
from notify.errors import IdReused, LedgerUnavailable
from notify.intake.accepting import Publish, Submission, accept, rate_exceeded, take_tokens
from notify.intake.sequences.steps import StepBuilder
from notify.ledger.admissions import Allowance, IdUse
from notify.ledger.cancellations import ID
from notify.stores import Stores

_T = TypeVar("_T")

# A repeat leaves out a step that would expire while it is being published.
_MARGIN: Final = timedelta(seconds=5)
_REUSED: Final = "The id was used for a sequence with another name, person or content"


class StartedSequence(NamedTuple):
    """A sequence whose steps are all stored, unless it was only previewed."""

    plan: SequencePlan
    is_duplicate: bool = False
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True, slots=True)
class SequenceStart:
    """One attempt to start a sequence. Its methods block.

    ``check`` makes the checks of the steps that need a server, and sets their ``error``.
    ``on_allowance`` is told what is left of the key's rate.
    """

    builder: StepBuilder
    stores: Stores
    publish: Publish
    check: Callable[[Sequence[Submission]], object]
    on_allowance: Callable[[Allowance], object] = lambda _: None

    def preview(self) -> StartedSequence:
        """Like ``run``, but stores nothing. A test key sees no stored plan or person."""
        key = self.builder.key
        plan, people = (None, {}) if key and key.test else self._read()
        warnings = self._warnings(people)
        if plan is not None:
            return StartedSequence(self._own(plan), is_duplicate=True, warnings=warnings)
        return StartedSequence(self._plan(people, _start_time())[0], warnings=warnings)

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

    def begin(self) -> tuple[StartedSequence, list[Submission]]:
        """Stores the plan unless its id has one, and returns the steps that are to be accepted."""
        plan, people = self._read()
        warnings = self._warnings(people)
        if plan is None:
            new, submissions = self._plan(people, _start_time())
            if first_start := self._earlier_start(submissions):
                new, submissions = self._plan(people, first_start)
            else:
                self._take_tokens(len(submissions))
            plan = self.stores.sequences.add(new, self.builder.settings.retention(PERSON))
            if plan == new and not first_start:
                return StartedSequence(plan, warnings=warnings), submissions
        repeated = StartedSequence(self._own(plan), is_duplicate=True, warnings=warnings)
        return repeated, self._missing_steps(plan, people)

    def finish(
        self, started: StartedSequence, submissions: Sequence[Submission]
    ) -> StartedSequence:
        """Raises the first error of the accepted steps."""
        for each in submissions:
            if each.refusal and not self._was_just_ended(each):
                raise each.refusal.with_id(started.plan.id)
        if started.is_duplicate:
            # A cancellation that came while a step was missing may expire before the step's time.
            self.builder.scheduler.end_if_cancelled([each.id for each in submissions])
        return started

    def _warnings(self, people: Mapping[str, Person]) -> tuple[str, ...]:
        """Names the roles of people who are not stored. They may be by the time of their step."""
        return tuple(
            f"roles.{role}: names no stored person; store them before their step is due"
            for role, id in self.builder.request.roles.items()
            if (person := people.get(person_key(id))) and not person.stored
        )

    def _read(self) -> tuple[SequencePlan | None, dict[str, Person]]:
        """Reads the stored plan and the request's people, by their hashes."""
        request, stores = self.builder.request, self.stores
        if not stores.admissions.available:
            raise LedgerUnavailable("Redis is not available, so the sequence cannot be stored")
        plan = stores.sequences.get_command(sequence_key(request.id))
        ids = request.person, *request.roles.values()
        people = {person_key(id): stores.people.get_command(id) for id in ids}
        restore = stores.ledger.restore.state_command()
        stores.redis.execute(plan, restore, *people.values())
        if plan.reply is None and restore.reply.waiting:
            # This may repeat a request whose plan was lost, and the people's zones may be missing.
            raise LedgerUnavailable("Redis has lost data, and is not restored yet")
        return plan.reply, {key: each.reply for key, each in people.items()}

    def _own(self, plan: SequencePlan) -> SequencePlan:
        if plan.request_hash != self.builder.request.hash:
            raise IdReused(_REUSED).with_id(plan.id)
        return plan

    def _plan(
        self, people: Mapping[str, Person], start: datetime
    ) -> tuple[SequencePlan, list[Submission]]:
        """Plans the sequence, and checks every step. Returns those that are to be stored."""
        plan = self.builder.plan(people, start)
        submissions = [self.builder.submit(plan, step) for step in plan.steps]
        self.check(submissions)
        for each in submissions:
            if each.error:
                raise each.error.with_id(plan.id)
        stored = zip(plan.steps, submissions, strict=True)
        return plan, [submission for step, submission in stored if not step.overdue]

    def _earlier_start(self, submissions: Sequence[Submission]) -> datetime | None:
        """Returns the start of the same request, if a step's note shows one. Raises ``IdReused``.

        That request may be running right now, or Redis may have lost its plan.
        """
        admissions, id = self.stores.admissions, self.builder.request.id
        uses = admissions.reserve([(each.admission, False) for each in submissions])
        taken = [each for each, use in zip(submissions, uses, strict=True) if use is IdUse.CONFLICT]
        if not taken:
            return None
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

    def _missing_steps(self, plan: SequencePlan, people: Mapping[str, Person]) -> list[Submission]:
        """Builds the steps of a stored plan again, as far as they could still be sent."""
        erased = {key for key, each in people.items() if each.erased_since(plan.started_at)}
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
    """Like ``run`` for each start of one key, with the round trips for their steps shared.

    The results are safe only after ``wait_for_disk``, also those of repeats.
    """
    begun: list[tuple[StartedSequence, list[Submission]] | Exception] = []
    for start in starts:
        # After an outage, each of the others would wait for the same timeout.
        is_down = begun and type(begun[-1]) is LedgerUnavailable
        begun.append(begun[-1] if is_down else attempt(start.begin))
    steps = [step for each in begun if not isinstance(each, Exception) for step in each[1]]
    if steps:
        first, admissions = starts[0], starts[0].stores.admissions
        key, scheduler = first.builder.key, first.builder.scheduler
        accept(steps, key, admissions, first.publish, scheduler, rate_limited=False, waits=False)
    return [
        each if isinstance(each, Exception) else attempt(partial(start.finish, *each))
        for start, each in zip(starts, begun, strict=True)
    ]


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
