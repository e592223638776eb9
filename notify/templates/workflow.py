"""``workflow.toml``: the category of a template, and the channels on which to reach a person."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Annotated, Any, Final, Literal, Self

from pydantic import (
    AfterValidator,
    BeforeValidator,
    Discriminator,
    Field,
    StrictBool,
    Tag,
    model_validator,
)

from notify.config.cron import cron_text
from notify.config.types import Duration, Strict, Whole
from notify.core.channels import CHANNEL_SPECS, PREFERENCE_CHANNELS
from notify.core.directory.preferences import CATEGORY_NAME, CATEGORY_NAME_RULE
from notify.core.directory.quiet_hours import parse_quiet_hours
from notify.core.time.times import duration_text

PREFERENCES_URL: Final = "preferences_url"
"""The variable that every workflow can use without declaring it."""
PROFILES: Final = ("person", "tenant")
"""Every workflow can use these too, unless it declares a variable of the same name."""
DIGEST_VARIABLES: Final = ("items", "count")
"""The same for a workflow with a digest."""
_MAX_CONDITION: Final = 500


def _check_category(name: str) -> str:
    if not CATEGORY_NAME.fullmatch(name):
        raise ValueError(f"must be {CATEGORY_NAME_RULE}")
    return name


def _check_cron(expression: str) -> str:
    cron_text(expression)
    return expression


def _read_channels(value: Any) -> tuple[str, ...]:
    known = [name for name in CHANNEL_SPECS if name in PREFERENCE_CHANNELS]
    names = [value] if isinstance(value, str) else value
    if not isinstance(names, list | tuple) or not all(name in known for name in names):
        raise ValueError(f"must be a list of channels from {', '.join(known)}")
    return tuple(names)


def _read_condition(value: Any) -> str:
    if not isinstance(value, str) or not value.strip() or "{{" in value or "%}" in value:
        raise ValueError('must be an expression without {{ }}, such as "person.properties.paid"')
    condition = " ".join(line.strip() for line in value.strip().splitlines())
    if len(condition) > _MAX_CONDITION:
        raise ValueError(f"must have at most {_MAX_CONDITION} characters")
    return condition


_Channels = Annotated[tuple[str, ...], BeforeValidator(_read_channels)]
_Condition = Annotated[str, BeforeValidator(_read_condition)]


class Step(Strict):
    """One attempt to reach the person, on one or more channels at once."""

    send: _Channels = Field(min_length=1)
    until: Literal["sent", "delivered", "read"] = "sent"
    """What counts as reaching the person."""
    wait: Duration | None = None
    """How long to wait for that before the next step."""
    condition: _Condition | None = Field(default=None, alias="if")
    """The step is skipped unless this expression is true."""


class DigestRule(Strict):
    """How notifications are collected into one message."""

    wait: Duration | None = None
    """How long after its first item a digest is due."""
    cron: Annotated[str, AfterValidator(_check_cron)] | None = None
    """When digests are due, in the person's zone."""
    by: str | None = None
    """The variable whose values each have their own digest."""
    max_items: Whole = Field(default=50, ge=1, le=100)
    """How many of the newest items the template gets. Older ones are only counted."""
    unread: StrictBool = False
    """Whether to leave out the items that the person has read in the inbox."""
    condition: _Condition | None = Field(default=None, alias="if")
    """An item joins the first digest for which this expression is true."""

    @model_validator(mode="after")
    def _check(self) -> Self:
        if (self.wait is None) == (self.cron is None):
            raise ValueError("needs exactly one of wait and cron")
        return self


class AtMost(Strict):
    """How often one person gets the workflow. Further runs are skipped."""

    runs: Whole = Field(ge=1, le=100)
    per: Duration
    by: str | None = None
    """The variable whose values are each counted separately."""

    def __str__(self) -> str:
        by = f" for each {self.by}" if self.by else ""
        return f"{self.runs} run{'s' * (self.runs > 1)} per {duration_text(self.per)}{by}"


# The tags are no valid names, so the key in an error leaves them out.
_Digests = Annotated[
    Annotated[DigestRule, Tag("{}")] | Annotated[tuple[DigestRule, ...], Tag("[]")],
    Discriminator(lambda value: "[]" if isinstance(value, list | tuple) else "{}"),
]


