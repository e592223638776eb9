"""The router: the part of a worker that takes a workflow through its steps for one person.

One workflow sent to one person is called a run. A run is a queued notification, and each time it
arrives, the router evaluates it: it reads the person and the run's progress from Redis, asks the
module ``routing`` what to do, and publishes the messages (email, SMS and so on) of the next step.
The run then ends, or waits in a delay queue to see whether it must fall back to a further step.

An evaluation is safe to repeat at any point. A step is *fixed*, that is stored in Redis with its
message ids and recipients, before its messages are published. The run's history names a message
only after RabbitMQ has confirmed it. An evaluation that finds a fixed step whose messages are not
in the history publishes them again, with the same ids.

The router also evaluates digests, which combine several runs into one (the module ``digests``), and
broadcasts, which publish a run for each of many people (the module ``fan_out``).

These values are defined elsewhere:

- ``Waiting``, ``Routed``: the run is to be evaluated again later, or has taken its last step
- ``Continuing``: a broadcast has more runs to publish
- ``Send``, ``Ask``: ``route`` wants a step to be taken, or its condition to be evaluated first
- ``workflow.always``: the channels that get a message whatever the steps do
- ``state.current``: the run's latest fixed step, or None before the first
- ``step.until``: what counts as reaching the person, such as "read"; None if the run does not wait
- ``reach``: for each channel, the person's usable addresses, or the reason why there are none
- ``restore.waiting``, ``restoring``: Redis has lost data, which has yet to be restored
- ``PERSON``: the name of the channel on which runs are queued
"""

import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from notify.config import Settings
from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant, unknown_tenant_text
from notify.core.family import emptied_text, left_out_notes, message_id, message_ids
from notify.core.kinds import Kind
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import StatusEvidence, derive_state
from notify.core.message import Envelope, encode
from notify.core.notification import Notification
from notify.core.outcomes import FLOOD, PermanentFailure, Reason, Routed, Waiting
from notify.core.time.local_time import instant_in
from notify.core.workflows.history import ALWAYS, Cause, HistoryEvent
from notify.core.workflows.runs import PERSON, HistoryKind
from notify.errors import ConfigError, InvalidNotification, LedgerUnavailable
from notify.formats.recipients import hash_recipient
from notify.intake.person_fields import read_to
from notify.intake.runs import require_workflow
from notify.stores import Stores
from notify.stores.broker.topology import direct_to_queue
from notify.stores.ledger import HistoryEntry
from notify.stores.ledger.runs import NO_DIGEST, FixedStep, RunState
from notify.stores.redis.connection import Command
from notify.templates.conditions import ConditionError
from notify.workflows.audiences import PeopleAudience
from notify.workflows.children import Continuing, event_entry
from notify.workflows.conditions import (
    answer_of,
    decide_step,
    exclusions,
    lacks_tested_variables,
    step_taken,
    undecided_steps,
)
from notify.workflows.digests import Digests
from notify.workflows.evaluation import Evaluation
from notify.workflows.fan_out import FanOut
from notify.workflows.frequency import Frequency
from notify.workflows.local_times import too_late, until_local_time
from notify.workflows.phones import phone_obstacles
from notify.workflows.reach import reach_on
from notify.workflows.rendering import Renderer
from notify.workflows.routing import (
    CLOCK_TOLERANCE,
    Ask,
    Reach,
    Send,
    Situation,
    condition_failure,
    passed_over,
    route,
    untried,
)
from notify.workflows.series import until_its_turn
from notify.workflows.workflows import Workflows

if TYPE_CHECKING:
    from notify.runtime.telemetry.metrics import WorkerMetrics

RunOutcome = Continuing | Waiting | Routed | PermanentFailure
_NOT_STARTED: Final = RunState()
# How often, and how long, a run waits for its version of the template to be stored. A publisher
# attaches the template's files to only some of its runs, so another run may bring them.
_WAITS_FOR_FILES: Final = 2
_WAIT_FOR_FILES: Final = timedelta(seconds=2)


