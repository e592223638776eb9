"""Starts a sequence (a series of timed notifications) in a way that is safe to retry.

A start first stores the *plan*, which has the steps' times, in Redis. It then accepts each step
like an ordinary request: the step is published if it is due, and scheduled otherwise.

A start may be interrupted between any two writes. A repeat of the request takes the times from the
stored plan, and submits the steps again under the same ids, which completes the sequence without
duplicates. Every step counts as accepted at the time of the original start, so a cancellation or an
erasure that came in between also covers the steps that the repeat adds.

A step's ``Submission`` is its checked request, with these attributes:

    admission   the step's hashes and its time of acceptance, which Redis keeps as a *note*
    error       why the step is invalid, or could not be stored
    refusal     the same, but None if an earlier attempt has already stored the step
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

# A repeat leaves out a step that expires within this time, because it could expire while it is
# being published.
_MARGIN: Final = timedelta(seconds=5)
_REUSED: Final = "The id was used for a sequence with another name, person or content"


class StartedSequence(NamedTuple):
    """The result of starting or previewing a sequence. After a start, all steps are stored."""

    plan: SequencePlan
    is_duplicate: bool = False
    warnings: tuple[str, ...] = ()


@dataclass(kw_only=True, slots=True)
class SequenceStart:
    """One attempt to start a sequence. Call ``preview`` or ``run`` once; both block.

    ``store_sequences`` calls ``draft``, ``claim``, ``follow_stored`` and ``finish``, in that order.
    ``builder`` has the request and its API key, and computes the plan and each step's submission.
    ``check`` is a callback that makes those checks of the steps that need a server, and sets each
    refused step's ``error``. ``on_allowance`` is called with what is left of the API key's rate
    limit.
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
        """Like ``run``, but stores nothing. With a test API key, it does not read Redis either."""
        if not (self.builder.key and self.builder.key.test):
            _read([self])
        if isinstance(self.result, Exception):
            raise self.result
        plan = self._own(self.stored) if self.stored else self._plan(_start_time())
        return StartedSequence(plan, self.stored is not None, self._warnings())

    def run(self) -> StartedSequence:
        """Starts the sequence, and returns once every step is in RabbitMQ or on Redis's disk.

        Raises what ``StepBuilder`` raises, ``IdReused`` and ``RateExceeded``, with nothing stored.
        After ``Unavailable`` or ``PublishError``, a repeat completes the sequence.
        """
        (result,) = store_sequences([self])
        if isinstance(result, Exception):
            raise result
        self.builder.scheduler.wait_for_disk()
        return result

    def draft(self) -> None:
        """Computes a new plan, unless Redis already has one for the sequence's id."""
        if self.stored is None:
            self.new = self._plan(_start_time())

    def claim(self, taken_ids: Collection[str]) -> None:
        """Charges a new plan's steps to the API key's rate limit, unless the request is a repeat.

        ``taken_ids`` are the step ids that were already used with another time or other content. If
        a step has one, the request is valid only as a repeat of an earlier start, and the plan is
        computed again from the time of that start.
        """
        if taken := [each for each in self.steps if each.id in taken_ids]:
            self.new, self.is_duplicate = self._plan(self._earlier_start(taken)), True
        elif self.new:
            self._take_tokens(len(self.steps))

    def follow_stored(self) -> None:
        """Sets ``result`` from the plan that Redis has stored.

        If an earlier attempt made that plan, the steps are rebuilt from it.
        """
        assert self.stored is not None
        if self.is_duplicate or self.stored != self.new:
            self.is_duplicate, self.steps = True, self._missing_steps(self._own(self.stored))
        self.result = StartedSequence(self.stored, self.is_duplicate, self._warnings())

    def finish(self) -> StartedSequence:
        """Returns the result, or raises the first error of the start or of one of its steps."""
        assert self.result is not None
        if isinstance(self.result, Exception):
            raise self.result
        for each in self.steps:
            if each.refusal and not self._was_just_ended(each):
                raise each.refusal.with_id(self.result.plan.id)
        if self.is_duplicate:
            # This repeat may have added steps that an earlier cancellation covers. Redis may forget
            # that cancellation before the steps are due, and they would then be sent. So end their
            # schedules now.
            self.builder.scheduler.end_if_cancelled([each.id for each in self.steps])
        return self.result

    def _warnings(self) -> tuple[str, ...]:
        """Returns a warning for each of the request's roles whose person is not stored.

        A role is a name, such as "manager", for another person to whom steps can be sent. A missing
        person is no error, because they may be stored before the step is due.
        """
        return tuple(
            f"roles.{role}: names no stored person; store them before their step is due"
            for role, id in self.builder.request.roles.items()
            if (person := self.people.get(person_key(id))) and not person.stored
        )

    def _own(self, plan: SequencePlan) -> SequencePlan:
        """Returns a stored plan if it was made for this request. Raises ``IdReused`` otherwise."""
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
        # An ``overdue`` step was already too late when the sequence began, and is never sent.
        stored = zip(plan.steps, submissions, strict=True)
        self.steps = [submission for step, submission in stored if not step.overdue]
        return plan

    def _earlier_start(self, taken: Sequence[Submission]) -> datetime:
        """Returns the time at which this same request was first started.

        The first request may be running right now, or Redis may have lost its plan. Without a plan,
        the time comes from the notes that Redis keeps of accepted steps. Raises ``IdReused`` if the
        ids in ``taken`` belong to another request.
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
        """Charges ``count`` steps to the API key's rate limit. Raises ``RateExceeded``."""
        key = self.builder.key
        # With ``as_debt``, all steps are granted if one token is left, and the key owes the rest.
        if key and (allowance := take_tokens(key, count, self.stores.admissions, as_debt=True)):
            self.on_allowance(allowance)
            if allowance.granted < count:
                raise rate_exceeded(key, allowance)

    def _missing_steps(self, plan: SequencePlan) -> list[Submission]:
        """Builds the submissions for those steps of a stored plan that could still be sent."""
        erased = {key for key, each in self.people.items() if each.erased_since(plan.started_at)}
        # Steps are sent on the channel ``PERSON``, so that channel's retention applies.
        now, retention = site_now() + _MARGIN, self.builder.settings.retention(PERSON)
        # Leave out a step that was too late from the start, that a cancellation or an
        # acknowledgement of the sequence stops, or whose recipient or sequence's person was erased.
        submissions = [
            self.builder.submit(plan, step)
            for step in plan.steps
            if not (step.overdue or plan.stopped_by(step) or erased & {plan.person, step.person})
            if now < completable_until(step, retention)
        ]
        self.check(submissions)
        return submissions

    def _was_just_ended(self, refused: Submission) -> bool:
        """Whether a step was refused as a reused id only because it has just been cancelled.

        That happens if the sequence is ended early during its start, by a cancellation or by an
        acknowledgement. Either one cancels the ids of the steps that it stops.
        """
        if not isinstance(refused.refusal, IdReused):
            return False
        found = self.stores.ledger.cancellations(f"{ID} {refused.id}").values()
        return any(each.before >= refused.admission.at for each in found)