@dataclass(frozen=True, kw_only=True, slots=True)
class DigestContent:
    """The variables of a digest's newest ``items``, oldest first, and the ``count`` of all."""

    items: Sequence[Mapping[str, Any]]
    count: int


class Workflow(Strict):
    """The content of ``workflow.toml``."""

    category: Annotated[str, AfterValidator(_check_category)]
    quiet: Annotated[tuple[str, ...], BeforeValidator(parse_quiet_hours)] = ()
    """In the person's zone. Their own quiet hours take precedence."""
    always: _Channels = ()
    """The channels that are used at once, outside the steps."""
    steps: tuple[Step, ...] = ()
    digest: _Digests | None = None
    at_most: AtMost | None = None
    requires_tenant: bool = False
    """Whether a run without a tenant is refused, so that the files can rely on ``tenant.id``."""

    @cached_property
    def channels(self) -> tuple[str, ...]:
        """All its channels, in the order of their use."""
        return (*self.always, *(channel for step in self.steps for channel in step.send))

    @cached_property
    def digest_by_key(self) -> Mapping[str, DigestRule]:
        """The digests by their places in the file, such as "digest.2"."""
        if isinstance(self.digest, tuple):
            return {f"digest.{number}": each for number, each in enumerate(self.digest, 1)}
        return {"digest": self.digest} if self.digest else {}

    @cached_property
    def digests(self) -> tuple[DigestRule, ...]:
        return tuple(self.digest_by_key.values())

    @cached_property
    def conditional(self) -> Mapping[str, DigestRule | Step]:
        """The digests and steps that have a condition, by their places in the file."""
        rules: dict[str, DigestRule | Step] = {**self.digest_by_key}
        rules |= {f"steps.{number}": each for number, each in enumerate(self.steps, 1)}
        return {key: each for key, each in rules.items() if each.condition}

    @property
    def grouping_variables(self) -> Mapping[str, str]:
        """The variable that each ``by`` names, by its rule's place in the file."""
        rules: dict[str, DigestRule | AtMost | None] = {**self.digest_by_key}
        rules["at_most"] = self.at_most
        return {key: each.by for key, each in rules.items() if each and each.by is not None}

    @property
    def own_variables(self) -> tuple[str, ...]:
        """The variables that Notify sets."""
        return (PREFERENCES_URL, *DIGEST_VARIABLES) if self.digest else (PREFERENCES_URL,)

    def problems(self, with_content: Collection[str]) -> Iterator[str]:
        """Yields why it cannot work on any site, given the channels that its template renders."""
        if not self.channels:
            yield 'steps: needs at least one step, such as { send = ["email"] }'
        for channel in dict.fromkeys(self.channels):
            if self.channels.count(channel) > 1:
                yield f"{channel} is used more than once; a workflow may use each channel once"
            if channel not in with_content:
                spec = CHANNEL_SPECS[channel]
                groups = (" or ".join(spec.content[name] for name in g) for g in spec.required)
                approved = f" or {spec.template_file}" if spec.template_file else ""
                yield f"{channel} has no content; add {', and '.join(groups)}{approved}"
        yield from self._digest_problems()
        if self.at_most and self.digest:
            yield "at_most: cannot be combined with a digest, which would lack the skipped items"
        used = set(self.always)
        for number, step in enumerate(self.steps, 1):
            used.update(step.send)
            if number == len(self.steps):
                for key in sorted(step.model_fields_set - {"send", "condition"}):
                    yield f"steps.{number}.{key}: has no effect, because no step follows"
            elif step.wait is None:
                yield f"steps.{number}.wait: is required for every step but the last"
            elif step.until == "read" and self.digest:
                yield f"steps.{number}.until: read cannot be combined with a digest"
            elif step.until == "read" and "inbox" not in used:
                yield f"steps.{number}.until: read needs inbox in always, or in a step up to here"

    def _digest_problems(self) -> Iterator[str]:
        if self.digest == ():
            yield "digest: is an empty list; remove it"
        if self.digest and not self.steps:
            yield "digest: needs steps, because always is never digested"
        earlier: set[str | None] = set()
        for key, rule in self.digest_by_key.items():
            if rule.unread and "inbox" not in self.always:
                yield f"{key}.unread: needs inbox in always"
            if earlier & {None, rule.condition}:
                yield f"{key}: is never used, because an earlier digest has the same if, or none"
            earlier.add(rule.condition)