class Reads:
    """The Redis reads that an evaluation needs, available once ``commands`` have been executed.

    The worker sends them in the same round trip in which it claims (locks) the run. A new run has
    neither steps nor a history to read.
    """

    def __init__(self, run: Notification, stores: Stores, *, is_new: bool) -> None:
        self.person_read = stores.people.get_command(run.recipient)
        self.tenant_read = stores.tenants.get_command(run.tenant) if run.tenant else None
        # A tenant (a customer organization) may have its own wording for the workflow's texts.
        self.wording_read = (
            stores.wording.get_command(run.tenant, run.template or "") if run.tenant else None
        )
        # A run with conditions reads its state even if it seems new, because results that were
        # stored before a crash must be used, even if the conditions would now give others.
        self.state_read = (
            None if is_new and not run.conditional else stores.runs.get_command(run.id)
        )
        self.history_read = None if is_new else stores.ledger.attempts_command(run.id)

    @property
    def commands(self) -> list[Command[Any]]:
        reads = self.tenant_read, self.wording_read, self.state_read, self.history_read
        return [self.person_read, *(each for each in reads if each)]

    @property
    def person(self) -> Person:
        return self.person_read.reply

    @property
    def tenant(self) -> Tenant | None:
        if self.tenant_read is None or self.wording_read is None:
            return None
        tenant, wording = self.tenant_read.reply, self.wording_read.reply
        return replace(tenant, wording=wording) if wording else tenant

    @property
    def state(self) -> RunState:
        return self.state_read.reply if self.state_read else _NOT_STARTED

    @property
    def history(self) -> tuple[dict[str, Any], ...]:
        return self.history_read.reply if self.history_read else ()


class Plan(NamedTuple):
    """A preview of the messages that a run would send if no step reached the person."""

    evaluation: Evaluation
    reach: Mapping[str, Reach]
    messages: Sequence[Notification]


