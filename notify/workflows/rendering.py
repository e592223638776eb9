"""Renders a workflow's messages with a suitable template version, without blocking the worker.

A run (one workflow sent to one person) can wait for days, and its template may be edited meanwhile
so that the run's variables no longer fit. The router, which carries out workflows, therefore
renders messages and evaluates conditions through ``Renderer``, which uses the newest version that
works. Work on large variables or large HTML is done in a thread, to keep the worker's event loop
responsive. A digest is a run that combines several others, its items, each of which has its own
variables.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final, TypeVar

from notify.config import Settings
from notify.core.channels import CHANNEL_SPECS
from notify.core.notification import Notification
from notify.core.workflows.history import Cause, HistoryEvent
from notify.core.workflows.runs import HistoryKind
from notify.errors import ConfigError, InvalidNotification
from notify.runtime.loop import Lock, in_thread
from notify.stores.ledger.runs import FixedStep
from notify.templates import RenderedContent, Template
from notify.templates.workflow import DigestRule, Step
from notify.workflows.evaluation import Evaluation
from notify.workflows.messages import MessageBuilder, Rendered
from notify.workflows.workflows import Workflows

_T = TypeVar("_T")
# Variables of up to this many characters are rendered on the event loop, in about 1 ms at most.
_MAX_ON_LOOP: Final = 1000
# The same limit for a template's HTML, which is parsed again for each message.
_MAX_HTML_ON_LOOP: Final = 4000


class Renderer:
    """Renders a run's messages and evaluates conditions, with a template version that fits.

    Thread-safe. Methods raise ``LedgerUnavailable``.

    ``workflows`` loads the versions of templates. An ``Evaluation`` is the router's state during
    one pass over a run. Its ``template`` is the newest version, and ``accepted`` are the versions
    that the run was validated against. Its ``items`` are the variables of each of a digest's items,
    or else only the run's. Its ``digest`` is set only if the run is a digest.
    """

    def __init__(self, workflows: Workflows, settings: Settings) -> None:
        self._workflows = workflows
        self._settings = settings
        # Only one thread renders at a time, since each one competes with the event loop for the
        # GIL.
        self._computing = Lock()

    def versions(self, evaluation: Evaluation, *, for_digest: bool = False) -> Iterator[Template]:
        """Yields the versions that may render the run, newest first."""
        for template in self._workflows.versions(evaluation.template.name, evaluation.accepted):
            if not for_digest or (template.workflow and template.workflow.digest):
                yield template

    def fits(self, template: Template, items: Sequence[Mapping[str, Any]]) -> list[bool]:
        """Whether a version accepts each of these sets of variables."""
        return self._compute(items, lambda: [template.accepts(each) for each in items])

    def newest_fitting(self, evaluation: Evaluation, *, for_digest: bool) -> Template | None:
        """Returns the newest version that accepts the run's variables, or all a digest's items."""
        versions = self.versions(evaluation, for_digest=for_digest)
        return next((each for each in versions if all(self.fits(each, evaluation.items))), None)

    def holds(self, evaluation: Evaluation, rule: Step | DigestRule) -> bool:
        """Whether a rule's condition is true or absent. Raises ``InvalidNotification``."""
        if (condition := rule.condition) is None:
            return True
        # The condition belongs to the version that the run's steps come from, which is an earlier
        # one (``steps_version``) if the newest steps need something that this run lacks.
        template = evaluation.steps_version or evaluation.template
        holds = partial(
            template.conditions.holds, condition, person=evaluation.person, tenant=evaluation.tenant
        )
        # A digest's conditions are evaluated without variables. So are those of a template whose
        # conditions mention no variable.
        if evaluation.digest or not template.conditions.variables:
            return holds({})
        # Otherwise check the variables with a version that accepts them, and pass on those that the
        # condition's version declares.
        fitting = self.newest_fitting(evaluation, for_digest=False) or template

        def with_variables() -> bool:
            values = fitting.check_variables(evaluation.variables)
            return holds({k: v for k, v in values.items() if k in template.variables})

        return self._compute(evaluation.items, with_variables)

    def build(
        self, evaluation: Evaluation, step: FixedStep
    ) -> dict[str, Notification | ConfigError | InvalidNotification]:
        """Returns each of the step's messages by its id, or why it cannot be built.

        ``step`` is the stored step, which has the channel and recipient of each message. A
        channel's content is rendered once, and reused for its further recipients.
        """
        builder = MessageBuilder(evaluation, step, self._settings)
        built: dict[str, Notification | ConfigError | InvalidNotification] = {}
        contents: dict[str, RenderedContent] = {}
        for id, (channel, _) in step.messages.items():
            try:
                if channel in contents:
                    rendered = builder.address(id, contents[channel])
                else:
                    rendered = self._render(evaluation, builder, id, channel)
            except (ConfigError, InvalidNotification) as error:
                built[id] = error
            else:
                built[id], contents[channel] = rendered
                # If default texts had to replace those of the tenant (a customer organization),
                # keep an event about that for the run's history.
                if names := rendered.content.unfit_texts:
                    evaluation.unfit_texts[id] = _unfit_note(channel, names)
        return built

    def _render(
        self, evaluation: Evaluation, builder: MessageBuilder, id: str, channel: str
    ) -> Rendered:
        """Renders a message with the newest version that works, or raises the newest's error."""
        errors = []
        for template in self.versions(evaluation, for_digest=evaluation.digest is not None):
            work = partial(builder.render, id, template)
            try:
                if _has_large_html(template, channel):
                    return self._in_thread(work)
                return self._compute(evaluation.items, work)
            except InvalidNotification as error:
                errors.append(error)
        raise errors[0] if errors else InvalidNotification("template", "no longer has a digest")

    def _compute(self, items: Sequence[Mapping[str, Any]], work: Callable[[], _T]) -> _T:
        """Does work whose cost grows with these variables; in a thread, unless they are small."""
        if len(items) == 1 and len(json.dumps(items[0], ensure_ascii=False)) <= _MAX_ON_LOOP:
            return work()
        return self._in_thread(work)

    def _in_thread(self, work: Callable[[], _T]) -> _T:
        with self._computing:
            return in_thread(work)


def _unfit_note(channel: str, names: Sequence[str]) -> HistoryEvent:
    detail = f"{channel} has the default for {', '.join(names)}: the tenant's text does not fit"
    return HistoryEvent(HistoryKind.NOTE, detail, channel, Cause.UNFIT_TEXT)


def _has_large_html(template: Template, channel: str) -> bool:
    if "html" not in CHANNEL_SPECS[channel].content:
        return False
    sizes = (len(text) for name, text in template.texts.items() if name.endswith(".html"))
    return sum(sizes) > _MAX_HTML_ON_LOOP
