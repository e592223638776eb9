"""Explains the steps that a run has not come to.

A history names only the channels that were used or passed over. The others are read from the
workflow's current file, which may have changed since the run.
"""

from typing import Final, NamedTuple

from notify.core.kinds import Kind
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import PENDING_STATES
from notify.core.outcomes import Reason
from notify.core.workflows.history import Cause, read_history
from notify.errors import ConfigError, InvalidNotification
from notify.lookup.story import Story
from notify.templates import Templates

_READ: Final = "not needed", "the person had already read it in the inbox"
_ENDINGS: Final[dict[str, tuple[str, str]]] = {
    Cause.SENT: ("not needed", "the message of an earlier step was sent"),
    Cause.DELIVERED: ("not needed", "the message of an earlier step was delivered"),
    Cause.READ: _READ,
    Cause.ALL_READ: _READ,
    Cause.CAPPED: ("not used", "an earlier message was capped, which allows no fallback"),
    Cause.EXPIRED: ("not used", "the run had expired"),
    Cause.ALL_UNWANTED: ("not used", "none of the digest's items was still wanted"),
}


class UnusedStep(NamedTuple):
    channel: str
    label: str
    why: str


def unused_steps(run: Story, templates: Templates) -> list[UnusedStep]:
    """Returns one for each channel. An item has none, because its digest takes the steps."""
    if run.kind not in (Kind.RUN, Kind.DIGEST) or run.digests or run.lacks_item or not run.history:
        return []
    try:
        workflow = templates.get(run.details.template or "").workflow
    except (ConfigError, InvalidNotification):
        return []
    named = {each.channel for each in run.run}
    channels = [each for step in workflow.steps for each in step.send] if workflow else []
    return [UnusedStep(each, *_explanation(run)) for each in channels if each not in named]


def _explanation(run: Story) -> tuple[str, str]:
    if run.state in (State.SENDING, *PENDING_STATES):
        return "not yet", "the run has not come to this step"
    if run.state is State.CANCELLED:
        return "not used", "the run was cancelled"
    if run.reason == Reason.ALREADY_READ:
        return _READ
    endings = (_ENDINGS.get(each.cause) for each in reversed(read_history(run.history)))
    return next(filter(None, endings), ("not used", "the run ended before this step"))
