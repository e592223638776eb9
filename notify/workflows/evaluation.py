"""``Evaluation``: everything that the router knows and finds out during one pass over a run.

A run is one workflow sent to one person. The router (the part of a worker that carries out
workflows) evaluates a run each time its message arrives from the queue, and decides whether to send
a step, wait or finish. It creates one ``Evaluation`` for that pass, and hands it to the other
modules of this package. They read their inputs from it, and add their findings and history events.

A digest is a run that combines several other runs, which are called its items.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, tzinfo
from typing import Any

from notify.config.categories import Category
from notify.config.zonenames import zone
from notify.core.directory.person import Person
from notify.core.directory.tenant import Tenant
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.core.workflows.history import HistoryEvent, read_event
from notify.stores.directory.suppressions import Suppression
from notify.stores.ledger import HistoryEntry
from notify.stores.ledger.digests import DigestItem
from notify.stores.ledger.runs import RunState
from notify.templates import Template
from notify.templates.workflow import DigestContent, Workflow
from notify.workflows.children import event_entry


@dataclass(kw_only=True, slots=True)
class Evaluation:
    """The working state of a single pass of the router over a run.

    ``person`` is the stored person, overlaid with the details in the request's field ``to``.
    ``state`` has the steps that the run has taken. ``history`` is what earlier evaluations
    recorded, and ``events`` what this one adds. ``template`` is the newest version, and
    ``accepted`` are the versions against which the run or its items were validated. ``category`` is
    the workflow's preference category, or None if that has been removed from the configuration.
    """

    envelope: Envelope
    person: Person
    has_other_phone: bool = False
    """Whether the request's ``to.sms`` differs from the stored number that WhatsApp would use."""
    tenant: Tenant | None = None
    template: Template
    workflow: Workflow
    accepted: Collection[str | None]
    category: Category | None
    is_demoted: bool
    """Whether the category counts as optional (the person may opt out) even if it is required.

    That is the case if the category comes from an earlier version of the template, and the current
    files name another category or have been removed.
    """
    state: RunState
    now: datetime
    variables: Mapping[str, Any] = field(repr=False)
    digest: DigestContent | None = field(default=None, repr=False)
    """For a digest, the items that its messages show, once ``show`` has set them."""
    has_secret_item: bool = False
    """Whether one of those items is marked as secret."""
    left_out: Mapping[str, Reason] = field(default_factory=dict)
    """The items that the digest omits from the next step on, with the reason for each."""
    emptied: Reason | None = None
    """Why none of the digest's items is wanted any longer, if that is so."""
    history: Sequence[Mapping[str, Any]] = ()
    events: list[HistoryEntry] = field(default_factory=list)
    suppressions: Mapping[tuple[str, str], Suppression | None] = field(
        default_factory=dict, repr=False
    )
    """By channel and address, the suppression (a block, as after a bounce) that applies, if any."""
    invalid: dict[tuple[str, str], str] = field(default_factory=dict, repr=False)
    """Why the message for a channel and recipient cannot be built."""
    unfit_texts: dict[str, HistoryEvent] = field(default_factory=dict, repr=False)
    """By message id, the history event which says that default texts replaced the tenant's own."""
    steps_version: Template | None = None
    """The earlier template version from which ``workflow`` takes its steps, if any.

    It is set if the newest steps need content or variables that this run lacks.
    """
    answers: dict[str, bool] = field(default_factory=dict)
    """The results of the steps' conditions that this evaluation has worked out."""
    condition_errors: dict[int, str] = field(default_factory=dict)
    """Why conditions have no answer, by the step's index. The next evaluation tries them again."""
    restoring: bool = False
    """Whether Redis is being restored. Conditions then wait, as their data may be missing."""
    _recorded: set[tuple[str, ...]] = field(init=False, repr=False)

    def __post_init__(self) -> None:
        own = (each for each in self.history if each.get("generation") == self.envelope.generation)
        self._recorded = {read_event(each).identity for each in own}

    @property
    def run(self) -> Notification:
        return self.envelope.notification

    @property
    def items(self) -> Sequence[Mapping[str, Any]]:
        """The variables of a digest's items, or else those of the run."""
        return self.digest.items if self.digest else [self.variables]

    @property
    def zone(self) -> tzinfo:
        return zone(self.person.zone) if self.person.zone else UTC

    @property
    def claim(self) -> tuple[int, int]:
        """The generation (which a replay increases) and the attempt that identify this pass."""
        return self.envelope.generation, self.envelope.attempt

    @property
    def quiet(self) -> tuple[str, ...]:
        """The quiet hours that apply to this run."""
        return () if self.run.is_urgent else self.person.quiet or self.workflow.quiet

    def may_use(self, channels: Iterable[str]) -> bool:
        """Whether the run may use any of these channels. Its field ``channels`` can limit them."""
        allowed = self.run.channels
        return allowed is None or any(each in allowed for each in channels)

    @property
    def may_be_digested(self) -> bool:
        """Whether the workflow has a digest that this run may join.

        False if the run is urgent, or its ``channels`` would leave a digest nothing to send.
        """
        channels = (channel for step in self.workflow.steps for channel in step.send)
        return bool(self.workflow.digest) and not self.run.is_urgent and self.may_use(channels)

    def show(self, items: Sequence[DigestItem], count: int) -> None:
        """Sets the items that a digest's messages show, and the total ``count`` of items."""
        self.accepted = {*self.accepted, *(each.version for each in items)}
        self.variables = items[-1].variables
        self.has_secret_item = any(each.is_secret for each in items)
        self.digest = DigestContent(items=[each.variables for each in items], count=count)

    def record(self, *events: HistoryEvent) -> None:
        """Adds events to the history, except duplicates within the run's current generation."""
        for event in events:
            if not self.has_recorded(event):
                self._recorded.add(event.identity)
                self.events.append(event_entry(event, self.envelope, self.now))

    def has_recorded(self, event: HistoryEvent) -> bool:
        return event.identity in self._recorded
