"""Expands a request to start a sequence into a plan, and into one request for each step.

A sequence is a series of timed notifications, whose steps are listed in a file of the
configuration. Each step sends a workflow (a template for several channels) to a person or a topic.
The *plan* records when each step is due. Each step then becomes a ``Submission``, a validated
request that the module ``starting`` publishes or schedules. Nothing here contacts a server.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime, tzinfo
from typing import Any

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.sequences import SequenceFile, load_sequence, sequence_path
from notify.config.zonenames import zone
from notify.core.directory.person import Person, person_key
from notify.core.directory.tenant import read_tenant_id
from notify.core.family import child_request_hash
from notify.core.labels import ABOUT_LABEL, SEQUENCE_LABEL
from notify.core.workflows.broadcasts import MAX_BROADCAST_ID
from notify.core.workflows.runs import MAX_RUN_ID, PERSON
from notify.core.workflows.sequences import (
    ACKNOWLEDGE_CODE,
    ACKNOWLEDGE_URL,
    PlannedStep,
    SequencePlan,
)
from notify.errors import ConfigError, InvalidNotification, NotAllowed
from notify.intake.accepting import OnceScheduler, Submission, submit_authorized
from notify.intake.broadcasts import addressed_to
from notify.intake.building import occurrence_variables
from notify.intake.permissions import authorize
from notify.intake.request import SendRequest
from notify.intake.runs import is_digested, require_workflow
from notify.intake.sequences.planning import StepFacts, plan_steps
from notify.intake.sequences.request import SequenceRequest, check_roles, read_anchor
from notify.templates import Template, Templates
from notify.templates.variables import VARIABLE_NAME


@dataclass(frozen=True, kw_only=True, slots=True)
class StepBuilder:
    """Builds the plan and the steps of a normalized request.

    ``key`` is the caller's API key, and None for an operator. Methods raise ``InvalidNotification``
    and ``NotAllowed``, which name the step, and ``ConfigError``.

    ``scheduler`` builds the schedule for a step that is due later. ``trace`` is the request's W3C
    ``traceparent`` header.
    """

    request: SequenceRequest
    key: ApiKey | None
    settings: Settings
    templates: Templates
    scheduler: OnceScheduler
    trace: str | None = None

    def plan(self, people: Mapping[str, Person], start: datetime) -> SequencePlan:
        """Reads the sequence's file, and computes the plan for a start at the time ``start``.

        ``people`` has the stored people by the hashes of their ids, and supplies their time zones.
        """
        request = self.request
        file = load_sequence(self.settings.directory, request.sequence)
        check_roles(request, file)
        # Collect what each step's time depends on. A step counts from the start or, if its ``of``
        # names a variable of the request, from the date or time in that variable: its anchor.
        facts, anchors = [], dict[str, date | datetime]()
        for step in file.steps:
            template = self._template(step.name, step.workflow)
            # A step goes to a topic, to the person whom the request has given for the step's role,
            # or else to the sequence's own person.
            id = None if step.topic else request.roles[step.role] if step.role else request.person
            priority = step.priority or request.priority or self._default_priority
            facts.append(
                StepFacts(
                    step,
                    person=id and person_key(id),
                    zone=self._zone(id, people) if id else None,
                    lifetime=template.lifetime,
                    is_digested=is_digested(require_workflow(template), priority),
                )
            )
            if step.of:
                with _naming(step.name):
                    anchors[step.of] = read_anchor(request.variables.get(step.of), step.of)
        self._refuse_unused_variables(file)
        self._refuse_long_id(file)
        return SequencePlan(
            id=request.id,
            sequence=request.sequence,
            started_at=start,
            request_hash=request.hash,
            person=person_key(request.person),
            steps=plan_steps(facts, anchors, start),
            reply=file.reply,
            decline=file.decline,
            tenant=request.tenant and read_tenant_id(request.tenant),
            callback=request.callback or (self.key.callback if self.key else None),
        )

    def submit(self, plan: SequencePlan, step: PlannedStep) -> Submission:
        """Builds and validates the request for one step.

        The step is checked as of the sequence's start, so a repeated request gives the same
        submission. If the step's content is invalid, the error is put into the submission and not
        raised, because an earlier request may have stored the step already.
        """
        with _naming(step.name):
            request = self._request(plan, step)
            if self.key:
                if step.topic and "broadcast" not in self.key.scopes:
                    raise NotAllowed("topic: the key needs the scope broadcast")
                request = authorize(request, self.key, self.settings)
            # A step to somebody else is labelled with the sequence's own person, so that erasing
            # that person's data covers the step too.
            about = {} if step.person == plan.person else {ABOUT_LABEL: plan.person}
            request = replace(request, labels={**request.labels, SEQUENCE_LABEL: plan.id, **about})
            submission = submit_authorized(
                request,
                self.key,
                self.settings,
                self.templates,
                self.scheduler,
                now=plan.started_at,
                trace=self.trace,
            )
        if isinstance(submission.error, InvalidNotification):
            submission.error = _of_step(submission.error, step.name)
        return submission

    def _request(self, plan: SequencePlan, step: PlannedStep) -> SendRequest:
        request, id = self.request, plan.step_id(step)
        if step.topic:
            own = addressed_to([step.topic])
        else:
            own = {
                "channel": PERSON,
                "recipient": request.roles.get(step.role or "", request.person),
            }
        # The request's addresses, language and name describe the sequence's own person, so steps to
        # anybody else do not get them.
        if step.person == plan.person:
            own |= {name: getattr(request, name) for name in ("to", "language", "recipient_name")}
        # An overdue step was already too late when the sequence began, and is not scheduled.
        is_later = step.at > plan.started_at and not step.overdue
        return SendRequest(
            id=id,
            priority=step.priority or request.priority,
            template=step.workflow,
            variables=self._variables(plan, step),
            variables_as_text=request.variables_as_text,
            tenant=request.tenant,
            sender=request.sender,
            labels=request.labels,
            callback=request.callback,
            created_at=plan.started_at,
            send_at=step.at.astimezone(UTC) if is_later else None,
            expires_at=step.expires_at,
            # A repeat of this step is recognized by a hash of the sequence's request.
            fixed_hash=child_request_hash(plan.request_hash, id),
            **own,
        )

    def _variables(self, plan: SequencePlan, step: PlannedStep) -> dict[str, Any]:
        """Returns the values of the variables that the step's workflow declares."""
        try:
            template = self.templates.get(step.workflow)
        except (ConfigError, InvalidNotification):  # Building the step reports that.
            return {}
        # Besides the request's variables, Notify offers the step's planned time, and the code and
        # the link with which a recipient can acknowledge the sequence and so end it.
        values = template.read(occurrence_variables(template, step.at, step.at.tzinfo or UTC))
        values |= {**self.request.variables, ACKNOWLEDGE_CODE: plan.code}
        if declared := template.variables.get(ACKNOWLEDGE_URL):
            values[ACKNOWLEDGE_URL] = self.settings.links.acknowledge_url(plan, step)
            if declared.required and values[ACKNOWLEDGE_URL] is None:
                problem = f"{ACKNOWLEDGE_URL} needs [links] in notify.toml"
                raise ConfigError([f"{self._path}: step {step.name}: {problem}"])
        return {name: value for name, value in values.items() if name in template.variables}

    def _template(self, step: str, name: str) -> Template:
        """Returns the template with a step's workflow.

        If it is missing, the sequence's file is at fault and not the caller, so this raises
        ``ConfigError``.
        """
        try:
            template = self.templates.get(name)
            require_workflow(template)
        except InvalidNotification as error:
            raise ConfigError([f"{self._path}: step {step}: workflow: {error.problem}"]) from None
        return template

    def _refuse_unused_variables(self, file: SequenceFile) -> None:
        used = {name for each in file.steps for name in self.templates.get(each.workflow).variables}
        for name in sorted(self.request.variables.keys() - used - {e.of for e in file.steps}):
            # Quote only a well-formed name. Any other may be personal data that was passed as a key
            # by mistake.
            field = f"variables.{name}" if VARIABLE_NAME.fullmatch(name.lower()) else "variables"
            raise InvalidNotification(field, "is used by no step")

    def _refuse_long_id(self, file: SequenceFile) -> None:
        """Refuses an id that leaves no room for the steps' ids, which add a colon and a name."""
        longest = min(
            (MAX_BROADCAST_ID if each.topic else MAX_RUN_ID) - len(each.name) - 1
            for each in file.steps
        )
        if len(self.request.id) > longest:
            prefix = f", with the prefix '{self.key.name}:' that Notify adds" if self.key else ""
            raise InvalidNotification("id", f"must be at most {longest} characters{prefix}")

    def _zone(self, id: str, people: Mapping[str, Person]) -> tzinfo | None:
        stored = people.get(person_key(id))
        given = self.request.to.get("zone") if id == self.request.person else None
        with suppress(ValueError):  # This host's time zone data may lack a stored zone.
            if name := given or (stored and stored.zone):
                return zone(name)
        return None

    @property
    def _default_priority(self) -> str:
        allowed = self.key.priorities if self.key else ("normal",)
        return "normal" if "normal" in allowed else allowed[0]

    @property
    def _path(self) -> str:
        return str(sequence_path(self.settings.directory, self.request.sequence))


@contextmanager
def _naming(step: str) -> Iterator[None]:
    """Adds the step's name to a validation or permission error that is raised in the block."""
    try:
        yield
    except InvalidNotification as error:
        raise _of_step(error, step) from None
    except NotAllowed as error:
        raise NotAllowed(f"{error} (step {step})") from None


def _of_step(error: InvalidNotification, step: str) -> InvalidNotification:
    problem = f"{error.problem} (step {step})"
    return InvalidNotification(error.field, problem, too_large=error.too_large)