class Router:
    """Evaluates runs, digests and broadcasts, and publishes their children. Thread-safe.

    The children are a run's or a digest's messages, and a broadcast's runs. ``now`` replaces the
    clock. With ``for_preview``, the router stores no versions of templates in Redis.
    """

    def __init__(
        self,
        settings: Settings,
        stores: Stores,
        now: Callable[[], datetime] | None = None,
        *,
        metrics: "WorkerMetrics | None" = None,
        for_preview: bool = False,
    ) -> None:
        self.settings = settings
        self._stores = stores
        self._allowlist = settings.allowlist.in_force
        self._runs = stores.ledger.runs
        self._ledger = stores.ledger
        self._suppressions = stores.suppressions
        self._publisher = stores.publisher
        self.workflows = Workflows(
            settings.templates,
            stores.template_versions,
            lambda name: metrics.unreadable_templates.labels(name).inc() if metrics else None,
            read_only=for_preview,
        )
        self.renderer = Renderer(self.workflows, settings)
        self.digests = Digests(stores, self.renderer, self._publish)
        self.fan_out = FanOut(stores)
        self._frequency = Frequency(stores.ledger)
        self._now = now or (lambda: datetime.now(UTC))

    @property
    def _retention(self) -> float:
        return self.settings.channel(PERSON).send.retention

    def start_keeping_versions(self) -> None:
        """Starts a thread that stores the current version of each workflow in Redis.

        A failure is ignored, because evaluating a run also stores the version that it uses.
        """

        def keep() -> None:
            with suppress(LedgerUnavailable):
                self.workflows.keep_all()

        threading.Thread(target=keep, name="workflows", daemon=True).start()

    def reads(self, run: Notification, *, is_new: bool = False) -> Reads:
        """Returns the reads for a run without executing them, so that the caller can batch them."""
        return Reads(run, self._stores, is_new=is_new)

    def read(self, run: Notification) -> Reads:
        """Reads a run's person, tenant, steps and history in a separate round trip.

        Raises ``LedgerUnavailable``.
        """
        reads = self.reads(run)
        self._stores.redis.execute(*reads.commands)
        return reads

    def evaluate(
        self, envelope: Envelope, reads: Reads
    ) -> tuple[RunOutcome, Sequence[HistoryEntry]]:
        """Takes the run as far as it can go now. Returns the outcome, and events for its history.

        Raises ``Unavailable`` and ``PublishError``, after which the call may be repeated.
        """
        events: list[HistoryEntry] = []
        try:
            if self._lacks_its_version(envelope):
                return Waiting(self._now() + _WAIT_FOR_FILES), ()
            if envelope.kind is Kind.BROADCAST:
                return self._fan_out(envelope), ()
            evaluation = self.begin(envelope, reads, events)
            # First come the checks that can delay or end the whole run: a send time in the person's
            # zone that is still ahead, or that the scheduler has missed, and the workflow's limit
            # on how often one person gets it.
            if waiting := until_local_time(evaluation):
                return waiting, events
            if (missed := too_late(evaluation)) and self._would_send(evaluation):
                return missed, events
            if refusal := self._frequency.admit(evaluation, self._retention):
                return refusal, events
            # A digest skips the ``always`` messages, because each run in it has sent its own.
            if evaluation.run.kind is not Kind.DIGEST:
                # A run that belongs to a sequence (a series of timed runs) waits for the earlier
                # ones.
                is_new = evaluation.workflow.always and not evaluation.state.messages
                if is_new and (held := until_its_turn(evaluation, self._stores, for_always=True)):
                    return held, events
                self._send_always(evaluation)
            # Let the run join a digest, or load a digest's items (the runs that it combines). The
            # result is None if the workflow's steps are to be taken now. ``NO_DIGEST`` means that
            # the conditions have chosen no digest for this run.
            outcome: RunOutcome | None = self.digests.evaluate(evaluation, self._retention)
            if evaluation.state.digest == NO_DIGEST:
                _apply_lifetime(evaluation)
            outcome = outcome or self._take_steps(evaluation)
            # Update the run's share of the frequency limit, which it frees if it has sent nothing.
            has_ended = not isinstance(outcome, Waiting)
            self._frequency.settle(evaluation, self._retention, has_ended=has_ended)
        # This error comes from a digest's condition. ``route`` handles those in steps' conditions.
        except ConditionError as error:
            return condition_failure(error.problem), events
        except (ConfigError, InvalidNotification) as error:
            return PermanentFailure(Reason.INVALID, _first_line(error)), events
        unreachable = isinstance(outcome, PermanentFailure) and outcome.reason == Reason.UNREACHABLE
        # If Redis has lost data, the person's addresses may be among it, so wait for the restore.
        if unreachable and self._ledger.restore.waiting:
            return Waiting(evaluation.now), ()
        return outcome, events

    def unrecorded_messages(self, envelope: Envelope, reads: Reads) -> list[HistoryEntry]:
        """Returns history events for the messages that an interrupted evaluation has published.

        A run that ends without another evaluation needs these events, or would seem to have sent
        nothing. Only messages that Redis knows of count. Raises ``LedgerUnavailable``.
        """
        run, noted = envelope.notification, message_ids(reads.history)
        steps = filter(None, (reads.state.always, *reads.state.steps))
        events = {e.code: e for step in steps for e in _message_events(step) if e.code not in noted}
        made = self._ledger.children(run.id, run.content_hash, events).own if events else {}
        return [event_entry(e, envelope, self._now()) for id, e in events.items() if id in made]

    def _fan_out(self, envelope: Envelope) -> RunOutcome:
        broadcast = envelope.notification
        # Check the workflow here, so that a missing one fails the broadcast once, and not each run.
        versions = self.workflows.versions(broadcast.template or "", [broadcast.template_version])
        channels = require_workflow(next(versions)).channels
        channels = tuple(each for each in channels if each in (broadcast.channels or channels))
        audience = PeopleAudience(broadcast, self._stores.topics)
        rate = broadcast.broadcast.get("rate")
        return self.fan_out.step(
            envelope, audience, self._now(), retention=self._retention, rate=rate, channels=channels
        )

    def broadcast_summary(
        self, envelope: Envelope, outcome: Routed | PermanentFailure, now: datetime
    ) -> HistoryEntry:
        """Returns the last entry of a broadcast's history, which has its counts."""
        audience = PeopleAudience(envelope.notification, self._stores.topics)
        return self.fan_out.last_event(envelope, audience, outcome, now)

    def preview(self, run: Notification) -> Plan:
        """Builds every message that the run could send now. Stores and publishes nothing."""
        reads = self.read(run)
        if reads.tenant and not reads.tenant.stored:
            raise InvalidNotification("tenant", unknown_tenant_text(reads.tenant.id))
        evaluation = self.begin(Envelope(notification=run), reads, [])
        workflow, messages = evaluation.workflow, []
        for number in undecided_steps(evaluation):
            decide_step(evaluation, number, self.renderer)
        for channel in workflow.channels:
            built = None
            while built is None:
                step = _new_step(evaluation, 0, [channel], self._reach(evaluation), ())
                built = self._try_to_build(evaluation, step)
            messages += built
        return Plan(evaluation, self._reach(evaluation), messages)

    def foresee_failure(self, run: Notification) -> PermanentFailure | None:
        """Returns the failure that a run would meet now because no step can be used, or else None.

        It changes nothing, and assumes that the steps' conditions are true. Raises as ``preview``
        does.
        """
        evaluation = self.begin(Envelope(notification=run), self.read(run), [])
        if evaluation.state.current:
            return None
        reach, workflow = self._reach(evaluation), evaluation.workflow
        start = Situation(workflow=workflow, state=evaluation.state, reach=reach, now=self._now())
        action = route(start).action if workflow.steps else None
        return action if isinstance(action, PermanentFailure) else None

    def may_be_digested(self, run: Notification) -> bool:
        """Whether the run is not urgent, and has a workflow with a digest.

        Also true if the workflow cannot be read now.
        """
        try:
            template = next(self.workflows.versions(run.template or "", [run.template_version]))
            return not run.is_urgent and require_workflow(template).digest is not None
        except (ConfigError, InvalidNotification):
            return True

    def _lacks_its_version(self, envelope: Envelope) -> bool:
        """Whether a new run fits no available template version, and should wait for its own."""
        run = envelope.notification
        name, version = run.template, run.template_version
        if (
            not name
            or not version
            or envelope.attempt > _WAITS_FOR_FILES
            or run.kind is Kind.DIGEST
        ):
            return False
        try:
            versions = self.workflows.versions(name, [version])
            return not any(
                each.version == version or all(self.renderer.fits(each, [run.data or {}]))
                for each in versions
            )
        except (ConfigError, InvalidNotification):
            return True

    def begin(self, envelope: Envelope, reads: Reads, events: list[HistoryEntry]) -> Evaluation:
        """Sets up an evaluation: loads the run's template, category and suppressed addresses.

        The evaluation appends its history events to ``events``.
        """
        run, restoring = envelope.notification, self._ledger.restore.waiting
        if run.template is None:
            raise InvalidNotification("template", "is required: it names the workflow")
        template = next(self.workflows.versions(run.template, [run.template_version]))
        workflow, categories = require_workflow(template), self._stores.categories
        categories.refresh(workflow.category)
        person, has_other_phone = reads.person, False
        # Validate ``to``, since another program may have published the run over AMQP unchecked.
        if run.to:
            to = read_to(run.to, self.settings.texts.default_region)
            # If ``to`` gives another phone for SMS, the stored WhatsApp number may be outdated.
            has_other_phone = "whatsapp" not in to and person.leaves_whatsapp(to.get("sms"))
            person = person.overlaid(to)
        evaluation = Evaluation(
            envelope=envelope,
            person=person,
            has_other_phone=has_other_phone,
            tenant=reads.tenant,
            template=template,
            workflow=workflow,
            # The version against which the run was validated. ``template`` is the newest one.
            accepted=[run.template_version],
            category=categories.get(workflow.category),
            # A category that the current files no longer name for this workflow counts as optional,
            # so that the person's opt-out applies.
            is_demoted=workflow.category != self.workflows.last_category(run.template),
            state=reads.state,
            now=self._now(),
            variables={} if run.data is None else run.data,
            history=reads.history,
            events=events,
            restoring=restoring,
        )
        if run.kind is not Kind.DIGEST:
            self._keep_steps_with_content(evaluation)
            _apply_lifetime(evaluation)
        self._read_suppressions(evaluation)
        return evaluation

    def _keep_steps_with_content(self, evaluation: Evaluation) -> bool:
        """Switches to an earlier template version's steps if the newest steps do not fit the run.

        The newest steps may need content, or test variables, that the run's version lacks. Returns
        whether it switched.
        """
        if all(each == evaluation.template.version for each in evaluation.accepted):
            return False
        newest = evaluation.workflow
        fitting = self.renderer.newest_fitting(evaluation, for_digest=bool(evaluation.digest))
        if fitting is None:
            return False
        has_content = not set(newest.channels).isdisjoint(fitting.channels)
        if has_content and not lacks_tested_variables(evaluation, fitting):
            return False
        evaluation.steps_version = fitting
        # The newest category, quiet hours and frequency limit (``at_most``) still apply.
        kept = {"category": newest.category, "quiet": newest.quiet, "at_most": newest.at_most}
        evaluation.workflow = require_workflow(fitting).model_copy(update=kept)
        return True

    def _read_suppressions(self, evaluation: Evaluation) -> None:
        person, channels = evaluation.person, evaluation.workflow.channels
        addresses = [(channel, each) for channel in channels for each in person.recipients(channel)]
        found = self._suppressions.in_force(addresses) if addresses else []
        # Ignore the causes of a suppression, such as a STOP reply, that concern only other tenants.
        own = (each and each.for_tenant(evaluation.run.tenant) for each in found)
        evaluation.suppressions = dict(zip(addresses, own, strict=True))

    def _would_send(self, evaluation: Evaluation) -> bool:
        """Whether the person's addresses and preferences, and the conditions, leave any channel."""
        for number in undecided_steps(evaluation):
            decide_step(evaluation, number, self.renderer)
        return any(each.recipients for each in self._reach(evaluation).values())

    def _send_always(self, evaluation: Evaluation) -> None:
        """Publishes the workflow's ``always`` messages, which go out whatever the steps do."""
        channels, built = untried(evaluation.workflow.always, evaluation.state), None
        while channels and not evaluation.state.always:
            reach = self._reach(evaluation)
            passed = [*passed_over(ALWAYS, channels, reach)]
            step = _new_step(evaluation, ALWAYS, channels, reach, passed)
            if not step.messages or evaluation.run.expired(evaluation.now):
                evaluation.record(*step.history)
                return
            if built := self._try_to_build(evaluation, step):
                self._fix(evaluation, always=step)
                # Redis has other ``always`` messages already, which must be built instead.
                if evaluation.state.always != step:
                    built = None
                break
        if evaluation.state.always:
            self._publish_step(evaluation, evaluation.state.always, built)

    def _take_steps(self, evaluation: Evaluation) -> RunOutcome:
        """Carries out the decisions of ``route`` until the run has to wait or ends."""
        if evaluation.digest and self._keep_steps_with_content(evaluation):
            self._read_suppressions(evaluation)
        (states, flooded), reach = self._resume(evaluation), self._reach(evaluation)
        # A digest ends here if all its items have been read or are no longer wanted.
        if evaluation.emptied:
            is_read = evaluation.emptied is Reason.ALREADY_READ
            cause = Cause.ALL_READ if is_read else Cause.ALL_UNWANTED
            detail = f"no further step: {emptied_text(evaluation.emptied)}"
            evaluation.record(HistoryEvent(HistoryKind.NOTE, detail, cause=cause))
            return Routed()
        has_conditions = bool(evaluation.workflow.conditional)
        while True:
            action, events = route(
                Situation(
                    workflow=evaluation.workflow,
                    state=evaluation.state,
                    reach=reach,
                    now=evaluation.now,
                    messages=states,
                    flooded=flooded,
                    unlisted=self._is_unlisted(evaluation),
                    quiet=evaluation.quiet,
                    zone=evaluation.zone,
                    expires_at=evaluation.run.expires_at,
                    undecided=undecided_steps(evaluation) if has_conditions else (),
                    condition_errors=evaluation.condition_errors,
                )
            )
            # ``route`` needs the result of a step's condition. While Redis is being restored, the
            # data that the condition tests may be missing, so the run waits.
            if isinstance(action, Ask):
                if evaluation.restoring:
                    return Waiting(evaluation.now)
                decide_step(evaluation, action.number, self.renderer)
                reach |= exclusions(evaluation)
                continue
            # The run waits or ends.
            if not isinstance(action, Send):
                evaluation.record(*events)
                return action
            # A step is to be sent. Before its first step, a run of a sequence waits for the earlier
            # runs.
            if not evaluation.state.steps and (
                held := until_its_turn(evaluation, self._stores, for_always=False)
            ):
                return held
            # Make the step, with the history events that explain it, such as the items that a
            # digest leaves out. Then build its messages, fix it, and publish them.
            if evaluation.left_out:
                events = [*events, *left_out_notes(evaluation.left_out)]
            planned = evaluation.workflow.steps[action.number]
            if planned.condition and answer_of(evaluation, planned):
                events = [*events, step_taken(action.number, planned)]
            channels = untried(planned.send, evaluation.state)
            step = _new_step(evaluation, action.number, channels, reach, events)
            if planned.wait is not None:
                ends_at = step.started_at + planned.wait
                step = replace(step, until=planned.until, ends_at=ends_at, expires=action.expires)
            if (built := self._try_to_build(evaluation, step)) is not None:
                self._fix(evaluation, step=step)
                if evaluation.state.current == step:
                    self._publish_step(evaluation, step, built)
                else:
                    # Redis has not stored this step: an earlier step has just reached the person,
                    # or an earlier try has fixed the step. Decide again from the stored state.
                    evaluation.answers.clear()
                    evaluation.condition_errors.clear()
                    (states, flooded), reach = self._resume(evaluation), self._reach(evaluation)
            else:
                reach = self._reach(evaluation)

    def _resume(self, evaluation: Evaluation) -> tuple[Mapping[str, State], bool]:
        """Publishes whatever an interrupted evaluation has left unpublished of the fixed steps.

        Returns the states of the current step's messages, and whether the limit on messages to one
        recipient has stopped any of them.
        """
        step = evaluation.state.current
        for each in evaluation.state.steps:
            self._publish_step(evaluation, each)
        if step is None or step.until is None:
            return {}, False
        run = evaluation.run
        # ``own`` has the Redis records of the step's messages. ``taken`` are the ids that an
        # unrelated notification has used, so that the step's message cannot be sent under them.
        own, taken = self._ledger.children(run.id, run.content_hash, step.messages)
        states = dict.fromkeys(taken, State.FAILED)
        for id, record in own.items():
            state = derive_state(StatusEvidence(ledger=record.progress))
            # A message is abandoned if its worker has let the lock expire, probably by dying.
            abandoned = record.lease_until is not None and record.lease_until < evaluation.now
            # A message that RabbitMQ seems to have lost counts as waiting until the step ends,
            # because it may still turn up, or be published again if the run is resubmitted.
            step_end = (step.ends_at or 0) + CLOCK_TOLERANCE
            may_return = record.is_lost and evaluation.now.timestamp() < step_end
            states[id] = State.WAITING if abandoned or may_return or state is None else state
        # An attempt has the code ``FLOOD`` if the limit on messages to one recipient has stopped
        # it. Search all attempts, so that a message still counts as stopped after an operator has
        # sent it again. That resent message does not expire with its step, so a fallback could
        # duplicate it.
        return states, any(e.get("code") == FLOOD for each in own.values() for e in each.attempts)

    def _is_unlisted(self, evaluation: Evaluation) -> bool:
        """Whether the site has an allowlist that admits none of the current step's recipients."""
        allowlist, step, key = self._allowlist, evaluation.state.current, evaluation.person.key
        if allowlist is None or step is None:
            return False
        return not any(allowlist.allows(channel, to, key) for channel, to in step.messages.values())

    def _reach(self, evaluation: Evaluation) -> dict[str, Reach]:
        """Returns for each channel the usable recipients, or why there are none."""
        name = evaluation.workflow.category
        reach = {
            channel: reach_on(
                channel,
                evaluation.person,
                name,
                evaluation.category,
                tenant=evaluation.tenant,
                optional=evaluation.is_demoted,
                urgent=evaluation.run.is_urgent,
                suppressions=evaluation.suppressions,
                invalid=evaluation.invalid,
            )
            for channel in evaluation.workflow.channels
        }
        # Rule out WhatsApp if its number may be outdated, and a marketing SMS after an opt-out of
        # marketing on WhatsApp.
        if "whatsapp" in reach and "sms" in reach:
            reach |= phone_obstacles(evaluation, reach)
        # Rule out the channels whose step has a false condition, or that the run does not list.
        if evaluation.workflow.conditional or evaluation.run.channels:
            reach |= exclusions(evaluation)
        return reach

    def _fix(
        self,
        evaluation: Evaluation,
        *,
        always: FixedStep | None = None,
        step: FixedStep | None = None,
    ) -> None:
        """Stores a step or the ``always`` messages, and adopts the state that Redis then has."""
        evaluation.state = self._runs.fix(
            evaluation.run.id,
            evaluation.state,
            always=always,
            step=step,
            keep=self._retention,
            claim=evaluation.claim,
        )

    def _try_to_build(self, evaluation: Evaluation, step: FixedStep) -> list[Notification] | None:
        """Builds a step's messages. If one is invalid, its recipient is ruled out, and this
        returns None: the run is then routed again, so that its other channels are still used."""
        built = []
        for id, message in self.renderer.build(evaluation, step).items():
            if isinstance(message, Notification):
                built.append(message)
            else:
                channel, recipient = step.messages[id]
                evaluation.invalid[channel, recipient] = _first_line(message)
        return built if len(built) == len(step.messages) else None

    def _build(self, evaluation: Evaluation, step: FixedStep) -> list[Notification]:
        """Builds the messages of a step that is fixed already. Raises if one is invalid."""
        built = []
        for message in self.renderer.build(evaluation, step).values():
            if not isinstance(message, Notification):
                raise message
            built.append(message)
        return built

    def _publish_step(
        self, evaluation: Evaluation, step: FixedStep, built: Sequence[Notification] | None = None
    ) -> None:
        """Publishes a fixed step's messages, unless the history has them."""
        events = _message_events(step)
        if not events:  # the step only waits
            evaluation.record(*step.history)
        if all(map(evaluation.has_recorded, events)):
            return
        messages = built or self._build(evaluation, step)
        if evaluation.envelope.generation > 1:
            # This run was replayed or resubmitted. Do not republish a message that is older than
            # its channel's retention: Redis may have forgotten its id, and would not recognize the
            # duplicate.
            age, made = (
                evaluation.now.timestamp() - step.started_at,
                message_ids(evaluation.history),
            )
            retention = self.settings.retention
            messages = [e for e in messages if e.id not in made or age < retention(e.channel)]
        self._publish(messages, evaluation.envelope.moved)
        language = f", in {step.language}" if step.language else ""
        started = f"workflow {evaluation.template.name}{language}"
        evaluation.record(HistoryEvent(HistoryKind.STARTED, started, step.language or ""))
        evaluation.record(*step.history, *events)
        # Record for which messages the default texts have replaced the tenant's own wording.
        evaluation.record(*filter(None, map(evaluation.unfit_texts.get, step.messages)))

    def _publish(self, notifications: Iterable[Notification], moved: bool = False) -> None:
        """Publishes notifications to their work queues, and waits for RabbitMQ's confirms.

        ``moved`` says that their parent was moved to the bulk queues, to be fair to other senders.
        """
        now = self._now()
        for notification in notifications:
            envelope = Envelope(notification=notification, first_queued=now, moved=moved)
            message = encode(envelope, now=now)
            self._publisher.publish(*direct_to_queue(message))


