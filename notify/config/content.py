"""``[content]`` in a channel's file: which sent messages keep their content, and for how long."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated, Final, Self

from pydantic import AfterValidator, Field, model_validator

from notify.config.types import Duration, Strict
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import NotificationRecord
from notify.errors import FieldProblem

KINDS_WITH_CONTENT: Final = frozenset({Kind.PLAIN, Kind.MESSAGE, Kind.DELIVERY})


class Exclusion(StrEnum):
    """Why the settings keep no content of a message."""

    OFF = "off"
    KIND = "kind"
    SECRET = "secret"
    URGENT = "urgent"
    UNTEMPLATED = "untemplated"
    TEMPLATE = "template"
    APPLICATION = "application"


def _check_name(name: str) -> str:
    if not name or any(each.isspace() or each in "*,:" for each in name):
        raise ValueError("must be one exact name, without spaces or wildcards")
    return name


_Names = Annotated[tuple[Annotated[str, AfterValidator(_check_name)], ...], Field(min_length=1)]


class ContentSettings(Strict):
    """Keeps the content of sent messages, for support. Urgent and secret ones are never kept."""

    keep: Duration | None = None
    """How long the content is kept after it was sent, such as "7d"; at most archive.keep_sent. By
    default none is kept. After setting it, run "notify queues declare" and restart Notify."""
    templates: _Names | None = None
    """The templates whose messages are kept. The default is all."""
    applications: _Names | None = None
    """The applications whose messages are kept. The default is all, and messages without one."""
    untemplated: bool = False
    """Whether messages without a template are kept too. That includes email submitted by SMTP,
    which may have links that reset a password."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.keep is None and (self.templates or self.applications or self.untemplated):
            raise FieldProblem("keep", 'is required for the other keys to apply, such as "7d"')
        return self

    def exclusion(
        self,
        id: str,
        kind: Kind,
        template: str | None,
        *,
        is_urgent: bool,
        labels: Mapping[str, str] | None = None,
    ) -> Exclusion | None:
        """Returns why such a message is not kept, or None if it is."""
        if kind not in KINDS_WITH_CONTENT:
            return Exclusion.KIND
        internal = InternalLabels(labels)
        if internal.is_secret:
            return Exclusion.SECRET
        if is_urgent or internal.was_urgent:
            return Exclusion.URGENT
        if self.keep is None:
            return Exclusion.OFF
        if not (template or self.untemplated):
            return Exclusion.UNTEMPLATED
        if template and self.templates and template not in self.templates:
            return Exclusion.TEMPLATE
        application, colon, _ = id.partition(":")
        if self.applications and not (colon and application in self.applications):
            return Exclusion.APPLICATION
        return None

    def excludes(self, record: NotificationRecord) -> Exclusion | None:
        """Like ``exclusion``, for a record."""
        is_urgent = record.priority == "urgent"
        return self.exclusion(
            record.id, record.kind, record.template, is_urgent=is_urgent, labels=record.labels
        )