def store_sequences(starts: Sequence[SequenceStart]) -> list[StartedSequence | Exception]:
    """Starts several sequences of one API key, and returns each one's result or error.

    New sequences share their round trips to Redis. Unlike ``run``, this does not wait for the disk:
    the caller must call ``wait_for_disk`` before it reports success, also for repeats.
    """
    try:
        for group in _with_distinct_ids(starts):
            _store_plans(group)
    except LedgerUnavailable as error:  # Fail the rest too, or each would time out in turn.
        for each in starts:
            each.result = each.result or error
    # Accept the steps of all starts that have a plan. ``claim`` has already charged the rate limit,
    # and ``waits=False`` leaves the wait for the disk to the caller.
    if steps := [step for e in starts if isinstance(e.result, StartedSequence) for step in e.steps]:
        first, admissions = starts[0], starts[0].stores.admissions
        key, scheduler = first.builder.key, first.builder.scheduler
        accept(steps, key, admissions, first.publish, scheduler, rate_limited=False, waits=False)
    return [attempt(each.finish) for each in starts]


def _with_distinct_ids(starts: Sequence[SequenceStart]) -> Iterator[list[SequenceStart]]:
    """Splits the starts into groups of distinct ids, so that a repeat finds the earlier plan."""
    group: dict[str, SequenceStart] = {}
    for each in starts:
        if each.builder.request.id in group:
            yield [*group.values()]
            group = {}
        group[each.builder.request.id] = each
    yield [*group.values()]


def _store_plans(starts: Sequence[SequenceStart]) -> None:
    """Gives each start its ``result``. Raises ``LedgerUnavailable``.

    The stages alternate between work for all starts together and work for each one: read the stored
    plans, draft the missing ones, look up the steps' ids, charge the rate limit, store the new
    plans, and adopt whichever plan Redis then has.
    """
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
    """Calls ``work`` once for all starts that have no result yet.

    If that fails, it tries each start alone, and a start's own error becomes its result. An outage
    of Redis is raised instead.
    """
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
            # ``waiting`` says that Redis has lost data, and is not yet restored from the SQL
            # archive. A new plan could be wrong until then: the request may repeat one whose plan
            # was lost, and the people's time zones may be missing.
            start.result = LedgerUnavailable("Redis has lost data, and is not restored yet")


def _taken_ids(starts: Sequence[SequenceStart]) -> set[str]:
    """Returns the ids of the planned steps that were used with another time or other content."""
    steps = [step for each in starts for step in each.steps]
    # With the flag False, ``reserve`` only looks the ids up.
    uses = starts[0].stores.admissions.reserve([(each.admission, False) for each in steps])
    return {each.id for each, use in zip(steps, uses, strict=True) if use is IdUse.CONFLICT}


def _add_plans(starts: Sequence[SequenceStart]) -> None:
    """Stores each new plan unless its id has one, and sets ``stored`` to the plan in Redis."""
    first, new = starts[0], [(each, each.new) for each in starts if each.new]
    retention = first.builder.settings.retention(PERSON)
    stored = first.stores.sequences.add([plan for _, plan in new], retention)
    for (start, _), plan in zip(new, stored, strict=True):
        start.stored = plan


def attempt(work: Callable[[], _T]) -> _T | Exception:
    """Returns the result of ``work``, or the exception that it raises.

    It catches everything, because even a bug that one request meets must not fail the others.
    """
    try:
        return work()
    except Exception as error:
        return error


def completable_until(step: PlannedStep, retention: float) -> datetime:
    """Returns the time until which a repeated request may still add a missing step.

    Adding it later could send it twice: Redis remembers a send only for ``retention`` seconds. The
    time is also no later than the step's expiry. A step without an expiry is given
    ``DEFAULT_GRACE`` from when it was due.
    """
    last = step.expires_at or step.at + DEFAULT_GRACE
    return min(last, step.at + timedelta(seconds=retention))


def _start_time() -> datetime:
    """Returns the current time in whole milliseconds, as Redis keeps it for an accepted step."""
    now = site_now()
    return now.replace(microsecond=now.microsecond // 1000 * 1000)