def _message_events(step: FixedStep) -> list[HistoryEvent]:
    return [
        HistoryEvent(HistoryKind.MESSAGE, channel, id, step=step.number, channel=channel)
        for id, (channel, _) in step.messages.items()
    ]


def _apply_lifetime(evaluation: Evaluation) -> None:
    """Sets a run's ``expires_at`` from the template's lifetime, if the run has none yet.

    ``expires_at`` is normally set when the run is accepted. That is not so for a run that has a
    ``local_time`` (a send time in the person's zone), has come over AMQP, or turns out to join none
    of its workflow's digests.
    """
    run, lifetime = evaluation.run, evaluation.template.lifetime
    if lifetime is None or run.expires_at:
        return
    if evaluation.may_be_digested and evaluation.state.digest != NO_DIGEST:
        return
    due = evaluation.envelope.first_queued
    if run.local_time:
        due = max(due, instant_in(run.local_time, evaluation.zone))
    evaluation.envelope = evaluation.envelope.evolve(notification=run.lasting(lifetime, due))


def _new_step(
    evaluation: Evaluation,
    number: int,
    channels: Sequence[str],
    reach: Mapping[str, Reach],
    events: Sequence[HistoryEvent],
) -> FixedStep:
    """Returns a step with a message for each usable recipient on these channels.

    It uses lists instead of tuples, so that it equals its copy that Redis returns as JSON.
    """
    messages = {
        message_id(evaluation.run.id, channel, hash_recipient(channel, recipient)): [
            channel,
            recipient,
        ]
        for channel in channels
        for recipient in reach[channel].recipients
    }
    return FixedStep(
        number=number,
        messages=messages,
        started_at=evaluation.now.timestamp(),
        language=evaluation.person.language,
        zone=evaluation.person.zone,
        events=[[each.kind, each.detail, each.code] for each in events],
        event_fields=[each.stored_fields for each in events],
        answers=dict(evaluation.answers) if evaluation.answers else None,
    )


def _first_line(error: Exception) -> str:
    return str(error).partition("\n")[0]
