"""Checks at configuration time that each workflow can work with the rest of the site's settings.

A workflow is the part of a template that says on which channels to notify a person, in which order,
and how long to wait between steps. It cannot work if, for example, it names a channel or category
that is not configured, or takes longer than Notify keeps trying. The commands that check the
configuration, such as ``notify doctor`` and ``notify up``, report these problems.

Workflows run on the special channel ``person``. A site that has not enabled it may have a prepared
file for it in ``channels/optional``.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from itertools import pairwise
from pathlib import Path
from typing import Final

from notify.config import Settings, cron
from notify.config.categories import CATEGORIES_FILE
from notify.config.channels import GiveUpAfter
from notify.config.person import PersonSettings
from notify.config.purposes import for_category
from notify.config.toml_files import read_toml
from notify.core.directory.quiet_hours import quiet_period
from notify.core.time.times import duration_text
from notify.core.workflows.runs import PERSON
from notify.errors import ConfigError
from notify.templates import Templates
from notify.templates.folder import WORKFLOW
from notify.templates.workflow import DigestRule, Workflow

# To find a workflow's longest duration, start times are sampled from this arbitrary Monday on.
_MONDAY: Final = datetime(2024, 1, 1, tzinfo=UTC)
_START_EVERY: Final = timedelta(minutes=15)
# Added to the longest duration found, to cover the start times between the sampled ones, and a
# change to or from daylight saving time.
_MARGIN: Final = _START_EVERY + timedelta(hours=1)
# How many consecutive firings of a cron expression ``_largest_gap`` compares.
_FIRINGS: Final = 2000


def check_workflows(settings: Settings, templates: Templates | None = None) -> list[str]:
    """Returns the problems of all workflows, each with the path of its file.

    While the channel ``person`` is not enabled, only an unknown category counts as a problem,
    because the rest can be set up together with that channel. Invalid templates are skipped,
    because ``check_templates`` reports them.
    """
    # This setting marks the configuration of an application that only publishes. It has no files or
    # providers for its channels, so there is nothing to check a workflow against.
    if settings.application.channels:
        return []
    if PERSON in settings.channels:
        return _problems_of_each(
            settings, templates, lambda workflow: workflow_problems(workflow, settings)
        )
    if settings.categories and _optional_file(PERSON, settings).exists():
        return _problems_of_each(
            settings, templates, lambda workflow: _unknown_category(workflow, settings)
        )
    return []


def workflow_warnings(settings: Settings, templates: Templates | None = None) -> list[str]:
    """Returns a warning for each step that waits for delivery receipts which cannot arrive.

    If the channel ``person`` is not enabled, it instead returns the problems that workflows would
    have once it is. ``notify up`` enables that channel with the file in ``channels/optional``.
    """
    if PERSON in settings.channels:
        if settings.application.channels:  # an application that only publishes has no providers
            return []
        return _problems_of_each(
            settings, templates, lambda workflow: _receipt_warnings(workflow, settings)
        )
    try:
        values = read_toml(_optional_file(PERSON, settings))
        limits = PersonSettings.model_validate(values).retry.give_up_after
    except (OSError, ValueError):
        return []

    def check(workflow: Workflow) -> Iterator[str]:
        # If the site has categories, ``check_workflows`` reports an unknown one.
        if not settings.categories:
            yield from _unknown_category(workflow, settings)
        optional = [each for each in workflow.channels if _optional_file(each, settings).exists()]
        yield from _channel_problems(workflow, settings, optional)
        yield from _timing_problems(workflow, limits)

    return _problems_of_each(settings, templates, check)


def _optional_file(channel: str, settings: Settings) -> Path:
    return settings.directory / "channels" / "optional" / f"{channel}.toml"


def _problems_of_each(
    settings: Settings, templates: Templates | None, check: Callable[[Workflow], Iterable[str]]
) -> list[str]:
    problems, templates = list[str](), templates or Templates(settings.templates)
    for name in templates.names():
        try:
            workflow = templates.get(name).workflow
        except ConfigError:
            continue
        if workflow is not None:
            path = settings.templates / name / WORKFLOW
            problems += [f"{path}: {each}" for each in check(workflow)]
    return problems


def workflow_problems(workflow: Workflow, settings: Settings) -> Iterator[str]:
    """Yields one workflow's problems with the site's categories, channels and time limits."""
    category = settings.categories.get(workflow.category)
    if category is None:
        yield from _unknown_category(workflow, settings)
    # People can opt out of any category that is not ``required``, so its emails need a link.
    elif "email" in workflow.channels and not category.required and not settings.links.url:
        yield (
            f"category: emails of {workflow.category} must offer to unsubscribe, which needs"
            " [links] in notify.toml"
        )
    yield from _channel_problems(workflow, settings)
    yield from _timing_problems(workflow, settings.channel(PERSON).retry.give_up_after)


def _receipt_warnings(workflow: Workflow, settings: Settings) -> Iterator[str]:
    for number, step in enumerate(workflow.steps, 1):
        for channel in (each for each in step.send if each in settings.channels):
            if step.until != "delivered":
                continue
            if missing := _missing_for_receipts(channel, workflow.category, settings):
                yield (
                    f"steps.{number}.until: delivered needs receipts, but {missing}; until they are"
                    " set up, the next step is always sent after the wait"
                )


def _unknown_category(workflow: Workflow, settings: Settings) -> Iterator[str]:
    if workflow.category not in settings.categories:
        known = ", ".join(settings.categories) or "none"
        yield f"category: {workflow.category} is not in {CATEGORIES_FILE}; known: {known}"


def _channel_problems(
    workflow: Workflow, settings: Settings, optional: Collection[str] = ()
) -> Iterator[str]:
    # ``optional`` are channels that are not enabled yet, but have a prepared file. A channel's
    # ``send.retention`` is how long Redis remembers the outcome of a message.
    for channel in workflow.channels:
        if channel not in settings.channels and channel not in optional:
            yield f"{channel} is not configured; add channels/{channel}.toml"
    for number, step in enumerate(workflow.steps, 1):
        for channel in (each for each in step.send if each in settings.channels):
            if step.wait and step.wait >= settings.channel(channel).send.retention:
                limit = f"send.retention in channels/{channel}.toml"
                yield f"steps.{number}.wait: must be shorter than {limit}"


def _timing_problems(workflow: Workflow, limits: GiveUpAfter) -> Iterator[str]:
    """Yields a problem if a run (the workflow for one person) can outlast the time for retries."""
    # An urgent run ignores quiet hours and joins no digest, so only its steps' waits count.
    waits = sum(step.wait or 0.0 for step in workflow.steps)
    for priority, longest in (("urgent", waits), ("normal", longest_run(workflow))):
        if longest > (limit := getattr(limits, priority)):
            yield (
                f"a run can take {duration_text(round(longest / 60) * 60 or longest)}, but"
                f" retry.give_up_after.{priority} in channels/person.toml is"
                f" {duration_text(limit)}; raise that, and send.retention with it"
            )


def _missing_for_receipts(channel: str, category: str, settings: Settings) -> str | None:
    """Says why no delivery receipts can arrive for these messages, or None if they can."""
    providers = for_category(channel, settings.channel(channel).providers, category)
    specs = [spec for each in providers if (spec := each.receipt_spec)]
    if not specs:
        is_narrowed = len(providers) < len(settings.channel(channel).providers)
        return f"no provider of {channel} sends any{f' for {category}' if is_narrowed else ''}"
    # Receipts in the format "dsn" (delivery status notifications) arrive by email, and need no URL.
    if not settings.receipts.url and not any(spec.format == "dsn" for spec in specs):
        return "receipts.url is not set in notify.toml"
    return None if settings.archive.keep_sent else "archive.keep_sent is off in notify.toml"


def longest_run(workflow: Workflow) -> float:
    """Returns the most seconds that the workflow can take for one person.

    That includes the steps' waits, the workflow's own quiet hours, and the time for which a digest
    collects notifications.
    """
    waits = tuple(timedelta(seconds=step.wait or 0) for step in workflow.steps)
    longest = _longest_steps(waits, workflow.quiet) if workflow.quiet else sum(waits, timedelta())
    return longest.total_seconds() + max(map(_longest_collection, workflow.digests), default=0.0)


# Cached, because a site's workflows share a few combinations of waits and quiet hours.
@lru_cache(maxsize=256)
def _longest_steps(waits: tuple[timedelta, ...], spans: tuple[str, ...]) -> timedelta:
    """Returns the longest time that the steps take, by trying start times throughout a week."""
    longest = timedelta()
    for number in range(timedelta(weeks=1) // _START_EVERY):
        start = now = _MONDAY + number * _START_EVERY
        for wait in waits:
            quiet = quiet_period(spans, UTC, now)
            now = (quiet[1] if quiet else now) + wait
        longest = max(longest, now - start + _MARGIN)
    return longest


def _longest_collection(rule: DigestRule) -> float:
    return (_largest_gap(rule.cron) + _MARGIN).total_seconds() if rule.cron else rule.wait or 0.0


@lru_cache(maxsize=256)
def _largest_gap(expression: str) -> timedelta:
    """Returns the longest time between two firings of a cron expression."""
    firings = [cron.next_after(expression, _MONDAY, UTC) or _MONDAY]
    gap = timedelta()
    while len(firings) < _FIRINGS and (after := cron.next_after(expression, firings[-1], UTC)):
        firings.append(after)
    for earlier, later in pairwise(firings):
        gap = max(gap, later - earlier)
    # An expression that fires often may skip whole days that lie beyond the firings above.
    for days in range(366):
        day = _MONDAY + timedelta(days=days)
        gap = max(gap, (cron.next_after(expression, day, UTC) or day) - day)
    return gap
